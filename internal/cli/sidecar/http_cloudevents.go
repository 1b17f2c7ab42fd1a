package sidecar

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// cloudEventHeaders translates a CloudEvent in binary mode from its broker's binding to that of HTTP.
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

// escapeAttribute encodes only what the binding requires, because some SDKs do not decode.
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
