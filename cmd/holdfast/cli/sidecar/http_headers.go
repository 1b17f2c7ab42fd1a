package sidecar

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// setHeaders describes m in request headers. It leaves out fields that HTTP cannot carry, such as a value with a
// control character or a name with a space, because each request with them would be refused.
func setHeaders(h http.Header, m *holdfast.Message) {
	set := func(name, value string) {
		if isValidHeaderName(name) && isValidHeaderValue(value) {
			h.Set(name, value)
		}
	}
	set("User-Agent", "holdfast")
	if m.ContentType != "" {
		set("Content-Type", m.ContentType)
	}
	if m.ContentEncoding != "" {
		set("Content-Encoding", m.ContentEncoding)
	}
	for _, f := range metadataOf(m) {
		set("Holdfast-"+f.name, f.value)
	}
	for _, f := range cloudEventHeaders(m) {
		set(f.name, f.value)
	}
	for _, f := range headersOf(m, survivesHTTP) {
		set("Holdfast-Header-"+f.name, f.value)
	}
	correctContentHeaders(h, m.Body)
}

// isValidHeaderName reports whether s is a token of RFC 9110.
func isValidHeaderName(s string) bool {
	isForbidden := func(r rune) bool {
		isAlphanumeric := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
		return !isAlphanumeric && !strings.ContainsRune("!#$%&'*+-.^_`|~", r)
	}
	return s != "" && !strings.ContainsFunc(s, isForbidden)
}

// isValidHeaderValue reports whether s has no control character but the tab.
func isValidHeaderValue(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool {
		isControl := r < ' ' || r == 0x7f
		return isControl && r != '\t'
	})
}

// survivesHTTP reports whether an HTTP header can carry value. HTTP would trim a value of only spaces and tabs to
// nothing, and such a value may be binary data, such as the single byte 9.
func survivesHTTP(value string) bool {
	return isValidHeaderValue(value) && (value == "" || strings.Trim(value, " \t") != "")
}

// cloudEventHeaders returns the HTTP headers for a CloudEvent in binary mode, and nil for any other message. Such an
// event has its attributes in the message's headers, with a prefix that depends on the broker. In HTTP the prefix is
// "Ce-", and the attribute datacontenttype is the Content-Type.
func cloudEventHeaders(m *holdfast.Message) (headers []metadataField) {
	prefix := dlqformat.CloudEventPrefix(m.Headers)
	if prefix == "" {
		return nil
	}
	for _, f := range headersOf(m, anyText) {
		attribute, found := strings.CutPrefix(f.name, prefix)
		if !found {
			continue
		}
		switch {
		case attribute != "datacontenttype":
			headers = append(headers, metadataField{"Ce-" + attribute, escapeAttribute(f.value)})
		case m.ContentType == "": // the message's own content type wins
			headers = append(headers, metadataField{"Content-Type", f.value})
		}
	}
	return headers
}

// escapeAttribute percent-encodes a value. It encodes only the bytes that CloudEvents' HTTP binding requires, because
// some SDKs do not decode.
func escapeAttribute(value string) string {
	var escaped strings.Builder
	for _, c := range []byte(value) {
		isVisibleASCII := c > ' ' && c <= '~'
		if !isVisibleASCII || c == '"' || c == '%' {
			fmt.Fprintf(&escaped, "%%%02X", c)
		} else {
			escaped.WriteByte(c)
		}
	}
	return escaped.String()
}
