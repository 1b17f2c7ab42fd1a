package fingerprint

import (
	"bytes"
	"strings"
)

// opensQuote tells a quote from an apostrophe.
func (s *scanner) opensQuote(c byte) bool {
	if c == '\'' {
		return !s.afterWord()
	}
	return c == '"' || c == '`'
}

// readQuote reads a quoted text. It is somebody's value and replaced, unless the word
// before it says that it names a thing of the program, or tells what went wrong.
func (s *scanner) readQuote(quote byte) {
	if s.pos == s.closingQuote {
		s.copy(1)
		return
	}
	within := len(s.in)
	inKeptQuote := s.closingQuote > s.pos
	if inKeptQuote {
		within = s.closingQuote
	}
	end := s.closingQuoteIndex(s.in[s.pos+1:within], quote)
	switch {
	case end < 0:
		s.copy(1)
	case !inKeptQuote && s.scansInsideQuote(end):
		s.closingQuote = s.pos + 1 + end
		s.copy(1)
	default:
		s.mask(end + 2)
	}
}

// scansInsideQuote reports whether the quoted text of n bytes at the current position is scanned like other text,
// instead of being masked as a whole.
func (s *scanner) scansInsideQuote(n int) bool {
	if s.keepsQuote(n) || s.atQuotedPath() || s.isJSONKey(n) {
		return true
	}
	return strings.Contains(s.in[s.pos:s.pos+n], "://") // a URL, whose host is kept
}

// closingQuoteIndex is where a quoted text ends, or -1.
func (s *scanner) closingQuoteIndex(text string, quote byte) int {
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == '\\':
			i++
		case text[i] == quote:
			isApostrophe := quote == '\'' && s.wordLength(text[i+1:]) > 0 // as in 'it's closed'
			if !isApostrophe {
				return i
			}
		}
	}
	return -1
}

// keepsQuote decides about a quoted text of n bytes by the words on both sides of it.
func (s *scanner) keepsQuote(n int) bool {
	if s.firstRulesOnly {
		return s.keepsQuotedText()
	}
	quoted, rest := s.in[s.pos+1:s.pos+1+n], s.in[s.pos+n+2:]
	switch {
	case hasAnyPrefix(rest, " is not a valid", " is not in ", " is not one of", " is not of type", " does not appear to be", " is not valid JSON"):
		return keepQuoteAfter[s.adjacentWord()]
	case hasAnyPrefix(rest, " is required", " is a required", " is null", " is undefined", " must ", " tag", " argument", " field", " claim"):
		return true
	case strings.HasSuffix(s.in[:s.pos], "[") && isComplaint(quoted), strings.HasSuffix(s.in[:s.pos], "at path "):
		return true
	}
	if s.keepsQuotedText() || keepQuoteAlsoAfter[s.adjacentWord()] || s.afterWideFieldWord() {
		return true
	}
	return s.sinceFourthRules && s.isProgramName(quoted, rest)
}

// keepsQuotedText reports whether the word before a quoted text says that its words matter.
func (s *scanner) keepsQuotedText() bool {
	word := strings.TrimSuffix(s.adjacentWord(), "s")
	switch word {
	case "name": // Python's "NameError: name 'vat' is not defined"
		return s.previousWord == "NameError"
	case "named": // Python's "No module named 'stripe'"
		return s.previousWord == "module"
	}
	return strings.HasSuffix(word, "error") || strings.HasSuffix(word, "exception") || keepQuoteAfter[word]
}

// keepQuoteAfter are words before the names of a program's own things, and before texts that say
// what went wrong.
var keepQuoteAfter = wordSet(`attribute column constraint exchange field function header host index invoke key method
	module parameter property queue reading relation schema stream table topic type variable
	code desc description detail error_description error_message errormessage exceptionmessage message msg reason title`)

var keepQuoteAlsoAfter = wordSet("argument because class claim element enum model procedure")

// isJSONKey reports whether the quoted text, of n bytes, is the name of a field.
func (s *scanner) isJSONKey(n int) bool {
	before := bytes.TrimRight(s.out, " ")
	beginsMember := bytes.HasSuffix(before, []byte("{")) || bytes.HasSuffix(before, []byte(","))
	return beginsMember && strings.HasPrefix(s.in[s.pos+n+2:], ":")
}

// atQuotedPath reports whether the quote at the current position begins the path of a field.
func (s *scanner) atQuotedPath() bool {
	return s.keepsPaths && hasAnyPrefix(s.in[s.pos+1:], "$.", "$[")
}

// isComplaint reports whether a quoted text reads like a validator's message.
func isComplaint(text string) bool {
	return strings.Contains(text, " ") && containsAny(strings.ToLower(text), "must ", "should ", "valid", "required", "not ", "unknown ", " than ", "blank")
}
