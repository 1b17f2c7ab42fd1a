// Package searchindex is an inverted index: it splits texts into words, and lists the messages that have each word. The
// failure store searches with it, in the same way on every database. [Tokenize] finds the words, [Postings] collects
// them in memory, and a [Page] is their stored form.
package searchindex

import (
	"iter"
	"strconv"
	"unicode"
	"unicode/utf8"
)

// Term represents a word. It is a hash of 64 bits, so that two words practically never share one. Terms are stored:
// never change how they are made.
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
		for text := text; text != ""; {
			term, length, end := firstWord(text)
			if length == 0 || !yield(term, length) {
				return
			}
			text = text[end:]
		}
	}
}

// firstWord returns the first word of text, its length in characters, and the offset at which the search for the next
// one begins. The length is 0 if there is no word.
func firstWord(text string) (term Term, length, end int) {
	hash := fnvOffsetBasis
	for end < len(text) {
		// Try a table for plain ASCII first. r is 0 for a character that separates words.
		c := text[end]
		r, size := foldedASCII[c%utf8.RuneSelf], 1 // the % keeps the index in range; other bytes are decoded below
		if c >= utf8.RuneSelf || c == '\\' {
			r, size = nextFoldedRune(text[end:])
			if isWordAlone(r) {
				if length > 0 {
					break // the current word ends before r
				}
				return Term((hash ^ uint64(r)) * fnvPrime), 1, end + size
			}
		}
		end += size
		if r != 0 {
			hash = (hash ^ uint64(r)) * fnvPrime
			length++
		} else if length > 0 {
			break
		}
	}
	return Term(hash), length, end
}

// isWordAlone reports whether r belongs to a script that is written without spaces.
func isWordAlone(r rune) bool {
	return r > unicode.MaxLatin1 && unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai)
}

var foldedASCII = func() (table [utf8.RuneSelf]rune) {
	for c := range table {
		table[c] = fold(rune(c))
	}
	return table
}()

// fold returns a letter or digit in lower case, and 0 for any other character.
func fold(r rune) rune {
	if unicode.IsLetter(r) || unicode.IsDigit(r) {
		return unicode.ToLower(r)
	}
	return 0
}

// nextFoldedRune returns the first character in lower case, or 0 if it is not part of a word.
func nextFoldedRune(text string) (r rune, size int) {
	if text[0] == '\\' && len(text) > 1 {
		return decodeEscape(text)
	}
	r, size = utf8.DecodeRuneInString(text)
	return fold(r), size
}

// decodeEscape is [nextFoldedRune] for a text that begins with a backslash. If that is no known escape, it skips only
// the backslash.
func decodeEscape(text string) (r rune, size int) {
	const unicodeSize = len(`\u0000`)
	switch text[1] {
	case 'n', 'r', 't', '\\':
		return 0, 2
	case 'u':
		if len(text) < unicodeSize {
			break
		}
		if code, err := strconv.ParseUint(text[2:unicodeSize], 16, 16); err == nil {
			return fold(rune(code)), unicodeSize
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
