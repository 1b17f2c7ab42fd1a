package fingerprint

import (
	"bytes"
	"strings"
	"unicode/utf8"
)

// maxTitle is how much of a title tells failures apart, in bytes. What comes later is
// mostly the message itself.
const maxTitle = 256

// scanner reads a line once, from left to right, and writes its title. It runs for every parked message, and a regular
// expression with the same rules takes twenty times as long.
type scanner struct {
	in  string
	pos int
	out []byte

	// previousWord and lastWord are the last two words without digits. They decide whether a number or a quoted text
	// after them is kept.
	previousWord, lastWord string
	lastWordEnd            int

	// closingQuote is the index of the quote that ends a quoted text which is kept.
	closingQuote int

	firstRulesOnly   bool // leaves out the rules of scanner_values.go
	sinceFourthRules bool // adds those that release dedfd39e lacks

	keepsPaths bool // such as `$.lines[0].qty`, which release bb6f8e85 took for a value

	values []Value // nil unless somebody asks for them
}

func (s *scanner) scan() string {
	s.out = make([]byte, 0, min(len(s.in), maxTitle)+utf8.UTFMax)
	s.closingQuote = -1
	for s.pos < len(s.in) && len(s.out) < maxTitle {
		switch c := s.in[s.pos]; {
		case c >= utf8.RuneSelf && s.atWide():
			s.readWide()
		case isWordByte(c):
			s.readWord()
		case s.atNumberSign():
			s.pos++
		case s.opensQuote(c):
			s.readQuote(c)
		case c == '[' && s.ipv6Length() > 0:
			s.readIPv6()
		case c <= ' ':
			s.writeSpace()
		default:
			s.copy(1)
		}
	}
	return strings.TrimSpace(string(s.out[:truncatedLength(s.out)]))
}

// truncatedLength is how much of a title to keep: its last character may be cut.
func truncatedLength(title []byte) int {
	n := min(len(title), maxTitle)
	for n > 0 && n < len(title) && !utf8.RuneStart(title[n]) {
		n--
	}
	return n
}

func (s *scanner) copy(n int) {
	s.out = append(s.out, s.in[s.pos:s.pos+n]...)
	s.pos += n
}

func (s *scanner) writeSpace() {
	if n := len(s.out); n > 0 && s.out[n-1] != ' ' {
		s.out = append(s.out, ' ')
	}
	s.pos++
}

// mask writes a # for the next n bytes, or lets the one that is there stand for them, too:
// a list or a date is one thing, however many parts it has.
func (s *scanner) mask(n int) {
	s.writePlaceholder(s.in[s.pos : s.pos+n])
	s.pos += n
}

func (s *scanner) writePlaceholder(text string) {
	var gap []byte
	if s.afterPlaceholder() {
		end := len(bytes.TrimRight(s.out, separators))
		gap = s.out[end:]
		s.out = s.out[:end]
	} else {
		s.out = append(s.out, '#')
	}
	if s.values == nil {
		return
	}
	at := len(s.out) - 1
	last := len(s.values) - 1
	switch {
	case last < 0 || s.values[last].At != at:
		s.values = append(s.values, Value{At: at, Text: text})
	case len(s.values[last].Text) < maxTitle: // the # was there already, so its value grows
		s.values[last].Text += string(gap) + text
	}
}

const separators = " ,;:./|+-="

// afterPlaceholder reports whether nothing but punctuation was written since the last #.
func (s *scanner) afterPlaceholder() bool {
	return bytes.HasSuffix(bytes.TrimRight(s.out, separators), []byte("#"))
}

func (s *scanner) afterWord() bool { return s.pos > 0 && isWordByte(s.in[s.pos-1]) && !s.afterWide() }

// readWord reads a run of letters, digits, _ and -. A URL and a mail address begin with one.
func (s *scanner) readWord() {
	n := s.wordLength(s.in[s.pos:])
	rest := s.in[s.pos+n:]
	if strings.HasPrefix(rest, "://") {
		s.readURL(n + len("://"))
		return
	}
	if n := s.emailLength(s.in[s.pos:]); n > 0 {
		s.mask(s.beforeWide(s.in[s.pos : s.pos+n]))
		return
	}
	word := s.in[s.pos : s.pos+n]
	switch {
	case !s.firstRulesOnly && s.isKnownValue(word, rest):
		s.mask(n)
	case !s.firstRulesOnly && isStatusBeforeText(word, rest):
		s.copy(n)
	case strings.ContainsAny(word, "0123456789"):
		s.readNumber(word)
	case s.endsTime(word, rest), isHexWithoutDigits(word):
		s.mask(n)
	default:
		s.copy(n)
		s.previousWord = s.lastWord
		s.lastWord = word
		s.lastWordEnd = s.pos
	}
}

// adjacentWord returns the last word in lower case, if it comes directly before the current position.
func (s *scanner) adjacentWord() string {
	const near = 3 // bytes between them, as ": "
	if s.pos-s.lastWordEnd > near {
		return ""
	}
	return strings.ToLower(s.lastWord)
}

func masked(text string) string {
	s := scanner{in: text}
	return s.scan()
}
