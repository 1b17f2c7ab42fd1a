package redact

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"html"
	"iter"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

var (
	// Each round of quoting doubles the backslashes.
	escape      = regexp.MustCompile(`(?i)^(?:\\+(?:ud[89ab][\da-f]{2}\\+u[\da-f]{4}|u[\da-f]{4}|[nrt"'/])|&#?\w{2,8};)`)
	escapedByte = regexp.MustCompile(`^(?:(?:\\+x|%)([[:xdigit:]]{2})|\\+([0-3][0-7]{2}))`)
	backslashes = regexp.MustCompile(`\\+`)
)

// unescape removes the escapes of JSON, Python, Go, protobuf, URLs and HTML. offsets has the place in text of each byte
// of plain and of its end. It is nil if there was no escape.
func unescape(text string) (plain string, offsets []int) {
	if !strings.ContainsAny(text, `\%&`) {
		return text, nil
	}
	var out strings.Builder
	for at := 0; at < len(text); {
		decoded, size := decodeEscape(text[at:])
		out.WriteString(decoded)
		for range len(decoded) {
			offsets = append(offsets, at)
		}
		at += size
	}
	if out.String() == text {
		return text, nil
	}
	return out.String(), append(offsets, len(text))
}

// decodeEscape decodes the first size bytes.
func decodeEscape(text string) (decoded string, size int) {
	const longest = 64
	if strings.IndexByte(`\%&`, text[0]) < 0 {
		return text[:1], 1
	}
	text = text[:min(len(text), longest)]
	if c, size := decodeEscapedBytes(text); size > 0 {
		return string(c), size
	}
	found := escape.FindString(text)
	switch {
	case strings.HasPrefix(found, "&"):
		return html.UnescapeString(found), len(found)
	case strings.HasSuffix(found, "'"):
		return "'", len(found)
	case found != "" && json.Unmarshal([]byte(`"`+backslashes.ReplaceAllLiteralString(found, `\`)+`"`), &decoded) == nil:
		return decoded, len(found)
	}
	return text[:1], 1
}

// decodeEscapedBytes reads one character as UTF-8, or else as Latin-1.
func decodeEscapedBytes(text string) (c rune, size int) {
	var data []byte
	var ends []int
	for !utf8.FullRune(data) {
		match := escapedByte.FindStringSubmatch(text[size:])
		if match == nil {
			break
		}
		n, err := strconv.ParseUint(match[1], 16, 8)
		if err != nil {
			n, _ = strconv.ParseUint(match[2], 8, 8) // the pattern has checked it
		}
		size += len(match[0])
		data = append(data, byte(n))
		ends = append(ends, size)
	}
	if len(data) == 0 || utf8.Valid(data) {
		c, _ = utf8.DecodeRune(data)
		return c, size
	}
	return rune(data[0]), ends[0]
}

// dumpFormats are the ways in which programs print bytes. Each decoder returns what it could read of a cut dump.
var dumpFormats = []struct {
	alphabet string
	decode   func(string) []byte
}{
	{digits + "-, ", decodeDecimals},
	{digits + "abcdefABCDEF -", decodeHex},
	{digits + "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz+/", func(dump string) []byte {
		data, _ := base64.RawStdEncoding.DecodeString(dump)
		return data
	}},
}

// dumpedBytes yields what may be bytes in decimal, in hex or in base64.
func dumpedBytes(text string) iter.Seq2[span, string] {
	const shortest = 16
	return func(yield func(span, string) bool) {
		for _, format := range dumpFormats {
			start := 0
			for at := 0; at <= len(text); at++ {
				if at < len(text) && strings.IndexByte(format.alphabet, text[at]) >= 0 {
					continue
				}
				if at-start >= shortest && !yield(span{start, at}, string(format.decode(text[start:at]))) {
					return
				}
				start = at + 1
			}
		}
	}
}

func decodeDecimals(dump string) (data []byte) {
	for number := range strings.FieldsSeq(strings.ReplaceAll(dump, ",", " ")) {
		if n, err := strconv.Atoi(number); err == nil {
			data = append(data, byte(n))
		}
	}
	return data
}

func decodeHex(dump string) (data []byte) {
	for part := range strings.FieldsSeq(strings.ReplaceAll(dump, "-", " ")) {
		data, _ = hex.AppendDecode(data, []byte(part))
	}
	return data
}
