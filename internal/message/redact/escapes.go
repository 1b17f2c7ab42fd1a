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

// An error may print a hidden value with escapes, or as a dump of its bytes. This file decodes both, so that a [Masker]
// can find the value and mask its printed form.

var (
	// escapePattern matches a backslash escape (a surrogate pair, \uXXXX, or one such as \n), or an HTML entity. It
	// allows any number of backslashes, because each round of quoting doubles them.
	escapePattern = regexp.MustCompile(`(?i)^(?:\\+(?:ud[89ab][\da-f]{2}\\+u[\da-f]{4}|u[\da-f]{4}|[nrt"'/])|&#?\w{2,8};)`)
	// escapedByte matches one byte as \xC3 or %C3 (group 1), or in octal as \303 (group 2).
	escapedByte = regexp.MustCompile(`^(?:(?:\\+x|%)([[:xdigit:]]{2})|\\+([0-3][0-7]{2}))`)
	backslashes = regexp.MustCompile(`\\+`)
)

// unescape removes the escapes of JSON, Python, Go, protobuf, URLs and HTML. offsets[i] is where byte i of plain came
// from in text, and one more element has the end of text. offsets is nil if there was no escape.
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

// decodeEscape decodes the escape at the start of text, and returns how many bytes it took. Without an escape there, it
// returns the first byte.
func decodeEscape(text string) (decoded string, size int) {
	const maxEscapeBytes = 64
	if strings.IndexByte(`\%&`, text[0]) < 0 {
		return text[:1], 1
	}
	text = text[:min(len(text), maxEscapeBytes)]
	if c, size := decodeEscapedBytes(text); size > 0 {
		return string(c), size
	}
	found := escapePattern.FindString(text)
	switch {
	case strings.HasPrefix(found, "&"):
		return html.UnescapeString(found), len(found)
	case strings.HasSuffix(found, "'"): // JSON lacks this escape
		return "'", len(found)
	case found != "":
		asJSON := `"` + backslashes.ReplaceAllLiteralString(found, `\`) + `"`
		if err := json.Unmarshal([]byte(asJSON), &decoded); err == nil {
			return decoded, len(found)
		}
	}
	return text[:1], 1
}

// decodeEscapedBytes decodes one character from the escaped bytes at the start of text, such as \xc3\xb6. If they are
// not UTF-8, it takes the first one as Latin-1. size is 0 if there are none.
func decodeEscapedBytes(text string) (c rune, size int) {
	var data []byte
	var ends []int // where the escape of each byte ends in text
	for !utf8.FullRune(data) {
		match := escapedByte.FindStringSubmatch(text[size:])
		if match == nil {
			break
		}
		n, err := strconv.ParseUint(match[1], 16, 8)
		if err != nil { // the hex group is empty, so it is octal
			n, _ = strconv.ParseUint(match[2], 8, 8) // the pattern has checked it
		}
		size += len(match[0])
		data = append(data, byte(n))
		ends = append(ends, size)
	}
	if utf8.Valid(data) { // this includes no data at all, where size is 0
		c, _ = utf8.DecodeRune(data)
		return c, size
	}
	return rune(data[0]), ends[0]
}

// dumpFormats are the ways in which programs print bytes: in decimal, in hex and in Base64. A dump may be cut off, so
// each decoder returns what it could read.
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

// dumpedBytes yields each long run of text that has only the alphabet of one of the dumpFormats, with its decoded
// bytes.
func dumpedBytes(text string) iter.Seq2[span, string] {
	const minDumpLength = 16
	return func(yield func(span, string) bool) {
		for _, format := range dumpFormats {
			start := 0
			for at := 0; at <= len(text); at++ {
				if at < len(text) && strings.IndexByte(format.alphabet, text[at]) >= 0 {
					continue
				}
				if at-start >= minDumpLength && !yield(span{start, at}, string(format.decode(text[start:at]))) {
					return
				}
				start = at + 1
			}
		}
	}
}

// decodeDecimals reads a dump such as "123, 34, -61". Java's bytes are signed.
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
		data, _ = hex.AppendDecode(data, []byte(part)) // keeps the bytes before a bad or odd digit
	}
	return data
}
