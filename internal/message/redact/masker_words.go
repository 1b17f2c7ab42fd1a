package redact

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file splits hidden values, and the texts that may quote them, into the words and fragments that a [Masker]
// compares.

const (
	digits = "0123456789"
	// fragmentSize is the length of a fragment, a run of letters and digits. Texts hardly share this many bytes by
	// chance.
	fragmentSize = 8
	// minPartBytes is the length of the shortest part of a value that is looked for, such as the rest of a shortened
	// word. A part of just this length is weak evidence, so several rules ask for a longer one.
	minPartBytes = 3
	// maxNeighbourGap is the most bytes between two words that count as neighbours.
	maxNeighbourGap = 3
	// maxNameBytes is how far to look back from a word, for a name or an @ before it.
	maxNameBytes = 64
)

// word is a run of letters and digits. span is where it lies, and text has it in lower case.
type word struct {
	span
	text string
}

// key returns the form in which words are compared. It drops the zeros that pad a number, so that 05 in a date matches
// 5.
func (w word) key() string {
	if isDigits(w.text) {
		return cmp.Or(strings.TrimLeft(w.text, "0"), "0")
	}
	return w.text
}

func (w word) isNeighbourOf(next word) bool { return next.start-w.end <= maxNeighbourGap }

// pairOf returns the same key for both orders of two words, since 1990-05-17 may be printed as 17.05.1990.
func pairOf(a, b word) [2]string { return [2]string{min(a.key(), b.key()), max(a.key(), b.key())} }

func isDigits(text string) bool {
	return !strings.ContainsFunc(text, func(c rune) bool { return c < '0' || c > '9' })
}

func isQuote(c byte) bool { return c == '"' || c == '\'' || c == '`' }

// lowerBytes is like strings.ToLower, but keeps every offset valid. It leaves the bytes that are not UTF-8, and the
// letters whose lower case has another length.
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

// eachWord yields the words of text. It skips the word within [Mask], so that a text can be masked twice.
func eachWord(text string) iter.Seq[word] {
	return func(yield func(word) bool) {
		for start, end := range wordSpansOfAtLeast(text, 1) {
			isMask := strings.HasPrefix(text[max(start-1, 0):], Mask) // Mask begins with a bracket before its word
			if !isMask && !yield(word{span{start, end}, strings.ToLower(text[start:end])}) {
				return
			}
		}
	}
}

// eachFragment joins neighbouring words without their separators, and visits each run of fragmentSize bytes in the
// result, with the words in which that run begins and ends.
func eachFragment(words []word, visit func(fragment string, first, last word)) {
	for len(words) > 0 {
		var joined strings.Builder
		var ends []int // where each word ends in joined
		for i := 0; i < len(words) && (i == 0 || words[i-1].isNeighbourOf(words[i])); i++ {
			joined.WriteString(words[i].text)
			ends = append(ends, joined.Len())
		}
		var first, last int // indexes into words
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
