package fingerprint

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// span is adjacent words that may be one value.
type span []word

func (s span) from() int { return s[0].from }
func (s span) to() int   { return s[len(s)-1].to }

func eachPattern(title string, yield func(Pattern, ...span)) {
	line := before(title, placeMark)
	hasPlace := line != title
	words := splitWords(line, hasPlace)
	assignmentPattern(title, words, yield)
	pluralPatterns(title, words, yield)
	listPatterns(title, words, yield)
	if hasPlace {
		tailPattern(title, line, yield)
	}
	spans, total := valueSpans(line, words), span(words).size()
	for i, a := range spans {
		remaining := total - a.size()
		if remaining < a.context() && !namesMissingThing(line[:a.from()]) {
			continue
		}
		yield(Pattern(title[:a.from()]+"#"+title[a.to():]), a)
		for j := i + 1; j < min(len(spans), maxPairedSpans); j++ {
			b := spans[j]
			isApart := b.from() > a.to()+1
			if isApart && remaining-b.size() > a.context() {
				yield(Pattern(title[:a.from()]+"#"+title[a.to():b.from()]+"#"+title[b.to():]), a, b)
			}
		}
	}
}

// size counts the words that are no #.
func (s span) size() (n int) {
	for _, w := range s {
		if w.text != "#" {
			n++
		}
	}
	return n
}

// context is how many words must remain beside a span.
func (s span) context() int {
	if s.beginsWide() {
		return 4
	}
	return 2
}

// beginsWide reports whether s begins in a script without spaces, such as Chinese.
func (s span) beginsWide() bool {
	r, _ := utf8.DecodeRuneInString(s[0].text)
	return isWide(r)
}

func valueSpans(line string, words []word) (spans []span) {
	for i := range words {
		for j := i; j < min(len(words), i+maxSpanWords) && !words[j].fixed; j++ {
			if j > i && strings.Trim(line[words[j-1].to:words[j].from], " ,.") != "" {
				break
			}
			spans = append(spans, span(words[i:j+1]).variants(line)...)
		}
	}
	return spans
}

// variants returns the ways in which these words can be a value.
func (s span) variants(line string) []span {
	last := len(s) - 1
	hasSeveralWords := len(s) > 1
	isPlainWord := func(w word) bool { return w.weak && !isUpper(w.text[0]) }
	if hasSeveralWords && (isPlainWord(s[last]) || isPlainWord(s[0])) { // a value with a word about it, as in "tenant acme"
		return nil
	}
	if s.isSentence(line) {
		mayBePhrase := hasSeveralWords && !s.hasClearBounds()
		if s.beginsWide() || mayBePhrase || s.isWeak() {
			return nil
		}
		s = slices.Clone(s)
		s[0].doubtful = true
	}
	if !strings.HasPrefix(line[s.to():], ".") {
		return []span{s}
	}
	dotted := slices.Clone(s) // as in "Ltd."
	dotted[last].to++
	return []span{s, dotted}
}

func (s span) isWeak() bool { return !slices.ContainsFunc(s, func(w word) bool { return !w.weak }) }

// hasClearBounds recognises a name in capitals, and the content of brackets.
func (s span) hasClearBounds() bool {
	firstInitial, _ := utf8.DecodeRuneInString(s[0].text)
	lastInitial, _ := utf8.DecodeRuneInString(s[len(s)-1].text)
	isCapitalised := unicode.IsUpper(firstInitial) && unicode.IsUpper(lastInitial)
	return s[0].opens || isCapitalised
}

// isSentence reports whether a span may be the whole message of an error: it follows the last colon, and nothing announces a value.
func (s span) isSentence(line string) bool {
	head, followsColon := strings.CutSuffix(line[:s.from()], ": ")
	endsLine := s.to() >= len(line)-1 // a full stop may follow
	if !followsColon || !endsLine {
		return false
	}
	if isPath := s[0].text[0] == '/'; isPath || namesMissingThing(head) {
		return false
	}
	head = strings.ToLower(afterLast(head, ":"))
	if containsAny(head, "could not ", "cannot ") { // a reason follows these, although they contain "not "
		return true
	}
	announcesValue := containsAny(head, "unknown ", "invalid ", "unsupported ", "unexpected ", "unrecogni", "illegal ",
		"not ", "no ", "bad ", "duplicate ", "already ", " is ", "out of")
	return !announcesValue
}

// namesMissingThing recognises an exception whose whole message is a name.
func namesMissingThing(head string) bool {
	return containsAny(head, "NotFound", "NoSuch", "Unknown", "AlreadyExists")
}

// assignmentPattern yields the pattern in which every value of several key=value pairs is a #. They count as one span.
func assignmentPattern(title string, words []word, yield func(Pattern, ...span)) {
	var pattern, values strings.Builder
	done, pairs := 0, 0
	for i, w := range words {
		if i == 0 || title[w.from-1] != '=' {
			continue
		}
		key := words[i-1].text
		valueNamesCause := causeKeys[strings.ToLower(key)] || beforeNames[key] || isProgramName(w.text)
		if valueNamesCause {
			continue
		}
		end := valueEnd(title, words[i:])
		pattern.WriteString(title[done:w.from] + "#")
		values.WriteString(" " + title[w.from:end])
		done = end
		pairs++
	}
	if pairs > 1 {
		yield(Pattern(pattern.String()+title[done:]), span{standInForValues(title, values.String())})
	}
}

// standIn returns a word that is not in the title, as the evidence for a pattern whose varying part is no run of words.
// [Join] counts how many different texts it has among the titles. It covers the whole title, so that all titles with the
// pattern get the same [candidateKey].
func standIn(title, text string) word { return word{text: text, to: len(title)} }

// standInForValues returns a [standIn] for several words. It leaves out each #, which would make [varies] take them for
// a code. The "=" keeps the text from being empty.
func standInForValues(title, values string) word {
	return standIn(title, "="+strings.ReplaceAll(values, "#", ""))
}

// valueEnd is where the value that begins with the first word ends: before the next key, or else after that word.
func valueEnd(title string, words []word) int {
	for i := 1; i < min(len(words), maxSpanWords) && title[words[i].from-1] == ' '; i++ {
		if strings.HasPrefix(title[words[i].to:], "=") {
			return len(strings.TrimRight(title[:words[i].from], " ,;"))
		}
		if words[i].fixed {
			break
		}
	}
	return words[0].to
}

// tailPattern yields the pattern in which all after the message's first colon is a #. With the same exception, frames
// and opening words, an end that keeps changing is input, however it is spelled.
func tailPattern(title, line string, yield func(Pattern, ...span)) {
	opening, tail, _ := strings.Cut(after(line, ": "), ": ")
	if tail == "" || !strings.Contains(opening, " ") {
		return
	}
	isViolation := strings.HasPrefix(opening, "field ") || containsAny(tail, afterNames...) // of a validator's rule
	hasInnerError := strings.Contains(tail, ": ")
	if isViolation || hasInnerError {
		return
	}
	value := standInForValues(title, tail)
	value.doubtful = true
	// After a word such as "argument", the tail may name a part of the program. Only free text is evidence of a value.
	if beforeNames[strings.ToLower(afterLast(opening, " "))] {
		value.weak = !strings.ContainsAny(tail, " /?!%&") || strings.ContainsAny(tail, `"'.(`)
		value.doubtful = false
	}
	yield(Pattern(title[:len(line)-len(tail)]+"#"+title[len(line):]), span{value})
}
