package fingerprint

import (
	"bytes"
	"strings"
	"unicode/utf8"
)

// The last step of grouping: the scanner turns the line of an error into a title, by masking its values with #.
//
//	dial tcp 10.0.0.1:5432: order "A-17" timed out
//	dial tcp #:5432: order # timed out
//
// Numbers, ids, times, addresses and quoted texts are values. The parts that identify the failure stay, such as a host,
// a server's port, a status or a column's name. The other scanner_*.go files have the rules for each kind of token.

// maxTitle is how many bytes of an error's line go into its title. What comes later is mostly the failed message's own
// content.
const maxTitle = 256

// scanner reads a line once, from left to right, and writes its title. It runs for every parked message, and a regular
// expression with the same rules takes twenty times as long.
type scanner struct {
	in  string // the line
	pos int    // the next byte to read
	out []byte // the title so far

	// wordBeforeLast and lastWord are the last two words without digits. They decide whether a number or a quoted text
	// after them is kept.
	wordBeforeLast, lastWord string
	lastWordEnd              int // the position after lastWord

	// keptQuoteEnd is the index of the quote that ends the latest quoted text which was kept, or -1. Until pos gets
	// there, the scanner is inside that text.
	keptQuoteEnd int

	// These choose the version of the rules (see versions.go). With none set, it scans as the second and third do.
	firstRulesOnly   bool // leaves out later rules, such as those for dates and for Chinese
	sinceFourthRules bool // keeps the quoted names of a program's parts, and allows a hyphen in a mail address
	keepsPaths       bool // the current rules: keeps a quoted path such as `$.lines[0].qty`

	values []Value // collects what each # masks, unless it is nil
}

// scan returns the title. It also turns each run of white space into one space.
func (s *scanner) scan() string {
	s.out = make([]byte, 0, min(len(s.in), maxTitle)+utf8.UTFMax)
	s.keptQuoteEnd = -1
	for s.pos < len(s.in) && len(s.out) < maxTitle {
		switch c := s.in[s.pos]; {
		case c >= utf8.RuneSelf && s.atWide():
			s.readWide()
		case isWordByte(c):
			s.readWord()
		case s.atNumberSign(): // dropped, so that -1 and 1 give the same #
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

// truncatedLength returns how many bytes of a title to keep: at most [maxTitle], without splitting a character.
func truncatedLength(title []byte) int {
	n := min(len(title), maxTitle)
	for n > 0 && n < len(title) && !utf8.RuneStart(title[n]) {
		n--
	}
	return n
}

// copy consumes the next n bytes, and writes them to the title unchanged.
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

// mask consumes the next n bytes, and writes a # for them.
func (s *scanner) mask(n int) {
	s.writePlaceholder(s.in[s.pos : s.pos+n])
	s.pos += n
}

// writePlaceholder writes a # for text. If only [separators] were written since the last #, it takes them back and lets
// that # cover text too. So a list or a date is one #, however many parts it has.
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

// separators may stand between the parts of one value.
const separators = " ,;:./|+-="

// afterPlaceholder reports whether nothing but punctuation was written since the last #.
func (s *scanner) afterPlaceholder() bool {
	return bytes.HasSuffix(bytes.TrimRight(s.out, separators), []byte("#"))
}

// afterWord reports whether a word ends directly before the current position.
func (s *scanner) afterWord() bool { return s.pos > 0 && isWordByte(s.in[s.pos-1]) && !s.afterWide() }

// readWord reads a run of letters, digits, _ and -. A URL and a mail address begin with one.
func (s *scanner) readWord() {
	n := s.wordLength(s.in[s.pos:])
	rest := s.in[s.pos+n:]
	if strings.HasPrefix(rest, "://") {
		s.readURL(n + len("://"))
		return
	}
	if length := s.emailLength(s.in[s.pos:]); length > 0 {
		s.mask(s.lengthBeforeWide(s.in[s.pos : s.pos+length]))
		return
	}
	word := s.in[s.pos : s.pos+n]
	switch {
	case !s.firstRulesOnly && s.isDateUnitFlagOrClientPort(word, rest):
		s.mask(n)
	case !s.firstRulesOnly && isStatusBeforeText(word, rest):
		s.copy(n)
	case strings.ContainsAny(word, "0123456789"):
		s.readNumber(word)
	case s.isTimeSuffix(word, rest), isHexWithoutDigits(word):
		s.mask(n)
	default:
		s.copy(n)
		s.wordBeforeLast = s.lastWord
		s.lastWord = word
		s.lastWordEnd = s.pos
	}
}

// adjacentWord returns the last word in lower case, if it comes directly before the current position.
func (s *scanner) adjacentWord() string {
	const near = 3 // the most bytes between them, such as ": " or a quote
	if s.pos-s.lastWordEnd > near {
		return ""
	}
	return strings.ToLower(s.lastWord)
}

// masked returns the title of a piece of text. Callers compare such titles to find pieces that differ only in values.
func masked(text string) string {
	s := scanner{in: text}
	return s.scan()
}
