package redact

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	digits       = "0123456789"
	fragmentSize = 8  // texts hardly share this many bytes by chance
	minEdge      = 3  // the least of a shortened word that is masked
	maxGap       = 3  // between neighbours in a value
	maxNameBytes = 64 // how far a name may lie before a word
)

// word is a run of letters and digits, in lower case.
type word struct {
	span
	text string
}

// key drops the zeros that pad a number, as in a date.
func (w word) key() string {
	if isDigits(w.text) {
		return cmp.Or(strings.TrimLeft(w.text, "0"), "0")
	}
	return w.text
}

func (w word) touches(next word) bool { return next.start-w.end <= maxGap }

func pairOf(a, b word) [2]string { return [2]string{min(a.key(), b.key()), max(a.key(), b.key())} }

func isDigits(text string) bool {
	return !strings.ContainsFunc(text, func(c rune) bool { return c < '0' || c > '9' })
}

func isQuote(c byte) bool { return c == '"' || c == '\'' || c == '`' }

// lowerBytes keeps the bytes that are not UTF-8.
func lowerBytes(text string) string {
	out := []byte(text)
	for at, c := range text {
		if lower := unicode.ToLower(c); lower != c && utf8.RuneLen(lower) == utf8.RuneLen(c) {
			utf8.EncodeRune(out[at:], lower)
		}
	}
	return string(out)
}

func splitWords(text string) []word { return slices.Collect(eachWord(text)) }

// eachWord skips [Mask], so that a text can be masked twice.
func eachWord(text string) iter.Seq[word] {
	return func(yield func(word) bool) {
		for start, end := range wordSpansFrom(text, 1) {
			if !strings.HasPrefix(text[max(start-1, 0):], Mask) && !yield(word{span{start, end}, strings.ToLower(text[start:end])}) {
				return
			}
		}
	}
}

// eachFragment visits each run of fragmentSize bytes of neighbouring words, with the words in which it begins and ends.
func eachFragment(words []word, visit func(fragment string, first, last word)) {
	for len(words) > 0 {
		var joined strings.Builder
		var ends []int
		for i := 0; i < len(words) && (i == 0 || words[i-1].touches(words[i])); i++ {
			joined.WriteString(words[i].text)
			ends = append(ends, joined.Len())
		}
		var first, last int
		for at := 0; at+fragmentSize <= joined.Len(); at++ {
			for ends[first] <= at {
				first++
			}
			for ends[last] < at+fragmentSize {
				last++
			}
			visit(joined.String()[at:at+fragmentSize], words[first], words[last])
		}
		words = words[len(ends):]
	}
}
