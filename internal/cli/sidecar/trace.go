package sidecar

import (
	"context"

	"github.com/holdfast-mq/holdfast"
)

// maxTraceField keeps a producer's baggage from pushing a request over a server's header limit.
const maxTraceField = 1 << 10

// Tracer makes the handlers of this package pass a trace context to the service.
type Tracer struct {
	// Spans starts the span of each attempt. It may be nil.
	Spans holdfast.Tracer

	// Fields returns traceparent, tracestate and baggage, as far as the attempt has them.
	Fields func(context.Context, *holdfast.Message) map[string]string
}

type traceKey struct{}

// Start implements [holdfast.Tracer].
func (t Tracer) Start(ctx context.Context, m *holdfast.Message, earlier string) (_ context.Context, span holdfast.Span) {
	if t.Spans != nil {
		ctx, span = t.Spans.Start(ctx, m, earlier)
	} else if len(m.Headers) == 0 {
		return ctx, nil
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
