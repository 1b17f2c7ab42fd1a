// Package searchindex is an inverted index: it splits texts into words, and lists the messages that have each word. The
// failure store searches with it, in the same way on every database.
package searchindex

import (
	"iter"
	"strconv"
	"unicode"
	"unicode/utf8"
)

// Term stands for a word. It is a hash of 64 bits, so that two words practically never
// share one. Terms are stored: never change how they are made.
type Term int64

// The constants of FNV-1a.
const (
	fnvOffsetBasis uint64 = 14695981039346656037
	fnvPrime       uint64 = 1099511628211
)

// Tokenize yields the words of a text, each with its length in characters. A word is a run of
// letters and digits, in any case. Escapes count as what they stand for in JSON, because most
// bodies are JSON. In scripts without spaces, each character is a word.
func Tokenize(text string) iter.Seq2[Term, int] {
	return func(yield func(Term, int) bool) {
		hash, length, alone := fnvOffsetBasis, 0, false
		for at := 0; at <= len(text); {
			r, size := nextFoldedRune(text[at:])
			at += size
			single := r > unicode.MaxLatin1 && unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai)
			if length > 0 && (r == 0 || single || alone) {
				if !yield(Term(hash), length) {
					return
				}
				hash, length = fnvOffsetBasis, 0
			}
			if r != 0 {
				hash, length, alone = (hash^uint64(r))*fnvPrime, length+1, single
			}
		}
	}
}

var foldedASCII = func() (table [utf8.RuneSelf]rune) {
	for c := range table {
		table[c] = fold(rune(c))
	}
	return table
}()

func fold(r rune) rune {
	if unicode.IsLetter(r) || unicode.IsDigit(r) {
		return unicode.ToLower(r)
	}
	return 0
}

// nextFoldedRune returns the first character in lower case, or 0 if it is not part of a word.
func nextFoldedRune(text string) (r rune, size int) {
	switch {
	case text == "":
		return 0, 1
	case text[0] == '\\' && len(text) > 1:
		return decodeEscape(text)
	case text[0] < utf8.RuneSelf:
		return foldedASCII[text[0]], 1
	}
	r, size = utf8.DecodeRuneInString(text)
	return fold(r), size
}

func decodeEscape(text string) (r rune, size int) {
	switch text[1] {
	case 'n', 'r', 't', '\\':
		return 0, 2
	case 'u':
		if code, err := strconv.ParseUint(text[2:min(6, len(text))], 16, 16); err == nil && len(text) >= 6 {
			return fold(rune(code)), 6
		}
	}
	return 0, 1
}

// Phrase returns the words of a text, in order.
func Phrase(text string) (terms []Term) {
	for term := range Tokenize(text) {
		terms = append(terms, term)
	}
	return terms
}

// Field returns the term for the whole value of a field, in any case.
func Field(name, value string) Term {
	hash := fnvOffsetBasis
	for _, r := range name + ":" + value {
		hash = (hash ^ uint64(unicode.ToLower(r))) * fnvPrime
	}
	return Term(hash)
}
