package fingerprint

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file lists the patterns that one title could fit. A pattern is the title with a # in place of words that may be
// a value: "tenant acme is suspended" fits "tenant # is suspended". Most of them are wrong guesses, and [Join] keeps
// only those that other titles confirm.

// span is a run of adjacent words that may be one value, such as "Harbour Bakery".
type span []word

func (s span) from() int { return s[0].from }
func (s span) to() int   { return s[len(s)-1].to }

// eachPattern yields each pattern that title could fit, with the one or two spans that it replaces. The title's place,
// the functions after " — in ", is the same in all patterns.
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
	spans, titleWords := valueSpans(line, words), span(words).unmaskedWords()
	for i, first := range spans {
		wordsLeft := titleWords - first.unmaskedWords()
		if wordsLeft < first.minOtherWords() && !namesMissingThing(line[:first.from()]) {
			continue
		}
		yield(Pattern(title[:first.from()]+"#"+title[first.to():]), first)
		for j := i + 1; j < min(len(spans), maxPairedSpans); j++ {
			second := spans[j]
			// A pattern with two new #s must keep one more word than a pattern with one.
			isApart := second.from() > first.to()+1
			if isApart && wordsLeft-second.unmaskedWords() > first.minOtherWords() {
				yield(Pattern(title[:first.from()]+"#"+title[first.to():second.from()]+"#"+title[second.to():]), first, second)
			}
		}
	}
}

// unmaskedWords counts the words of s, except each # that the title already has.
func (s span) unmaskedWords() (n int) {
	for _, w := range s {
		if w.text != "#" {
			n++
		}
	}
	return n
}

// minOtherWords is how many words must remain in a pattern without s, so that it still names a failure. In a script
// without spaces, each character counts as a word, so more are needed.
func (s span) minOtherWords() int {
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

// valueSpans returns each run of words that may be a value. A run has no word that says what went wrong, and only
// spaces, commas and dots between its words.
func valueSpans(line string, words []word) (spans []span) {
	for i := range words {
		for j := i; j < min(len(words), i+maxSpanWords) && !words[j].neverValue; j++ {
			if j > i && strings.Trim(line[words[j-1].to:words[j].from], " ,.") != "" {
				break
			}
			spans = append(spans, span(words[i:j+1]).valueVariants(line)...)
		}
	}
	return spans
}

// valueVariants returns the ways in which these words can be a value: none, as they are, or also with the dot after
// them.
func (s span) valueVariants(line string) []span {
	last := len(s) - 1
	hasSeveralWords := len(s) > 1
	isPlainWord := func(w word) bool { return w.noEvidence && !isUpper(w.text[0]) }
	if hasSeveralWords && (isPlainWord(s[last]) || isPlainWord(s[0])) { // in "tenant acme", only acme is the value
		return nil
	}
	if s.mayBeReason(line) { // titles with different reasons must stay apart
		mayBePhrase := hasSeveralWords && !s.hasClearBounds()
		if s.beginsWide() || mayBePhrase || s.isNoEvidence() {
			return nil
		}
		s = slices.Clone(s)
		s[0].needsMoreEvidence = true
	}
	if !strings.HasPrefix(line[s.to():], ".") {
		return []span{s}
	}
	dotted := slices.Clone(s) // as in "Ltd."
	dotted[last].to++
	return []span{s, dotted}
}

// isNoEvidence reports whether s has only common words, which are no evidence of a value.
func (s span) isNoEvidence() bool {
	return !slices.ContainsFunc(s, func(w word) bool { return !w.noEvidence })
}

// hasClearBounds reports whether it is evident where the value begins and ends: it follows a bracket or a quote, or its
// first and last words begin with capitals.
func (s span) hasClearBounds() bool {
	firstInitial, _ := utf8.DecodeRuneInString(s[0].text)
	lastInitial, _ := utf8.DecodeRuneInString(s[len(s)-1].text)
	isCapitalised := unicode.IsUpper(firstInitial) && unicode.IsUpper(lastInitial)
	return s[0].followsOpening || isCapitalised
}

// mayBeReason reports whether s may be the reason for the failure, as in "charge order: deadlock". That is so if it
// ends the line after a colon, unless the words before announce a value, as in "unknown tenant: acme".
func (s span) mayBeReason(line string) bool {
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

// namesMissingThing reports whether the text before a span has an exception whose whole message is usually a name, as
// in "NoSuchKey: acme".
func namesMissingThing(textBefore string) bool {
	return containsAny(textBefore, "NotFound", "NoSuch", "Unknown", "AlreadyExists")
}

// assignmentPattern yields the pattern in which the values of several key=value pairs are each a #, such as "sku=#
// shop=#". Together they count as one span.
func assignmentPattern(title string, words []word, yield func(Pattern, ...span)) {
	var pattern, values strings.Builder
	copied, pairs := 0, 0
	for i, w := range words {
		if i == 0 || title[w.from-1] != '=' {
			continue
		}
		key := words[i-1].text
		valueNamesCause := causeKeys[strings.ToLower(key)] || wordsBeforeProgramName[key] || identifiesFailure(w.text)
		if valueNamesCause {
			continue
		}
		end := valueEnd(title, words[i:])
		pattern.WriteString(title[copied:w.from] + "#")
		values.WriteString(" " + title[w.from:end])
		copied = end
		pairs++
	}
	if pairs > 1 {
		yield(Pattern(pattern.String()+title[copied:]), span{standInForValues(title, values.String())})
	}
}

// standIn returns a word that is not in the title, as the evidence for a pattern whose varying part is no run of words.
// [Join] counts how many different texts it has among the titles. It covers the whole title, so that all titles with the
// pattern get the same [candidateKey].
func standIn(title, text string) word { return word{text: text, to: len(title)} }

// standInForValues returns a [standIn] for several words. It leaves out each #, so texts that differ only in masked
// values count as one. The "=" keeps the text from being empty.
func standInForValues(title, values string) word {
	return standIn(title, "="+strings.ReplaceAll(values, "#", ""))
}

// valueEnd returns the index in title at which the value that begins with words[0] ends. If another key follows within
// a few words, the value reaches up to that key. Otherwise it is that one word.
func valueEnd(title string, words []word) int {
	for i := 1; i < min(len(words), maxSpanWords) && title[words[i].from-1] == ' '; i++ {
		if strings.HasPrefix(title[words[i].to:], "=") {
			return len(strings.TrimRight(title[:words[i].from], " ,;"))
		}
		if words[i].neverValue {
			break
		}
	}
	return words[0].to
}

// tailPattern yields the pattern in which all after the colon in the error's message is a #: "Error: Invalid argument:
// see note" fits "Error: Invalid argument: #". It is used for titles with a place. If the exception, the place and the
// opening words are the same, a tail that keeps changing is input, whatever its words.
func tailPattern(title, line string, yield func(Pattern, ...span)) {
	opening, tail, _ := strings.Cut(after(line, ": "), ": ")
	if tail == "" || !strings.Contains(opening, " ") {
		return
	}
	isFromValidator := strings.HasPrefix(opening, "field ") || containsAny(tail, phrasesAfterProgramName...)
	hasInnerError := strings.Contains(tail, ": ")
	if isFromValidator || hasInnerError {
		return
	}
	value := standInForValues(title, tail)
	value.needsMoreEvidence = true
	// After a word such as "argument", the tail may name a part of the program. Only free text is evidence of a value.
	if wordsBeforeProgramName[strings.ToLower(afterLast(opening, " "))] {
		isFreeText := strings.ContainsAny(tail, " /?!%&") && !strings.ContainsAny(tail, `"'.(`)
		value.noEvidence = !isFreeText
		value.needsMoreEvidence = false
	}
	yield(Pattern(title[:len(line)-len(tail)]+"#"+title[len(line):]), span{value})
}
