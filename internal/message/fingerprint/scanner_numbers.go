package fingerprint

import "strings"

// The scanner's rules for words with a digit. The scanner masks the values in an error's line with #, and most such
// words are values: ids, amounts and times. Error codes and short names such as S3 stay.

// readNumber reads a word with a digit. Unless that is a code or a name, it masks it with all that belongs to it, as in
// 1.5s, 03:01:22 or 80%.
func (s *scanner) readNumber(word string) {
	if s.isErrorCode(word) || isShortName(word) {
		s.copy(len(word))
		return
	}
	n, dots := len(word), 0
	for { // add each further part that has a digit
		rest := s.in[s.pos+n:]
		if len(rest) < 2 || strings.IndexByte(".,:", rest[0]) < 0 {
			break
		}
		next := rest[1 : 1+s.wordLength(rest[1:])]
		if !strings.ContainsAny(next, "0123456789") {
			break
		}
		if rest[0] == ':' && dots == 3 { // three dots make an IPv4 address, so next is its port
			s.mask(n)
			s.readPort(next)
			return
		}
		if rest[0] == '.' {
			dots++
		}
		n += 1 + len(next)
	}
	s.mask(n)
	if s.pos < len(s.in) && s.in[s.pos] == '%' { // the # covers a percent sign too
		s.pos++
	}
}

// atNumberSign reports whether the current byte is the sign of a number.
func (s *scanner) atNumberSign() bool {
	rest := s.in[s.pos:]
	isSign := rest[0] == '-' || rest[0] == '+'
	if !isSign || len(rest) < 2 {
		return false
	}
	return isDigit(rest[1]) && !s.afterWord()
}

// isErrorCode reports whether a word with a digit says what went wrong, and is not a value from the message. Mostly the
// words before it decide.
func (s *scanner) isErrorCode(word string) bool {
	last, beforeLast := s.adjacentWord(), strings.ToLower(s.wordBeforeLast)
	// s.in[s.lastWordEnd] is the byte after the last word. It exists, because word comes later.
	inJSONCode := last == "code" && s.in[s.lastWordEnd] == '"' // "code":"E42"
	switch {
	case strings.HasPrefix(word, "ORA-"), inJSONCode && len(word) <= 8:
		return true
	case strings.Trim(word, "0123456789") != "": // of the other codes, only an SQLSTATE such as 42S22 has letters
		return last == "sqlstate"
	case last == "":
		return false
	case keepNumberAfter[last], beforeLast == "exit": // "errno 2", "exit status 137"
		return true
	case last == "error" && s.in[s.lastWordEnd] != ':', last == "code" && beforeLast == "error": // "Error 1062", "error code 1062"
		return len(word) >= 3 && len(word) <= 5
	default:
		return keepStatusAfter[last] && isFailureStatus(word)
	}
}

// isFailureStatus reports whether a number is an HTTP status from 400 to 599.
func isFailureStatus(number string) bool {
	return len(number) == 3 && (number[0] == '4' || number[0] == '5')
}

// isStatusBeforeText recognises the HTTP status in "404 Client Error", which has no word such as "status" before it.
func isStatusBeforeText(word, rest string) bool {
	return isDigit(word[0]) && len(word) == 3 && hasAnyPrefix(rest, " Client Error", " Server Error")
}

// keepNumberAfter are words whose number always says what went wrong, or where.
var keepNumberAfter = wordSet("sqlstate port errno exit")

// keepStatusAfter are words before the status code of a response.
var keepStatusAfter = wordSet("status code http answered returned responded response")

// isShortName reports whether a word with a digit is a name such as S3, IPv4 or k8s: up to five letters, one digit, and
// up to two more letters.
func isShortName(word string) bool {
	rest := strings.TrimLeft(word, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ")
	leadingLetters := len(word) - len(rest)
	if leadingLetters < 1 || leadingLetters > 5 || !isDigit(rest[0]) {
		return false
	}
	ending := rest[1:]
	isNoLetter := func(r rune) bool { return r < 'A' || r > 'z' || r == '_' } // a word has no other byte between Z and a
	return len(ending) <= 2 && !strings.ContainsFunc(ending, isNoLetter)
}
