package textfmt

import (
	"slices"
	"strconv"
	"strings"
)

// maxEscapeDepth bounds the rounds of decoding, as for a URL in the query of a URL in a query.
const maxEscapeDepth = 3

// findThroughEscapes calls find on text and on its decoded forms. The spans are those of text.
func findThroughEscapes(text string, depth int, find func(string) []Span) []Span {
	spans := slices.DeleteFunc(find(text), func(s Span) bool { return isMask(s.of(text)) })
	if depth == 0 {
		return spans
	}
	plain, shifts := unescape(text)
	if len(shifts) == 0 {
		return spans
	}
	for _, s := range findThroughEscapes(plain, depth-1, find) {
		spans = append(spans, Span{shifts.original(s.Start), shifts.original(s.End)})
	}
	return spans
}

// shift says how many bytes a decoded text has lost before a place in it.
type shift struct{ at, lost int }

type shiftList []shift

func (l shiftList) original(at int) int {
	n, _ := slices.BinarySearchFunc(l, at+1, func(s shift, at int) int { return s.at - at })
	if n == 0 {
		return at
	}
	return at + l[n-1].lost
}

// unescape decodes the printable ASCII in the forms %2F, \/ and \u002F. Without shifts, it returns no text.
func unescape(text string) (plain string, shifts shiftList) {
	var out strings.Builder
	done := 0
	for at := 0; ; {
		next := strings.IndexAny(text[at:], `%\`)
		if next < 0 {
			break
		}
		at += next
		c, size := decodeEscape(text[at:])
		if c != 0 {
			out.WriteString(text[done:at])
			out.WriteByte(c)
			done = at + size
			shifts = append(shifts, shift{out.Len(), done - out.Len()})
		}
		at += size
	}
	if len(shifts) == 0 {
		return "", nil
	}
	return out.String() + text[done:], shifts
}

// decodeEscape returns 0 if the first size bytes are no escape. Each round of quoting adds backslashes.
func decodeEscape(text string) (c byte, size int) {
	rest := strings.TrimLeft(text, `\`)
	size = max(len(text)-len(rest), 1)
	digits := size
	switch {
	case text[0] == '%':
	case strings.HasPrefix(rest, "/"):
		return '/', size + 1
	case strings.HasPrefix(rest, "u00"):
		digits += len("u00")
	default:
		return 0, size
	}
	n, err := strconv.ParseUint(text[digits:min(digits+2, len(text))], 16, 8)
	if err != nil || n <= ' ' || n > '~' {
		return 0, size
	}
	return byte(n), digits + 2
}
