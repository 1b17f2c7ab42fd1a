package textfmt

import (
	"bytes"
	"fmt"
	"io"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// TerminalJSON returns a writer of JSON to w that escapes what encoding/json leaves as it
// is: DEL, the C1 controls, bidirectional overrides and all else that is not
// printed. A reader of the JSON gets the same strings. Each Write must end with
// a whole character.
func TerminalJSON(w io.Writer) io.Writer { return escapingWriter{w} }

type escapingWriter struct{ w io.Writer }

func (v escapingWriter) Write(p []byte) (int, error) {
	if bytes.IndexFunc(p, needsEscape) < 0 {
		return v.w.Write(p)
	}
	out := make([]byte, 0, len(p)+32)
	for _, r := range string(p) {
		switch {
		case !needsEscape(r):
			out = utf8.AppendRune(out, r)
		case r > 0xffff:
			high, low := utf16.EncodeRune(r)
			out = fmt.Appendf(out, `\u%04x\u%04x`, high, low)
		default:
			out = fmt.Appendf(out, `\u%04x`, r)
		}
	}
	if _, err := v.w.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}

// needsEscape reports whether r is unprintable and above '~'. Below that, encoding/json has escaped everything
// except JSON's own white space.
func needsEscape(r rune) bool { return r > '~' && !unicode.IsPrint(r) }
