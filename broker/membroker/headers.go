package membroker

// This file edits and measures a message's headers. "Failure headers" ([broker.Capture]) are those in which Holdfast
// describes a failure on its copy of a message. No function here changes the map that it is given.

import (
	"fmt"
	"maps"

	"github.com/holdfast-mq/holdfast/broker"
)

// captureSize is roughly the most that failure headers add to a message, in bytes.
const captureSize = 8 << 10

func headerGetter(m *broker.Message) func(string) (any, bool) {
	return func(name string) (any, bool) {
		v, ok := m.Headers[name]
		return v, ok
	}
}

// withCapture returns headers with c in place of any failure headers that they have, which may be forged.
func withCapture(headers map[string]any, c *broker.Capture) map[string]any {
	out := maps.Clone(headers)
	if out == nil {
		out = map[string]any{}
	}
	maps.DeleteFunc(out, func(name string, _ any) bool { return broker.CaptureField(name) })
	c.Each(func(name string, value any) { out[name] = value })
	return out
}

// freshHeaders returns the headers for a replayed copy of m whose attempts start again. It removes the headers that Holdfast
// or other libraries have added at a failure, and writes history, the record of the past failure, instead. The header
// that keeps the original's expiration stays, as on RabbitMQ.
func freshHeaders(m *broker.Message, headers map[string]any, history *broker.Capture) map[string]any {
	out := maps.Clone(headers)
	maps.DeleteFunc(out, func(name string, _ any) bool {
		return broker.FailureFieldOf(m, name) && name != broker.HeaderExpiration
	})
	broker.Renew(m, out) // cleans up what is left, such as failure records inside nested tables
	return withCapture(out, history)
}

// withStamp returns headers with the extra headers in stamp, such as the id of a replay.
func withStamp(headers, stamp map[string]any) map[string]any {
	if len(stamp) == 0 {
		return headers
	}
	out := maps.Clone(headers)
	if out == nil {
		out = map[string]any{}
	}
	maps.Copy(out, stamp)
	return out
}

// maxDepth is how deeply a client can read nested tables, as with the AMQP client for Go. The broker accepts deeper
// ones.
const maxDepth = 32

func checkHeaderDepth(headers map[string]any) error {
	if nestingDepth(headers) > maxDepth {
		return fmt.Errorf("membroker: the headers are nested deeper than %d levels", maxDepth)
	}
	return nil
}

func nestingDepth(value any) int {
	deepest := 0
	switch v := value.(type) {
	case map[string]any:
		for _, inner := range v {
			deepest = max(deepest, nestingDepth(inner))
		}
	case []any:
		for _, inner := range v {
			deepest = max(deepest, nestingDepth(inner))
		}
	default:
		return 0
	}
	return deepest + 1
}

func headerSize(headers map[string]any) int {
	n := 0
	for name, value := range headers {
		n += len(name) + valueSize(value)
	}
	return n
}

func valueSize(value any) int {
	switch v := value.(type) {
	case string:
		return len(v)
	case []byte:
		return len(v)
	default:
		return 8 // an estimate for any other type
	}
}
