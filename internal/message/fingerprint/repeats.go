package fingerprint

import (
	"slices"
	"strings"
)

// An error may repeat a phrase for each item of a message, as in "no stock: A(1), A(2)". The number of items must not
// change the title, so this file keeps only the first of such neighbours. It splits the line into tokens, and drops a
// run of tokens after a separator if the same run, apart from its values, comes just before that separator.

// maxItemTokens is the length of the longest item whose repetition is noticed.
const maxItemTokens = 60

// itemSeparators stand between the items of a list. They lack "and", which mostly joins the two sides of a comparison.
var itemSeparators = []string{", ", ",", "; ", ";", " | ", " or ", " OR ", " -> ", " union all ", " UNION ALL "}

// token is a word, a quoted text, a pair of brackets with its content, a separator or another character.
type token struct {
	text      string
	shape     string // the text with # for whatever may be a value
	separates bool   // it is one of itemSeparators
}

type tokens []token

func (all tokens) joined() token {
	var text, shape strings.Builder
	for _, t := range all {
		text.WriteString(t.text)
		shape.WriteString(t.shape)
	}
	return token{text: text.String(), shape: shape.String()}
}

// withoutRepeats keeps the first of neighbouring items that differ only in values. Unlike [withSets], it need not know
// where the list begins and ends.
func withoutRepeats(line string) string {
	if !containsAny(line, itemSeparators...) {
		return line
	}
	return dropRepeats(line, 0).text
}

// dropRepeats returns text without its repeats, as one token. depth counts the brackets around it.
func dropRepeats(text string, depth int) token {
	rest := make(tokens, 0, len(text)/2+1)
	for at := 0; at < len(text); {
		t, n := readToken(text, at, depth)
		rest = append(rest, t)
		at += n
	}
	kept := rest[:0] // filters in place
	for len(rest) > 0 {
		repeated := 0
		if rest[0].separates {
			repeated = repeatedLength(kept, rest[1:])
		}
		if repeated == 0 {
			kept = append(kept, rest[0])
		}
		rest = rest[1+repeated:] // a repeat goes with its separator
	}
	return kept.joined()
}

// readToken returns the token at text[at], and how many bytes it has read. Repeats inside brackets are already dropped
// from the token.
func readToken(text string, at, depth int) (token, int) {
	rest := text[at:]
	for _, separator := range itemSeparators {
		if rest[0] == separator[0] && strings.HasPrefix(rest, separator) {
			return token{text: separator, shape: separator, separates: true}, len(separator)
		}
	}
	if strings.IndexByte("([{", rest[0]) >= 0 && depth < maxListDepth {
		n := bracketLength(rest)
		inner := dropRepeats(rest[1:n], depth+1)
		return token{text: rest[:1] + inner.text, shape: rest[:1] + inner.shape}, n
	}
	if n := quoteLength(text, at); n > 0 {
		return token{text: rest[:n], shape: "#"}, n
	}
	n := wordOrNumberLength(rest)
	if strings.ContainsAny(rest[:n], "0123456789@") {
		return token{text: rest[:n], shape: "#"}, n
	}
	return token{text: rest[:n], shape: rest[:n]}, n
}

// wordOrNumberLength returns the length of the word with which text begins, and at least 1. A mail address counts as
// one word, as does a number with its sign and fraction.
func wordOrNumberLength(text string) int {
	n := 0
	for n < len(text) && (isWordByte(text[n]) || connectsWords(text[n:])) {
		n++
	}
	return max(n, 1)
}

// connectsWords reports whether text begins with punctuation that belongs to the letter or digit after it.
func connectsWords(text string) bool {
	return strings.IndexByte(".@+-", text[0]) >= 0 && len(text) > 1 && isWordByte(text[1])
}

// repeatedLength returns how many tokens at the start of next repeat the end of kept, or 0. It considers only the
// longest run whose shapes match.
func repeatedLength(kept, next tokens) int {
	for n := min(len(kept), len(next), maxItemTokens); n > 0; n-- {
		last := kept[len(kept)-n:]
		if !slices.EqualFunc(last, next[:n], func(a, b token) bool { return a.shape == b.shape }) {
			continue
		}
		if last.hasValueAndText() && last.title() == next[:n].title() {
			return n
		}
		break
	}
	return 0
}

// hasValueAndText reports whether the tokens have a value and also something else. A list of bare values needs no
// folding, because the scanner masks it with one #.
func (all tokens) hasValueAndText() bool {
	hasValue := func(t token) bool { return strings.ContainsAny(t.shape, "#?…") } // ? is a parameter in SQL
	hasMore := func(t token) bool { return strings.Trim(t.shape, "#"+separators) != "" }
	return slices.ContainsFunc(all, hasValue) && slices.ContainsFunc(all, hasMore)
}

// title returns the tokens as a title would show them. Unlike their shape, that keeps error codes and the keys of JSON,
// so "status 404" does not repeat "status 500". The added brace lets the scanner recognise a key at the start.
func (all tokens) title() string { return masked("{" + all.joined().text) }
