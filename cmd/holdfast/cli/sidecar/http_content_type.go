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

	// jsonBeginning matches the start of a JSON object, or of an array that is empty or begins with an object, an array
	// or a string. It does not match a log line such as "[INFO] …".
	jsonBeginning = regexp.MustCompile(`^\s*(\{\s*["}]|\[\s*["{\[\]])`)
)

// correctContentHeaders corrects the content type and encoding of a request, so that a web framework parses its body.
// Many producers set no content type. A framework then refuses the body, or hands its handler an empty one, which can
// pass for a success. So a body without a type is labelled as JSON if it looks like JSON.
func correctContentHeaders(h http.Header, body []byte) {
	encoding := withoutCharset(h.Get("Content-Encoding"))
	h.Del("Content-Encoding")
	if encoding != "" {
		h.Set("Content-Encoding", encoding)
	}
	if h.Get("Content-Type") == "" && isMeantAsJSON(unpackedBeginning(body, encoding)) {
		h.Set("Content-Type", "application/json")
	}
}

// withoutCharset removes the common charsets from a content encoding. AMQP clients often put "utf-8" there, but HTTP
// allows only compressions, and servers refuse such a request. Nothing is lost, since a service assumes these charsets
// anyway.
func withoutCharset(encoding string) string {
	names := strings.FieldsFunc(encoding, func(r rune) bool { return strings.ContainsRune(",: ", r) })
	kept := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.Contains([]string{"utf-8", "utf8", "us-ascii", "ascii", "binary"}, strings.ToLower(name))
	})
	if len(kept) == len(names) { // it has no charset, so keep its spelling too
		return encoding
	}
	return strings.Join(kept, ", ")
}

// isMeantAsJSON reports whether body is a JSON object or array. A broken one counts too, such as one that is cut off or
// has a NaN, so that the service either parses it or reports the error. Several values in a row (JSON Lines) do not
// count. Nor does a number or a quoted word, which may be plain text.
func isMeantAsJSON(body []byte) bool {
	text := bytes.TrimSpace(bytes.TrimPrefix(body, byteOrderMark))
	if !bytes.HasPrefix(text, []byte("{")) && !bytes.HasPrefix(text, []byte("[")) {
		return false
	}
	if json.Valid(text) {
		return true
	}
	// If the whole is invalid, but its first value is complete, then something follows that value.
	hasSeveralValues := json.NewDecoder(bytes.NewReader(text)).Decode(new(json.RawMessage)) == nil
	return jsonBeginning.Match(text) && !hasSeveralValues
}

// unpackedBeginning returns the first sniffedBytes of a compressed body, unpacked. It returns the whole body if that is
// not compressed, or cannot be unpacked.
func unpackedBeginning(body []byte, encoding string) []byte {
	var unpacked io.Reader // stays nil for any other encoding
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
