package fingerprint

import (
	"bytes"
	"strings"
)

// The scanner's rules for quoted texts. The scanner masks the values in an error's line with #, and most quoted texts
// are values, as in "no user 'anna'". But the words around one may show that it names a part of the program, as in
// "column 'vat'", or says what went wrong. Such a text is kept, and only the values inside it are masked.

// opensQuote reports whether c, the current byte, is a quote and not an apostrophe.
func (s *scanner) opensQuote(c byte) bool {
	if c == '\'' {
		return !s.afterWord()
	}
	return c == '"' || c == '`'
}

// readQuote handles the quote at the current position. It masks the whole quoted text, or copies only the quote, so
// that the scan goes on inside.
func (s *scanner) readQuote(quote byte) {
	if s.pos == s.keptQuoteEnd { // the end of a text that was kept
		s.copy(1)
		return
	}
	limit := len(s.in)
	inKeptQuote := s.keptQuoteEnd > s.pos
	if inKeptQuote {
		limit = s.keptQuoteEnd
	}
	length := s.closingQuoteIndex(s.in[s.pos+1:limit], quote)
	switch {
	case length < 0: // it is not closed
		s.copy(1)
	case !inKeptQuote && s.scansInsideQuote(length):
		s.keptQuoteEnd = s.pos + 1 + length
		s.copy(1)
	default:
		s.mask(length + 2) // with both quotes
	}
}

// scansInsideQuote reports whether the quoted text of n bytes at the current position is scanned like other text,
// instead of being masked as a whole.
func (s *scanner) scansInsideQuote(n int) bool {
	if s.contextKeepsQuote(n) || s.atQuotedPath() || s.isJSONKey(n) {
		return true
	}
	return strings.Contains(s.in[s.pos:s.pos+n], "://") // a URL, whose host is kept
}

// closingQuoteIndex returns the index in text of the closing quote, or -1. text begins after the opening one.
func (s *scanner) closingQuoteIndex(text string, quote byte) int {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\\': // skip the escaped character
			i++
		case quote:
			isApostrophe := quote == '\'' && s.wordLength(text[i+1:]) > 0 // as in 'it's closed'
			if !isApostrophe {
				return i
			}
		}
	}
	return -1
}

// contextKeepsQuote reports whether the words around the quoted text of n bytes show that it is no value.
func (s *scanner) contextKeepsQuote(n int) bool {
	if s.firstRulesOnly {
		return s.lastWordKeepsQuote()
	}
	quoted, rest := s.in[s.pos+1:s.pos+1+n], s.in[s.pos+n+2:]
	switch {
	case hasAnyPrefix(rest, " is not a valid", " is not in ", " is not one of", " is not of type",
		" does not appear to be", " is not valid JSON"):
		// As in "ValueError: 'abc' is not a valid Currency", this is the refused input, unless a word such as "field"
		// comes before it.
		return keepQuoteAfter[s.adjacentWord()]
	case hasAnyPrefix(rest, " is required", " is a required", " is null", " is undefined",
		" must ", " tag", " argument", " field", " claim"):
		return true // the name of a field
	case strings.HasSuffix(s.in[:s.pos], "[") && isValidatorMessage(quoted), strings.HasSuffix(s.in[:s.pos], "at path "):
		return true // a validator's message in a list, or the path of a field
	}
	if s.lastWordKeepsQuote() || keepQuoteAfterSinceSecondRules[s.adjacentWord()] || s.afterCJKWordForField() {
		return true
	}
	return s.sinceFourthRules && s.quotesProgramName(quoted, rest)
}

// lastWordKeepsQuote reports whether the word before a quoted text shows that the text is no value, as "KeyError" or
// "column" does.
func (s *scanner) lastWordKeepsQuote() bool {
	word := strings.TrimSuffix(s.adjacentWord(), "s") // a plural counts too
	switch word {
	case "name": // Python's "NameError: name 'vat' is not defined"
		return s.wordBeforeLast == "NameError"
	case "named": // Python's "No module named 'stripe'"
		return s.wordBeforeLast == "module"
	}
	return strings.HasSuffix(word, "error") || strings.HasSuffix(word, "exception") || keepQuoteAfter[word]
}

// keepQuoteAfter are words that come before the name of a program's part, or before a text that says what went wrong.
var keepQuoteAfter = wordSet(`attribute column constraint exchange field function header host index invoke key method
	module parameter property queue reading relation schema stream table topic type variable
	code desc description detail error_description error_message errormessage exceptionmessage message msg reason title`)

// keepQuoteAfterSinceSecondRules are more such words, which the first version of the rules lacks.
var keepQuoteAfterSinceSecondRules = wordSet("argument because class claim element enum model procedure")

// isJSONKey reports whether the quoted text of n bytes at the current position is a key in an object.
func (s *scanner) isJSONKey(n int) bool {
	written := bytes.TrimRight(s.out, " ")
	beginsMember := bytes.HasSuffix(written, []byte("{")) || bytes.HasSuffix(written, []byte(","))
	return beginsMember && strings.HasPrefix(s.in[s.pos+n+2:], ":")
}

// atQuotedPath reports whether the quote at the current position begins the path of a field, such as `$.lines[0].qty`.
func (s *scanner) atQuotedPath() bool {
	return s.keepsPaths && hasAnyPrefix(s.in[s.pos+1:], "$.", "$[")
}

// isValidatorMessage reports whether a text reads like a validator's message, such as "must be positive".
func isValidatorMessage(text string) bool {
	return strings.Contains(text, " ") && containsAny(strings.ToLower(text),
		"must ", "should ", "valid", "required", "not ", "unknown ", " than ", "blank")
}
