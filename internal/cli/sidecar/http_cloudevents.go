package sidecar

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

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
		switch {
		case !found:
		case attribute != "datacontenttype":
			headers = append(headers, metadataField{"Ce-" + attribute, escapeAttribute(f.value)})
		case m.ContentType == "":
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
		if c <= ' ' || c > '~' || c == '"' || c == '%' {
			fmt.Fprintf(&escaped, "%%%02X", c)
		} else {
			escaped.WriteByte(c)
		}
	}
	return escaped.String()
}
