package fingerprint

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file splits a title into words, and judges which of them may be a value. [Join] merges titles that differ only
// in a value, as "tenant acme is suspended" and "tenant globex is suspended" do. It must not merge those that differ in
// what went wrong, such as "the card was declined" and "the card was blocked", or "vat is required" and "zip is
// required".

const (
	// How many different values prove a pattern: normally, if a word needsMoreEvidence, and for codes such as EUR.
	minValues          = 3
	minAmbiguousValues = 5
	minCodeValues      = 2

	maxSpanWords   = 6  // the most words in one value
	maxPairedSpans = 40 // only so many spans are combined in pairs, which bounds the patterns of one title
)

// word is a word of a title, or one character of a script without spaces.
type word struct {
	text              string
	from, to          int  // it is title[from:to]
	neverValue        bool // it says what went wrong, so it is no part of a value
	noEvidence        bool // a common word, such as "of": it may occur in a value, but does not suggest one
	followsOpening    bool // it follows an opening bracket or a quote
	needsMoreEvidence bool // it may be a value, but also a field's name or the reason for the failure
}

// splitWords splits the line of a title into classified words. hasPlace says whether the title also names the function
// that failed.
func splitWords(line string, hasPlace bool) (words []word) {
	for at := 0; at < len(line); {
		r, n := utf8.DecodeRuneInString(line[at:])
		if !endsWord(r) && r != '\'' { // a word begins; otherwise take one character
			n = strings.IndexFunc(line[at:], endsWord)
			if n < 0 {
				n = len(line) - at
			}
		}
		text := strings.TrimRight(line[at:at+n], ".'")
		isPunctuation := endsWord(r) && !unicode.IsLetter(r)
		if text != "" && !isPunctuation {
			w := word{text: text, from: at, to: at + len(text)}
			w.followsOpening = w.from > 0 && strings.IndexByte("[(\"'", line[w.from-1]) >= 0
			var previous word
			if len(words) > 0 {
				previous = words[len(words)-1]
			}
			words = append(words, w.classified(line, previous).withCommonWordAllowed(line, hasPlace))
		}
		at += n
	}
	return words
}

// endsWord reports whether r is punctuation, or a character that is a word by itself, as in Chinese. Japanese katakana,
// with its long-vowel sign, stays together, because a run of it spells one name.
func endsWord(r rune) bool {
	if strings.ContainsRune(" ,;:=()[]{}<>\"`!?", r) {
		return true
	}
	return isWide(r) && r != 'ー' && !unicode.Is(unicode.Katakana, r)
}

// withCommonWordAllowed lets some common words be part of a value after all, as "of" is in "Bank of Lagos". It allows
// more if the title has a place, because titles from the same function are safer to join.
func (w word) withCommonWordAllowed(line string, hasPlace bool) word {
	if !w.noEvidence {
		return w
	}
	isCapitalised := isUpper(w.text[0]) && (len(w.text) == 1 || !isUpper(w.text[1])) // "Open", but not "OPEN"
	switch lower := strings.ToLower(w.text); {
	case lower == "of", lower == "the", lower == "a":
		w.neverValue = false
	case !grammarWords[lower]:
		isLast := w.to == len(line)
		mayBeInValue := isCapitalised || (hasPlace && !isLast)
		w.neverValue = !mayBeInValue
	}
	return w
}

// classified sets neverValue, noEvidence and needsMoreEvidence, by the word itself and by its neighbours in line.
func (w word) classified(line string, previous word) word {
	if w.text == "#" {
		return w
	}
	previousWord := strings.ToLower(previous.text)
	gap := line[previous.to:w.from]
	rest := strings.TrimLeft(line[w.to:], "\"'`")
	beginsMessage := previousWord == "" || gap == ": "
	followsValueNoun := wordsBeforeValue[previousWord] && gap == " "
	switch {
	case identifiesFailure(w.text), statesExcess(w.text, rest),
		isProgramNameByContext(previousWord, rest), namesWhatFailed(w.text, beginsMessage, rest):
		w.neverValue = true
	case isStateInTransition(w.text, previousWord, line): // a value, although it is a common word
	case followsValueNoun && !grammarWords[w.text] && rest != "": // a value even if common, as in "status paid is …"
		w.needsMoreEvidence = isCommon(w.text)
	default:
		w.neverValue = isCommon(w.text)
		w.noEvidence = w.neverValue
		w.needsMoreEvidence = mayBeField(w.text, previousWord, gap, rest)
	}
	return w
}

// isProgramNameByContext reports whether the words around a word show that it names a part of the program, as in
// "column vat" or "vat is required". rest is the text after the word.
func isProgramNameByContext(previousWord, rest string) bool {
	if wordsBeforeProgramName[previousWord] {
		return true
	}
	return hasAnyPrefix(rest, phrasesAfterProgramName...) && !wordsBeforeOwner[previousWord]
}

// isStateInTransition reports whether text is one of the two states in a phrase such as "cannot go from shipped to
// paid".
func isStateInTransition(text, previousWord, line string) bool {
	if previousWord != "from" && previousWord != "to" {
		return false
	}
	if !isCommon(text) || grammarWords[text] {
		return false
	}
	transition := after(line, " from ")
	if previousWord == "from" {
		return strings.Contains(transition, " to ")
	}
	return strings.Contains(transition, " to "+text)
}

// namesWhatFailed reports whether the first word of a message says which thing or step has failed, as in "coupon # not
// found" or "saving order".
func namesWhatFailed(text string, beginsMessage bool, rest string) bool {
	if !beginsMessage {
		return false
	}
	isActivity := !isUpper(text[0]) && strings.HasSuffix(text, "ing") && rest != ""
	return strings.HasPrefix(rest, " #") || isActivity
}

// mayBeField reports whether a word stands where errors often name a field. gap is the text between it and the previous
// word, and rest the text after it.
func mayBeField(text, previousWord, gap, rest string) bool {
	if looksLikeCode(text) && !strings.Contains(text, "_") { // a code such as EUR, but not a name such as VAT_ID
		return false
	}
	// For example "vat was empty" as a subject, and "invalid vat" or "cannot assign to vat" as an object.
	isSubject := previousWord == "" || (gap == ": " && rest != "")
	isQuoted := strings.ContainsAny(gap, "\"'`")
	isObject := previousWord == "invalid" || (previousWord == "to" && !isUpper(text[0]))
	return isSubject || isQuoted || isObject
}

// identifiesFailure reports whether a word, by its form alone, is part of what went wrong, such as 503, ECONNRESET or
// ValueError.
func identifiesFailure(text string) bool {
	isKeptByScanner := isDigit(text[0]) || hasAnyPrefix(text, "//", "$.", "ORA-") // a status, a host, a path or a code
	if isKeptByScanner || hasAnyPrefix(text, "ERR_", "ECONN") {
		return true
	}
	// The characters are Chinese ones such as "not", "already" and those of "failure", and Japanese particles.
	return containsAny(text, "Error", "Exception") || strings.ContainsAny(text, "不已未无無没失败敗错誤误过がはをに")
}

// statesExcess recognises the character 超 (exceed) in words such as 超时 (timeout). Elsewhere it is common in the names
// of people and shops.
func statesExcess(text, rest string) bool {
	next, _ := utf8.DecodeRuneInString(rest)
	return text == "超" && strings.ContainsRune("时時过過出限额額期长長重载載卖賣售标標量え", next)
}

// isCommon reports whether a word belongs to the usual language of errors. That includes compounds such as NotFound and
// card_declined.
func isCommon(text string) bool {
	lower := strings.ToLower(text)
	isCountry := len(text) == 2 && isUpper(text[1]) // such as NO or IT
	isInitial := len(text) == 1 && isUpper(text[0])
	if isCountry || isInitial {
		return false
	}
	if grammarWords[lower] || errorVocabulary[lower] || errorVocabulary[strings.TrimSuffix(lower, "s")] {
		return true
	}
	if strings.ContainsAny(text, "./-") { // such as a file or a host
		return false
	}
	isParticiple := text == lower && len(text) > 5 && strings.HasSuffix(text, "ed") // such as "declined"
	return isParticiple || containsAny(lower,
		"notfound", "not_", "invalid", "denied", "exceeded", "expired", "failed", "insufficient", "nosuch", "exists")
}

var (
	// These show that a word names a part of the program, as vat does in "column vat" and in "vat is required".
	wordsBeforeProgramName = wordSet(`attribute column constraint exchange field function header host index invoke method module parameter property queue reading
		relation schema table topic variable argument lookup tcp enotfound sqlstate keyerror failed missing because class`)
	phrasesAfterProgramName = []string{" is required", " is a required", " must ", " should ", " is not defined", " is not a function", " is missing", " can't be", " tag", " service"}

	// causeKeys are those whose value says what went wrong, as in reason=expired.
	causeKeys = wordSet("code status reason error err cause msg message desc kind type op operation service error_code errorcode")

	// These cancel phrasesAfterProgramName: in "price of acme must be positive", acme is a value.
	wordsBeforeOwner = wordSet("of for customer tenant user product")

	// A value follows these, even if it is a common word.
	wordsBeforeValue = wordSet("status state user tenant role")

	// The common words (see [isCommon]): those of any English sentence, and those that errors often use.
	grammarWords = wordSet(`a an the is are was were be been has have had do does did not no cannot can can't could must should will to of in on at for from by with
		without into or but if than too already still while when after before`)
	errorVocabulary = wordSet(`error failure fail invalid valid unknown missing empty null nil none undefined true false found exist bad wrong illegal unavailable
		forbidden unauthorized conflict internal timeout reset broken down up full busy gone open close read write load save get put post set create update delete insert
		select send fetch parse decode encode connect start stop begin commit lock locked closed frozen inactive active paid sent overdue duplicate negative positive zero
		large small long short high low many few old required corrupt stale eof string number int integer float bool boolean object array list dict str
		order customer user account product invoice payment item address email phone name date time amount price quantity currency country id file token
		request response connection server client database cache message body key value type status state limit card stock tenant signature`)
)
