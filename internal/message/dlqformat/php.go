package dlqformat

import (
	"regexp"
	"strconv"
	"strings"
)

// phpMaxDepth is PHP's own default limit for unserialize.
const phpMaxDepth = 4096

// phpScanner walks over the output of PHP's serialize. It builds no values: callers cut the
// text, so everything else keeps its bytes.
type phpScanner struct {
	text   string
	pos    int
	broken bool

	values int // so far. PHP numbers them from 1, and a reference holds such a number
	refs   []phpRef

	// A class can have a format of its own, whose values we cannot count, and whose references we cannot change.
	custom, customRefs bool

	// property, if set, gets each member of an array or object. Only a scalar has a value.
	property func(name, value string)
}

// phpRef is a reference to an earlier value. Its digits are text[from:to].
type phpRef struct {
	from, to int // its digits are text[from:to]
	value    int // the number of the value to which it refers
}

var phpRefPattern = regexp.MustCompile(`[rR]:\d+;`)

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

func (s *phpScanner) until(end string) string {
	text := s.take(strings.Index(s.text[s.pos:], end))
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

// lengthPrefixed reads a length, and that many bytes between open and end.
func (s *phpScanner) lengthPrefixed(open, end string) string {
	length := s.number(":" + open)
	text := s.take(length)
	s.expect(end)
	return text
}

// key reads the key of an array or the name of a property. Keys are not numbered.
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

// value passes one value, and returns its text if it is a scalar.
func (s *phpScanner) value(depth int) string {
	kind := s.take(2)
	if kind != "R:" {
		s.values++
	}
	switch kind {
	case "N;":
	case "i:", "d:", "b:":
		return s.until(";")
	case "s:", "E:":
		return s.lengthPrefixed(`"`, `";`)
	case "r:", "R:":
		from := s.pos
		value := s.number(";")
		s.refs = append(s.refs, phpRef{from: from, to: s.pos - len(";"), value: value})
	case "O:":
		s.lengthPrefixed(`"`, `":`)
		s.members(depth)
	case "a:":
		s.members(depth)
	case "C:":
		s.lengthPrefixed(`"`, `":`)
		data := s.lengthPrefixed("{", "}")
		s.custom = true
		if phpRefPattern.MatchString(data) {
			s.customRefs = true
		}
	default:
		s.broken = true
	}
	return ""
}

func (s *phpScanner) members(depth int) {
	if depth > phpMaxDepth {
		s.broken = true
	}
	for n := s.number(":{"); n > 0 && !s.broken; n-- {
		name := s.key()
		value := s.value(depth + 1)
		if s.property != nil {
			s.property(name, value)
		}
	}
	s.expect("}")
}

// These do what PHP's addslashes does, and undo it.
var (
	addSlashes   = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `'`, `\'`, "\x00", `\0`)
	stripSlashes = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\'`, `'`, `\0`, "\x00")
)
