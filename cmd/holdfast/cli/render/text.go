package render

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/rivo/uniseg"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// Printable makes untrusted text safe for a terminal. Control characters, escape sequences, characters that reverse the
// writing direction, and invalid UTF-8 become visible escapes. The result is one line.
func Printable(s string) string {
	if isPrintable(s) {
		return s
	}
	var b strings.Builder
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && n == 1: // a byte that is not UTF-8
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case unicode.IsPrint(r):
			b.WriteRune(r)
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\t':
			b.WriteString(`\t`)
		case r < utf8.RuneSelf:
			fmt.Fprintf(&b, `\x%02x`, r)
		case r <= 0xffff:
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			fmt.Fprintf(&b, `\U%08x`, r)
		}
		s = s[n:]
	}
	return b.String()
}

func isPrintable(s string) bool {
	return utf8.ValidString(s) && strings.IndexFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) < 0
}

// PrintableBody shows a body: text line by line, anything else as a hex dump.
func PrintableBody(body []byte, indent string) string {
	if len(body) == 0 {
		return indent + "(empty)\n"
	}
	text := string(body)
	if !utf8.Valid(body) || strings.ContainsRune(text, 0) {
		text = hex.Dump(body)
	}
	var b strings.Builder
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\r\n")
		b.WriteString(indent + Printable(strings.ReplaceAll(line, "\t", "    ")) + "\n")
	}
	return b.String()
}

// FirstLine returns the first line of s, escaped.
func FirstLine(s string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(s), "\n")
	return Printable(strings.TrimRight(line, "\r"))
}

// Truncate shortens s to width columns, of which the last is then an ellipsis. A width of 0 is no limit.
func Truncate(s string, width int) string {
	if width <= 0 || uniseg.StringWidth(s) <= width {
		return s
	}
	var b strings.Builder
	used := 0
	for g := uniseg.NewGraphemes(s); g.Next(); {
		if used+g.Width() > width-1 { // keep one column for the ellipsis
			break
		}
		used += g.Width()
		b.WriteString(g.Str())
	}
	return b.String() + "…"
}

// Pad fills s with spaces up to width columns.
func Pad(s string, width int) string {
	return s + strings.Repeat(" ", max(width-uniseg.StringWidth(s), 0))
}

// Timestamp formats t as RFC 3339 in UTC, or as "-" if it is zero.
func Timestamp(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format(time.RFC3339)
}

// Age is how long ago t was, in one unit.
func Age(t, now time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return textfmt.Age(now.Sub(t))
}

// OrDash returns s, or "-" if it is empty.
func OrDash(s string) string { return cmp.Or(s, "-") }

// UnlessZero returns prefix followed by v, or "" if v is zero.
func UnlessZero[T comparable](prefix string, v T) string {
	var zero T
	if v == zero {
		return ""
	}
	return prefix + fmt.Sprint(v)
}
