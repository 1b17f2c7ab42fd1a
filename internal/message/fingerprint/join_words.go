package fingerprint

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	minValues         = 3
	minDoubtfulValues = 5
	minCodeValues     = 2
	maxSpanWords      = 6
	maxPairedSpans    = 40 // bounds the patterns of one title
)

// word is a word of a title, or one character of a script without spaces.
type word struct {
	text     string
	from, to int
	fixed    bool // it says what went wrong
	weak     bool // a common word: it can fill a pattern, but does not prove one
	opens    bool // it follows a bracket
	doubtful bool // the name of a field could stand here, too
}

func splitWords(line string, placed bool) (words []word) {
	for at := 0; at < len(line); {
		r, n := utf8.DecodeRuneInString(line[at:])
		if !endsWord(r) && r != '\'' {
			n = strings.IndexFunc(line[at:], endsWord)
			if n < 0 {
				n = len(line) - at
			}
		}
		text := strings.TrimRight(line[at:at+n], ".'")
		isPunctuation := endsWord(r) && !unicode.IsLetter(r)
		if text != "" && !isPunctuation {
			w := word{text: text, from: at, to: at + len(text)}
			var previous word
			if len(words) > 0 {
				previous = words[len(words)-1]
			}
			words = append(words, w.classified(line, previous).loosened(line, placed))
		}
		at += n
	}
	return words
}

// endsWord keeps a run of katakana together, because it spells one name.
func endsWord(r rune) bool {
	if strings.ContainsRune(" ,;:=()[]{}<>\"`!?", r) {
		return true
	}
	return isWide(r) && r != 'ー' && !unicode.Is(unicode.Katakana, r)
}

// loosened lets a common word be part of a value, as in "Bank of Lagos". A known function makes that safer.
func (w word) loosened(line string, placed bool) word {
	w.opens = w.from > 0 && strings.IndexByte("[(\"'", line[w.from-1]) >= 0
	if !w.weak {
		return w
	}
	capital := isUpper(w.text[0]) && (len(w.text) == 1 || !isUpper(w.text[1]))
	switch lower := strings.ToLower(w.text); {
	case lower == "of", lower == "the", lower == "a":
		w.fixed = false
	case !grammar[lower]:
		isLast := w.to == len(line)
		mayBeInValue := capital || (placed && !isLast)
		w.fixed = !mayBeInValue
	}
	return w
}

func (w word) classified(line string, previous word) word {
	if w.text == "#" {
		return w
	}
	last := strings.ToLower(previous.text)
	gap := line[previous.to:w.from]
	rest := strings.TrimLeft(line[w.to:], "\"'`")
	beginsMessage := last == "" || gap == ": "
	followsValueNoun := beforeValues[last] && gap == " "
	switch {
	case isProgramName(w.text), statesExcess(w.text, rest), standsLikeName(last, rest), isLabel(w.text, beginsMessage, rest):
		w.fixed = true
	case isState(w.text, last, line): // a value, although it is a common word
	case followsValueNoun && !grammar[w.text] && rest != "":
		w.doubtful = isCommon(w.text)
	default:
		w.fixed = isCommon(w.text)
		w.weak = w.fixed
		w.doubtful = mayBeField(w.text, last, gap, rest)
	}
	return w
}

// standsLikeName reports whether the words around a word show that it names a part of the program, as in
// "column vat" or "vat is required". last is the word before it, and rest the text after it.
func standsLikeName(last, rest string) bool {
	if beforeNames[last] {
		return true
	}
	return hasAnyPrefix(rest, afterNames...) && !beforeOwners[last]
}

// isState recognises both ends of "from shipped to paid".
func isState(text, last, line string) bool {
	if last != "from" && last != "to" {
		return false
	}
	if !isCommon(text) || grammar[text] {
		return false
	}
	transition := after(line, " from ")
	if last == "from" {
		return strings.Contains(transition, " to ")
	}
	return strings.Contains(transition, " to "+text)
}

// isLabel recognises the first word of "coupon # not found" and of "saving order".
func isLabel(text string, first bool, rest string) bool {
	if !first {
		return false
	}
	isActivity := !isUpper(text[0]) && strings.HasSuffix(text, "ing") && rest != ""
	return strings.HasPrefix(rest, " #") || isActivity
}

func mayBeField(text, last, gap, rest string) bool {
	if isCode(text) && !strings.Contains(text, "_") {
		return false
	}
	isSubject := last == "" || (gap == ": " && rest != "") // "vat was empty"
	isQuoted := strings.ContainsAny(gap, "\"'`")
	isObject := last == "invalid" || (last == "to" && !isUpper(text[0])) // "invalid vat", "cannot assign to vat"
	return isSubject || isQuoted || isObject
}

// isProgramName recognises a kept number or host, an exception, and a character that states a failure.
func isProgramName(text string) bool {
	isKeptByScanner := isDigit(text[0]) || hasAnyPrefix(text, "//", "$.", "ORA-") // a status, a host, a path or a code
	if isKeptByScanner || hasAnyPrefix(text, "ERR_", "ECONN") {
		return true
	}
	// The characters are Chinese ones such as "not", "already" and those of "failure", and Japanese particles.
	return containsAny(text, "Error", "Exception") || strings.ContainsAny(text, "不已未无無没失败敗错誤误过がはをに")
}

// statesExcess recognises 超 in words such as 超时 (timeout). Elsewhere it is common in the names of people and shops.
func statesExcess(text, rest string) bool {
	next, _ := utf8.DecodeRuneInString(rest)
	return text == "超" && strings.ContainsRune("时時过過出限额額期长長重载載卖賣售标標量え", next)
}

// isCommon reports whether a word belongs to the language of errors. NotFound and card_declined do, too.
func isCommon(text string) bool {
	lower := strings.ToLower(text)
	isCountry := len(text) == 2 && isUpper(text[1]) // such as NO or IT
	isInitial := len(text) == 1 && isUpper(text[0])
	if isCountry || isInitial {
		return false
	}
	if grammar[lower] || vocabulary[lower] || vocabulary[strings.TrimSuffix(lower, "s")] {
		return true
	}
	if strings.ContainsAny(text, "./-") {
		return false
	}
	isParticiple := text == lower && len(text) > 5 && strings.HasSuffix(text, "ed") // such as "declined"
	return isParticiple || containsAny(lower,
		"notfound", "not_", "invalid", "denied", "exceeded", "expired", "failed", "insufficient", "nosuch", "exists")
}

var (
	// A name of the program follows beforeNames, and precedes afterNames.
	beforeNames = wordSet(`attribute column constraint exchange field function header host index invoke method module parameter property queue reading
		relation schema table topic variable argument lookup tcp enotfound sqlstate keyerror failed missing because class`)
	afterNames = []string{" is required", " is a required", " must ", " should ", " is not defined", " is not a function", " is missing", " can't be", " tag", " service"}

	causeKeys    = wordSet("code status reason error err cause msg message desc kind type op operation service error_code errorcode")
	beforeOwners = wordSet("of for customer tenant user product")
	beforeValues = wordSet("status state user tenant role")

	grammar = wordSet(`a an the is are was were be been has have had do does did not no cannot can can't could must should will to of in on at for from by with
		without into or but if than too already still while when after before`)
	vocabulary = wordSet(`error failure fail invalid valid unknown missing empty null nil none undefined true false found exist bad wrong illegal unavailable
		forbidden unauthorized conflict internal timeout reset broken down up full busy gone open close read write load save get put post set create update delete insert
		select send fetch parse decode encode connect start stop begin commit lock locked closed frozen inactive active paid sent overdue duplicate negative positive zero
		large small long short high low many few old required corrupt stale eof string number int integer float bool boolean object array list dict str
		order customer user account product invoice payment item address email phone name date time amount price quantity currency country id file token
		request response connection server client database cache message body key value type status state limit card stock tenant signature`)
)
