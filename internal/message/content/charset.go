package content

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var (
	// The byte order marks.
	bomUTF8    = []byte("\ufeff")
	bomUTF16LE = []byte("\xff\xfe")
	bomUTF16BE = []byte("\xfe\xff")

	// xmlCharset finds the charset in an XML declaration.
	xmlCharset = regexp.MustCompile(`^<\?xml[^>]*encoding=["']([\w-]+)`)
)

func hasBOM(b []byte) bool {
	return bytes.HasPrefix(b, bomUTF8) || bytes.HasPrefix(b, bomUTF16LE) || bytes.HasPrefix(b, bomUTF16BE)
}

// WithoutBOM converts a text that begins with a byte order mark to UTF-8 without the mark. It returns other texts
// unchanged.
func WithoutBOM(text []byte) []byte {
	text, _, _ = transform.Bytes(unicode.BOMOverride(transform.Nop), text) // the decoders replace what is invalid, and never fail
	return text
}

// checkAndDecodeCharset returns an error if an edited body is not in the declared charset, although the original was.
// Otherwise it returns the body in a form whose JSON syntax can be checked, which for UTF-16 means as UTF-8.
func checkAndDecodeCharset(charset string, body, original []byte) ([]byte, error) {
	if declaration := xmlCharset.FindSubmatch(body); declaration != nil && charset == "" {
		charset = strings.ToLower(string(declaration[1]))
	}
	normalized := strings.NewReplacer("-", "", "_", "").Replace(charset)
	switch fits := inCharset(normalized, body); {
	case !fits && inCharset(normalized, original): // if the original does not fit either, the declared charset is wrong
		return nil, fmt.Errorf("the message is labelled %.60q, but the edited body has another charset: convert it first, and give that file with --body", charset)
	case fits && strings.HasPrefix(normalized, "utf16"):
		text, err := unicode.UTF16(utf16Order(normalized, body), unicode.IgnoreBOM).NewDecoder().Bytes(body)
		return bytes.TrimPrefix(text, bomUTF8), err
	case hasBOM(original):
		// Many parsers refuse a byte order mark, so it is overlooked only if the original has one too. Otherwise it
		// stays in the result, and CheckJSON reports it.
		return WithoutBOM(body), nil
	}
	return body, nil
}

// utf16Order returns the byte order that the charset's name gives. If it gives none, the body's byte order mark
// decides, or else its first character, whose high byte is zero if it is ASCII. body must not be empty.
func utf16Order(name string, body []byte) unicode.Endianness {
	looksBigEndian := bytes.HasPrefix(body, bomUTF16BE) || body[0] == 0
	if name == "utf16be" || name == "utf16" && looksBigEndian {
		return unicode.BigEndian
	}
	return unicode.LittleEndian
}

// inCharset reports whether body can be in this charset, whose name is in lower case and without - and _.
func inCharset(name string, body []byte) bool {
	ascii := !slices.ContainsFunc(body, func(c byte) bool { return c >= utf8.RuneSelf })
	switch {
	case name == "":
		return true
	case strings.HasPrefix(name, "utf8"):
		return utf8.Valid(body)
	case strings.HasPrefix(name, "utf16"), strings.HasPrefix(name, "utf32"):
		return len(body)%2 == 0 && !isPlainText(body) // each ASCII character has a zero byte, which plain text lacks
	case strings.HasSuffix(name, "ascii"):
		return ascii
	}
	// The rest are older charsets such as Latin-1. Beyond ASCII, their text is hardly ever valid UTF-8.
	isUnicode := utf8.Valid(body) || hasBOM(body)
	return ascii || !isUnicode
}
