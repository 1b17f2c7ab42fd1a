package telemetry

import (
	"context"
	"net/textproto"

	"go.opentelemetry.io/otel/propagation"
)

// Inject writes the trace context of ctx into the headers of a message that you are
// about to publish, so that its consumer can link to the producer. It accepts the
// headers of an outbox message (map[string]string) and of any broker's client
// (map[string]any, and types based on it), and returns them. If headers is nil, Inject
// makes a new map.
//
// It uses the global propagator, or W3C trace context and baggage if none is set.
// Without a span in ctx it writes nothing.
func Inject[M ~map[string]V, V any](ctx context.Context, headers M) M {
	fields := propagation.MapCarrier{}
	propagator().Inject(ctx, fields)
	for name, text := range fields {
		value, ok := any(text).(V)
		if !ok {
			return headers // this map cannot hold strings
		}
		if headers == nil {
			headers = M{}
		}
		headers[name] = value
	}
	return headers
}

// headerCarrier reads the headers of a message that was received. Their values are of
// the broker's own types: text is a string with one client and bytes with another.
type headerCarrier map[string]any

func (c headerCarrier) Get(key string) string {
	v, ok := c[key]
	if !ok {
		// Some clients write names as HTTP does.
		v = c[textproto.CanonicalMIMEHeaderKey(key)]
	}
	switch text := v.(type) {
	case string:
		return text
	case []byte:
		return string(text)
	default:
		return ""
	}
}

// Set is never called: headers of a message that was received are not changed.
func (c headerCarrier) Set(string, string) {}

func (c headerCarrier) Keys() []string {
	keys := make([]string, 0, len(c))
	for k := range c {
		keys = append(keys, k)
	}
	return keys
}
