package console

import (
	"errors"
	"net/url"
	"regexp"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

const traceIDPlaceholder = "{trace_id}"

// traceparentPattern matches a W3C traceparent, with or without quotes, and captures its trace id.
var traceparentPattern = regexp.MustCompile(`^"?[0-9a-f]{2}-([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}"?$`)

// TraceURL is the address of a trace in a tracing tool, with {trace_id} for its id.
type TraceURL string

// Check returns an error unless the address is empty or can be used.
func (t TraceURL) Check() error {
	if t == "" {
		return nil
	}
	u, err := url.Parse(string(t))
	if err == nil && isWebURL(u) && strings.Contains(string(t), traceIDPlaceholder) {
		return nil
	}
	return errors.New("must be an address with " + traceIDPlaceholder + " and without a login, such as https://jaeger.example.com/trace/" + traceIDPlaceholder)
}

// TraceLink returns the address of the trace that a header names, or "".
func (page messagePage) TraceLink(h header) string {
	match := traceparentPattern.FindStringSubmatch(h.Value)
	isTraceHeader := strings.EqualFold(h.Name, "traceparent") || h.Name == broker.HeaderTrace
	if match == nil || !isTraceHeader {
		return ""
	}
	return strings.ReplaceAll(string(page.traceURL), traceIDPlaceholder, match[1])
}
