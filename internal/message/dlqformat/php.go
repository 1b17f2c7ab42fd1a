package dlqformat

import (
	"regexp"
	"strconv"
	"strings"
)

// Symfony Messenger writes a message with PHP's serialize, and a replay must cut parts out of that text. This file
// scans the format. Each value begins with a letter for its kind:
//
//	N;  b:1;  i:7;  d:0.5;       null, bool, int, float
//	s:2:"hi";  E:3:"A:b";        a string, and an enum's case, each with its length
//	a:1:{KEY VALUE}              an array, with its number of members
//	O:5:"Order":1:{KEY VALUE}    an object, with its class and number of properties
//	C:5:"Order":4:{DATA}         an object in its class's own format, with the length of DATA
//	r:3;  R:3;                   a reference to the third value of the text

// phpMaxDepth is PHP's own default limit for unserialize.
const phpMaxDepth = 4096

// phpScanner walks over the output of PHP's serialize. It builds no values: callers cut the text, so everything else
// keeps its bytes. Cutting out a value changes the numbers of all later ones, so the scanner counts values and notes
// the references.
type phpScanner struct {
	text   string
	pos    int
	broken bool // the text is not valid; from then on, each read returns nothing

	valueCount int // how many values were passed, which is the number of the latest
	refs       []phpRef

	// The scanner cannot count the values inside a class's own format, nor renumber the references there.
	// These say that it has passed such an object, and that one of them seems to contain a reference.
	hasCustomFormat, hasRefsInCustomFormat bool

	// onMember, if set, is called after each member of an array or object has been scanned. value is empty unless the
	// member is a scalar.
	onMember func(name, value string)
}

// phpRef is a reference to an earlier value.
type phpRef struct {
	from, to int // its digits are text[from:to]
	value    int // the number of the value to which it refers
}

var phpRefPattern = regexp.MustCompile(`[rR]:\d+;`)

// take consumes and returns the next n bytes.
func (s *phpScanner) take(n int) string {
	if n < 0 || n > len(s.text)-s.pos {
		s.broken = true
	}
	if s.broken {
		return ""
	}
	s.pos += n
	return s.text[s.pos-n : s.pos]
}

func (s *phpScanner) expect(text string) {
	if s.take(len(text)) != text {
		s.broken = true
	}
}

// until returns the text before the next end, and consumes both.
func (s *phpScanner) until(end string) string {
	text := s.take(strings.Index(s.text[s.pos:], end)) // without an end, the -1 sets broken
	s.expect(end)
	return text
}

func (s *phpScanner) number(end string) int {
	n, err := strconv.Atoi(s.until(end))
	if err != nil || n < 0 {
		s.broken = true
	}
	return n
}

// lengthPrefixed reads a length, and then that many bytes between open and end, as in 2:"hi".
func (s *phpScanner) lengthPrefixed(open, end string) string {
	length := s.number(":" + open)
	text := s.take(length)
	s.expect(end)
	return text
}

// key reads the key of an array or the name of a property. PHP does not count keys as values.
func (s *phpScanner) key() string {
	switch s.take(2) {
	case "i:":
		return s.until(";")
	case "s:":
		return s.lengthPrefixed(`"`, `";`)
	}
	s.broken = true
	return ""
}

// value consumes one value, and returns its text if it is a scalar.
func (s *phpScanner) value(depth int) string {
	kind := s.take(2)
	if kind != "R:" { // PHP gives every other kind a number, even "r:"
		s.valueCount++
	}
	switch kind {
	case "N;": // null has nothing more to read
	case "i:", "d:", "b:":
		return s.until(";")
	case "s:", "E:":
		return s.lengthPrefixed(`"`, `";`)
	case "r:", "R:":
		from := s.pos
		value := s.number(";")
		s.refs = append(s.refs, phpRef{from: from, to: s.pos - len(";"), value: value})
	case "O:":
		s.lengthPrefixed(`"`, `":`) // the class
		s.members(depth)
	case "a:":
		s.members(depth)
	case "C:":
		s.lengthPrefixed(`"`, `":`) // the class
		data := s.lengthPrefixed("{", "}")
		s.hasCustomFormat = true
		if phpRefPattern.MatchString(data) {
			s.hasRefsInCustomFormat = true
		}
	default:
		s.broken = true
	}
	return ""
}

// members consumes the count and the members of an array or object.
func (s *phpScanner) members(depth int) {
	if depth > phpMaxDepth {
		s.broken = true
	}
	for n := s.number(":{"); n > 0 && !s.broken; n-- {
		name := s.key()
		value := s.value(depth + 1)
		if s.onMember != nil {
			s.onMember(name, value)
		}
	}
	s.expect("}")
}

// These do what PHP's addslashes does, and undo it.
var (
	addSlashes   = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `'`, `\'`, "\x00", `\0`)
	stripSlashes = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\'`, `'`, `\0`, "\x00")
)
