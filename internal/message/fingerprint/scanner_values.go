package fingerprint

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

var wideQuotes = map[rune]string{'「': "」", '『': "』", '“': "”", '‘': "’", '«': "»", '《': "》", '„': "“", '【': "】"}

// isWide reports whether a character ends a word without a space: punctuation, or a script that attaches words to values.
func isWide(r rune) bool {
	return r > unicode.MaxLatin1 && (r >= 0x2E80 || unicode.IsPunct(r) || unicode.Is(unicode.Thai, r)) || r == '«' || r == '»'
}

// beforeWide is the number of bytes before the first wide character.
func (s *scanner) beforeWide(text string) int {
	for i, r := range text {
		if r >= utf8.RuneSelf && !s.former && isWide(r) {
			return i
		}
	}
	return len(text)
}

func (s *scanner) wordLength(text string) int { return s.beforeWide(text[:wordLength(text)]) }

func (s *scanner) afterWide() bool {
	r, _ := utf8.DecodeLastRuneInString(s.in[:s.pos])
	return !s.former && isWide(r)
}

// readWide reads one wide character, or the quoted text that it begins.
func (s *scanner) readWide() bool {
	rest := s.in[s.pos:]
	r, n := utf8.DecodeRuneInString(rest)
	if !isWide(r) {
		return false
	}
	closing := wideQuotes[r]
	switch end := strings.Index(rest, closing); {
	case end > 0 && !s.keepsQuotedText() && !s.afterWideFieldWord():
		s.mask(end + len(closing))
	case unicode.IsDigit(r):
		s.mask(n)
	default:
		s.copy(n)
	}
	return true
}

// afterWideFieldWord looks for the Chinese and Japanese words for field, parameter and column.
func (s *scanner) afterWideFieldWord() bool {
	for _, word := range []string{"字段", "参数", "属性", "フィールド", "項目", "カラム"} {
		if strings.HasSuffix(strings.TrimSuffix(s.in[:s.pos], " "), word) {
			return true
		}
	}
	return false
}

var (
	dateWords = wordSet(`Mon Tue Wed Thu Fri Sat Sun Monday Tuesday Wednesday Thursday Friday Saturday Sunday
		Jan Feb Mar Apr May Jun Jul Aug Sep Sept Oct Nov Dec January February March April June July August September October November December`)
	unitWords = wordSet("AM PM CET CEST EST EDT CST CDT MST MDT PST PDT BST IST JST B KB MB GB TB KiB MiB GiB")
)

// readKnownWord reads a part of a date, a unit, a client's port, or an HTTP status before its text.
func (s *scanner) readKnownWord(word, rest string) bool {
	switch {
	case s.isDateOrUnit(word, rest), s.isFlagInObject(word):
		s.mask(len(word))
	case !isDigit(word[0]):
		return false
	case s.adjacentWord() == "port" && (len(word) == 5 && word >= "32768" || s.previousWord == "from"):
		s.mask(len(word))
	case len(word) == 3 && hasAnyPrefix(rest, " Client Error", " Server Error"):
		s.copy(len(word))
	default:
		return false
	}
	return true
}

func (s *scanner) isDateOrUnit(word, rest string) bool {
	return isUpper(word[0]) && (dateWords[word] && continuesDate(rest) || (dateWords[word] || unitWords[word]) && s.afterPlaceholder())
}

// isFlagInObject recognises a boolean in a message that the error quotes.
func (s *scanner) isFlagInObject(word string) bool {
	return (word == "true" || word == "false" || word == "True" || word == "False") && strings.Contains(s.in[:s.pos], "{")
}

// urlLength is the length of the rest of a URL, or -1 if it ends with the line. It may contain an apostrophe.
func (s *scanner) urlLength() int {
	rest := s.in[s.pos:]
	for i := range len(rest) {
		inWord := !s.former && rest[i] == '\'' && i+1 < len(rest) && isWordByte(rest[i+1])
		if !inWord && strings.IndexByte(" \t\n\"'`<>)]}", rest[i]) >= 0 {
			return i
		}
	}
	return -1
}

func continuesDate(rest string) bool {
	rest = strings.TrimLeft(rest, " ,.")
	return rest != "" && (isDigit(rest[0]) || dateWords[rest[:wordLength(rest)]])
}

func isUpper(c byte) bool { return c >= 'A' && c <= 'Z' }

var keepQuoteAlsoAfter = wordSet("argument because class claim element enum model procedure")

// keepsQuote decides about a quoted text of n bytes by the words on both sides of it.
func (s *scanner) keepsQuote(n int) bool {
	if s.former {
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
	return s.keepsQuotedText() || keepQuoteAlsoAfter[s.adjacentWord()] || s.afterWideFieldWord() || s.current && s.isProgramName(quoted, rest)
}

// isComplaint reports whether a quoted text reads like a validator's message.
func isComplaint(text string) bool {
	return strings.Contains(text, " ") && containsAny(strings.ToLower(text), "must ", "should ", "valid", "required", "not ", "unknown ", " than ", "blank")
}

// missingResource returns the collection in a URL that was not found, such as "customers/".
func (s *scanner) missingResource(url string) string {
	if s.former || !strings.Contains(s.in, "Not Found") {
		return ""
	}
	parts := strings.Split(before(url, "?"), "/")
	for i := 1; i < len(parts)-1; i++ {
		if p := parts[i]; strings.HasSuffix(p, "s") && !strings.ContainsAny(p, "0123456789") {
			return p + "/"
		}
	}
	return ""
}
