package sidecar

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// sniffedBytes is how much of a compressed body is unpacked to see its beginning.
const sniffedBytes = 1 << 10

var (
	byteOrderMark = []byte("\xef\xbb\xbf")

	// jsonBeginning is that of an object, or of an array of objects, arrays or strings. A log line such as "[INFO] …" has another.
	jsonBeginning = regexp.MustCompile(`^\s*(\{\s*["}]|\[\s*["{\[\]])`)
)

// describeBody sets the content type and encoding of a request as web frameworks need them. Plain producers set no
// type, and a framework then refuses the body, or hands its handler an empty one, which can pass for a success.
func describeBody(h http.Header, body []byte) {
	encoding := withoutCharset(h.Get("Content-Encoding"))
	h.Del("Content-Encoding")
	if encoding != "" {
		h.Set("Content-Encoding", encoding)
	}
	if h.Get("Content-Type") == "" && isMeantAsJSON(unpackedBeginning(body, encoding)) {
		h.Set("Content-Type", "application/json")
	}
}

// withoutCharset is needed because AMQP's clients name the charset in the encoding, which HTTP's servers refuse. These
// charsets say nothing that a service would not assume.
func withoutCharset(encoding string) string {
	names := strings.FieldsFunc(encoding, func(r rune) bool { return strings.ContainsRune(",: ", r) })
	kept := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.Contains([]string{"utf-8", "utf8", "us-ascii", "ascii", "binary"}, strings.ToLower(name))
	})
	if len(kept) == len(names) {
		return encoding
	}
	return strings.Join(kept, ", ")
}

// isMeantAsJSON is true for an object or an array, also for one that is cut off or has a NaN: the service must parse
// that, or say that it cannot. It is false for lines of JSON, and for a number or a quoted word, which may be text.
func isMeantAsJSON(body []byte) bool {
	text := bytes.TrimSpace(bytes.TrimPrefix(body, byteOrderMark))
	if len(text) == 0 || text[0] != '{' && text[0] != '[' {
		return false
	}
	if json.Valid(text) {
		return true
	}
	hasSeveralValues := json.NewDecoder(bytes.NewReader(text)).Decode(new(json.RawMessage)) == nil
	return jsonBeginning.Match(text) && !hasSeveralValues
}

// unpackedBeginning returns the whole body if it is not compressed, or cannot be unpacked.
func unpackedBeginning(body []byte, encoding string) []byte {
	var unpacked io.Reader
	var err error
	switch strings.ToLower(encoding) {
	case "gzip":
		unpacked, err = gzip.NewReader(bytes.NewReader(body))
	case "deflate":
		unpacked, err = zlib.NewReader(bytes.NewReader(body))
	}
	if unpacked == nil || err != nil {
		return body
	}
	beginning, _ := io.ReadAll(io.LimitReader(unpacked, sniffedBytes)) // the service reports any damage
	return beginning
}
