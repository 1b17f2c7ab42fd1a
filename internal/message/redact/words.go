package redact

import (
	"encoding/json"
	"fmt"
	"html"
	"iter"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Words is a set of the words in hidden values, in lower case. It goes by words because an error often quotes only a
// part of a value, such as a surname.
type Words map[string]bool

// AddWords adds the words of a hidden value to a set, except for the names of hidden fields. The value may be JSON, XML
// or a URL-encoded form, so its words are added both with and without those escapes.
func (r Rules) AddWords(to Words, value string) {
	texts := []string{value, html.UnescapeString(value)}
	if plain, err := url.QueryUnescape(value); err == nil {
		texts = append(texts, plain)
	}
	var tree any
	if err := json.Unmarshal([]byte(value), &tree); err == nil {
		texts = append(texts, fmt.Sprint(tree)) // prints the strings without JSON's escapes
	}
	names := slices.Concat(r.fields...)
	for _, text := range slices.Compact(texts) {
		for start, end := range wordSpans(text) {
			if word := strings.ToLower(text[start:end]); !slices.Contains(names, word) {
				to[word] = true
			}
		}
	}
}

// Mask returns text with [Mask] in place of the words. Words with at most one byte between them share a mask.
func (w Words) Mask(text string) string {
	var out strings.Builder
	maskedUpTo := 0 // the end of the last masked word
	for start, end := range wordSpans(text) {
		if !w[strings.ToLower(text[start:end])] {
			continue
		}
		if gap := text[maskedUpTo:start]; maskedUpTo == 0 || len(gap) > 1 {
			out.WriteString(gap + Mask)
		}
		maskedUpTo = end
	}
	return out.String() + text[maskedUpTo:]
}

func isWordPart(c rune) bool {
	isCombiningMark := c >= utf8.RuneSelf && unicode.IsMark(c)
	return unicode.IsLetter(c) || unicode.IsNumber(c) || isCombiningMark
}

// wordSpans yields the bounds of each word of two bytes or more.
func wordSpans(text string) iter.Seq2[int, int] { return wordSpansOfAtLeast(text, 2) }

// wordSpansOfAtLeast yields the bounds of each run of letters and digits that has at least minBytes. In scripts that
// put no spaces around a name, such as Chinese, each character counts as a word.
func wordSpansOfAtLeast(text string, minBytes int) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		start := 0
		for at := 0; at <= len(text); {
			c, size := utf8.DecodeRuneInString(text[at:])
			next := at + max(size, 1) // size is 0 at the end of the text, which ends the last word
			isWordByItself := c >= utf8.RuneSelf && unicode.In(c, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Hangul, unicode.Thai)
			if isWordByItself || !isWordPart(c) {
				if at-start >= minBytes && !yield(start, at) {
					return
				}
				if isWordByItself && !yield(at, next) {
					return
				}
				start = next
			}
			at = next
		}
	}
}
