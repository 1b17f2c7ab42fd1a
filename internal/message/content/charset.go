package content

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

var (
	bomUTF8, bomLittle, bomBig = []byte("\ufeff"), []byte("\xff\xfe"), []byte("\xfe\xff")

	xmlCharset = regexp.MustCompile(`^<\?xml[^>]*encoding=["']([\w-]+)`)
)

func hasBOM(b []byte) bool {
	return bytes.HasPrefix(b, bomUTF8) || bytes.HasPrefix(b, bomLittle) || bytes.HasPrefix(b, bomBig)
}

// WithoutBOM returns a text that begins with a byte order mark as UTF-8 without it, and any other unchanged.
func WithoutBOM(text []byte) []byte {
	switch {
	case bytes.HasPrefix(text, bomLittle):
		text = fromUTF16(text, binary.LittleEndian)
	case bytes.HasPrefix(text, bomBig):
		text = fromUTF16(text, binary.BigEndian)
	}
	return bytes.TrimPrefix(text, bomUTF8)
}

func fromUTF16(text []byte, order binary.ByteOrder) []byte {
	units := make([]uint16, len(text)/2)
	for i := range units {
		units[i] = order.Uint16(text[2*i:])
	}
	return []byte(string(utf16.Decode(units)))
}

// decodeText checks the charset of a body, and returns it in a form whose syntax can be checked.
func decodeText(charset string, body, original []byte) ([]byte, error) {
	if m := xmlCharset.FindSubmatch(body); m != nil && charset == "" {
		charset = strings.ToLower(string(m[1]))
	}
	name := strings.NewReplacer("-", "", "_", "").Replace(charset)
	switch fits := inCharset(name, body); {
	case !fits && inCharset(name, original): // else the label means nothing to this producer
		return nil, fmt.Errorf("the message is labelled %.60q, but the edited body has another charset: convert it first, and give that file with --body", charset)
	case fits && strings.HasPrefix(name, "utf16"):
		var order binary.ByteOrder = binary.LittleEndian
		if name == "utf16be" || name == "utf16" && (bytes.HasPrefix(body, bomBig) || body[0] == 0) {
			order = binary.BigEndian
		}
		return bytes.TrimPrefix(fromUTF16(body, order), bomUTF8), nil
	case hasBOM(original): // many parsers refuse one, so an editor must not add it
		return WithoutBOM(body), nil
	}
	return body, nil
}

func inCharset(name string, body []byte) bool {
	ascii := !slices.ContainsFunc(body, func(c byte) bool { return c >= utf8.RuneSelf })
	switch {
	case name == "":
		return true
	case strings.HasPrefix(name, "utf8"):
		return utf8.Valid(body)
	case strings.HasPrefix(name, "utf16"), strings.HasPrefix(name, "utf32"):
		return len(body)%2 == 0 && !isPlainText(body)
	case strings.HasSuffix(name, "ascii"):
		return ascii
	}
	return ascii || !utf8.Valid(body) && !hasBOM(body) // text in an older charset is hardly ever valid UTF-8
}
