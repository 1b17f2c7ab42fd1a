package sidecar

import (
	"context"

	"github.com/holdfast-mq/holdfast"
)

// maxTraceField is the longest trace field that is passed on, in bytes. A producer's large baggage could otherwise push
// a request over a server's limit for headers.
const maxTraceField = 1 << 10

// Tracer makes the handlers of this package pass a W3C trace context to the service. It puts the fields into the
// context of each attempt, where a handler finds them with traceOf.
type Tracer struct {
	// Spans starts the span of each attempt. It may be nil.
	Spans holdfast.Tracer

	// Fields returns those of traceparent, tracestate and baggage that the attempt has.
	Fields func(context.Context, *holdfast.Message) map[string]string
}

type traceKey struct{}

// Start implements [holdfast.Tracer].
func (t Tracer) Start(ctx context.Context, m *holdfast.Message, earlier string) (_ context.Context, span holdfast.Span) {
	if t.Spans != nil {
		ctx, span = t.Spans.Start(ctx, m, earlier)
	} else if len(m.Headers) == 0 {
		return ctx, nil // there is neither a span of ours nor a producer's trace to pass on
	}
	fields := t.Fields(ctx, m)
	for name, value := range fields {
		if len(value) > maxTraceField {
			delete(fields, name)
		}
	}
	if len(fields) == 0 {
		return ctx, span
	}
	return context.WithValue(ctx, traceKey{}, fields), span
}

// traceOf returns the trace fields of a handler's context, or nil.
func traceOf(ctx context.Context) map[string]string {
	fields, _ := ctx.Value(traceKey{}).(map[string]string)
	return fields
}
