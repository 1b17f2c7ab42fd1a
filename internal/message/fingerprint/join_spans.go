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
	words := splitWords(line, line != title)
	assignmentPattern(title, words, yield)
	pluralPatterns(title, words, yield)
	listPatterns(title, words, yield)
	if line != title {
		tailPattern(title, line, yield)
	}
	spans, total := valueSpans(line, words), span(words).size()
	for i, a := range spans {
		if total-a.size() < a.context() && !namesMissingThing(line[:a.from()]) {
			continue
		}
		yield(Pattern(title[:a.from()]+"#"+title[a.to():]), a)
		for _, b := range spans[i+1 : max(i+1, min(len(spans), maxPairedSpans))] {
			if b.from() > a.to()+1 && total-a.size()-b.size() > a.context() {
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
	if r, _ := utf8.DecodeRuneInString(s[0].text); isWide(r) {
		return 4
	}
	return 2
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
	if s[last].weak && last > 0 && !isUpper(s[last].text[0]) || s[0].weak && last > 0 && !isUpper(s[0].text[0]) { // a value, and a word about it
		return nil
	}
	if s.isSentence(line) {
		if s.context() > 2 || last > 0 && !s.hasClearBounds() || s.isWeak() {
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
	a, _ := utf8.DecodeRuneInString(s[0].text)
	z, _ := utf8.DecodeRuneInString(s[len(s)-1].text)
	return s[0].opens || unicode.IsUpper(a) && unicode.IsUpper(z)
}

// isSentence reports whether a span may be the whole message of an error: it follows the last colon, and nothing announces a value.
func (s span) isSentence(line string) bool {
	head, ok := strings.CutSuffix(line[:s.from()], ": ")
	if !ok || s.to() < len(line)-1 || s[0].text[0] == '/' || namesMissingThing(head) {
		return false
	}
	head = strings.ToLower(afterLast(head, ":"))
	return containsAny(head, "could not ", "cannot ") ||
		!containsAny(head, "unknown ", "invalid ", "unsupported ", "unexpected ", "unrecogni", "illegal ", "not ", "no ", "bad ", "duplicate ", "already ", " is ", "out of")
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
		if i == 0 || title[w.from-1] != '=' || causeKeys[strings.ToLower(words[i-1].text)] || beforeNames[words[i-1].text] || isProgramName(w.text) {
			continue
		}
		end := valueEnd(title, words[i:])
		pattern.WriteString(title[done:w.from] + "#")
		values.WriteString(" " + title[w.from:end])
		done = end
		pairs = pairs + 1
	}
	if pairs > 1 {
		yield(Pattern(pattern.String()+title[done:]), span{{text: "=" + strings.ReplaceAll(values.String(), "#", ""), to: len(title)}})
	}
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
	if tail == "" || !strings.Contains(opening, " ") || strings.HasPrefix(opening, "field ") || strings.Contains(tail, ": ") || containsAny(tail, afterNames...) {
		return
	}
	value := word{text: "=" + strings.ReplaceAll(tail, "#", ""), to: len(title), doubtful: true}
	if beforeNames[strings.ToLower(afterLast(opening, " "))] { // only text that cannot be a name of the program proves a value
		value.weak = !strings.ContainsAny(tail, " /?!%&") || strings.ContainsAny(tail, `"'.(`)
		value.doubtful = false
	}
	yield(Pattern(title[:len(line)-len(tail)]+"#"+title[len(line):]), span{value})
}
