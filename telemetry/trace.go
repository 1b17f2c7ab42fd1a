package telemetry

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-mq/holdfast"
)

// processOperation is the operation's name: what the conventions call the handling of
// one message.
const processOperation = "process"

// Holdfast's own span attributes.
const (
	keyAttempt    = attribute.Key("holdfast.attempt")
	keyTries      = attribute.Key("holdfast.tries")
	keyLap        = attribute.Key("holdfast.lap")
	keyCrashes    = attribute.Key("holdfast.crashes")
	keySpanFate   = attribute.Key("holdfast.fate")
	keySpanReason = attribute.Key("holdfast.reason")
	keyCapture    = attribute.Key("holdfast.capture.id")

	// keyLink says what a link leads to.
	keyLink = attribute.Key("holdfast.link")
)

// Links lead to the producer's context and to the attempt that failed first.
var (
	linkProducer = []attribute.KeyValue{keyLink.String("producer")}
	linkFirst    = []attribute.KeyValue{keyLink.String("first_attempt")}
)

// Start begins the span of an attempt. It implements [holdfast.Tracer].
//
// The first attempt continues the trace of its producer. Any other is a root with links,
// since it may come days later. No span is a child of ctx, which may come from a span that
// was open when the service started. The span begins with
// the attributes that a sampler may need, and gets the others at its end, all at once,
// because copying attributes is most of the cost of a span.
func (t *Telemetry) Start(ctx context.Context, m *holdfast.Message, earlier string) (context.Context, holdfast.Span) {
	from := t.producerContext(m)
	if bag := baggage.FromContext(from); bag.Len() > 0 {
		ctx = baggage.ContextWithBaggage(ctx, bag)
	}
	if t.cfg.TraceOneIn > 1 && rand.IntN(t.cfg.TraceOneIn) > 0 {
		return untraced(ctx), nil
	}
	q := t.queue(m.Origin.Queue)
	begin := q.spanOptions
	if producer := trace.SpanContextFromContext(from); producer.IsValid() && isFirstAttempt(m) && !t.cfg.SeparateTraces {
		ctx = trace.ContextWithRemoteSpanContext(ctx, producer)
	} else if trace.SpanContextFromContext(ctx).IsValid() { // the option costs three allocations
		begin = append(begin[:len(begin):len(begin)], trace.WithNewRoot())
	}
	if found := links(from, earlier); len(found) > 0 { // at the start, because a sampler may use them
		begin = append(begin[:len(begin):len(begin)], trace.WithLinks(found...))
	}
	ctx, span := t.tracer.Start(ctx, q.spanName, begin...)
	if !span.IsRecording() {
		return ctx, nil // most attempts: not recorded, so nothing can link to them
	}
	return ctx, &attemptSpan{telemetry: t, span: span, message: m}
}

// isFirstAttempt is also false for a replayed message, whose attempts count from 1 again.
func isFirstAttempt(m *holdfast.Message) bool { return m.Attempt <= 1 && !m.Redelivered }

// untraced is the context of an attempt without a span. Its ids tell the attempts apart in logs, and parent-based
// samplers drop the spans that its handler starts.
func untraced(ctx context.Context) context.Context {
	var ids trace.SpanContextConfig
	binary.NativeEndian.PutUint64(ids.TraceID[:8], rand.Uint64())
	binary.NativeEndian.PutUint64(ids.TraceID[8:], rand.Uint64())
	binary.NativeEndian.PutUint64(ids.SpanID[:], rand.Uint64())
	return trace.ContextWithSpanContext(ctx, trace.NewSpanContext(ids))
}

func links(from context.Context, earlier string) (found []trace.Link) {
	if sc := trace.SpanContextFromContext(from); sc.IsValid() {
		found = append(found, trace.Link{SpanContext: sc, Attributes: linkProducer})
	}
	if earlier == "" {
		return found
	}
	if sc := parseTraceParent(earlier); sc.IsValid() {
		found = append(found, trace.Link{SpanContext: sc, Attributes: linkFirst})
	}
	return found
}

// attemptSpan wraps a span as a [holdfast.Span].
type attemptSpan struct {
	telemetry *Telemetry
	span      trace.Span
	message   *holdfast.Message
}

// w3c writes and reads the trace in the failure headers, whatever the propagator is.
var w3c propagation.TraceContext

const traceparent = "traceparent"

// TraceParent implements [holdfast.Span].
func (a *attemptSpan) TraceParent() string {
	out := propagation.MapCarrier{}
	w3c.Inject(trace.ContextWithSpanContext(context.Background(), a.span.SpanContext()), out)
	return out[traceparent]
}

func parseTraceParent(text string) trace.SpanContext {
	return trace.SpanContextFromContext(w3c.Extract(context.Background(), propagation.MapCarrier{traceparent: text}))
}

// End implements [holdfast.Span]. It leaves out the error's text, which may contain message data: more people read traces
// than logs. The capture's id leads to it.
func (a *attemptSpan) End(e holdfast.Event) {
	defer a.span.End()
	fate := fateLabels[e.Kind]
	if fate == "" {
		fate = fateLabels[holdfast.EventReleased] // unsettled: the broker has it back
	}
	kv := append(make([]attribute.KeyValue, 0, 12), keySpanFate.String(fate), keyAttempt.Int(max(a.message.Attempt, 1)))
	text := func(key attribute.Key, v string) {
		if v != "" {
			kv = append(kv, key.String(v))
		}
	}
	number := func(key attribute.Key, n, from int) {
		if n >= from {
			kv = append(kv, key.Int(n))
		}
	}
	q := a.telemetry.queue(e.Queue)
	if e.Queue != a.message.Origin.Queue { // it was replayed to another queue, which nobody knew at the start
		a.span.SetName(q.spanName)
	}
	if e.Queue != a.message.Origin.Queue || e.Queue != q.name { // a span may say what a label may not
		destination, group := splitQueue(e.Queue, q.system.Value.AsString())
		text(semconv.MessagingDestinationNameKey, destination)
		text(semconv.MessagingConsumerGroupNameKey, group)
	}
	if q.system.Value.AsString() == systemKafka {
		kv = append(kv, recordAttributes(a.message)...)
		if strings.HasPrefix(a.message.Origin.Queue, "*/") { // a list of topics
			a.span.SetName(processOperation + " " + a.message.Origin.Exchange)
		}
	}
	text(semconv.MessagingMessageIDKey, a.message.ID)
	text(semconv.MessagingMessageConversationIDKey, a.message.CorrelationID)
	text(keyCapture, e.CaptureID)
	number(keyLap, a.message.Lap, 1)
	number(keyTries, e.Try, 2)
	number(keyCrashes, e.Crashes, 1)
	if e.Reason != "" {
		text(keySpanReason, reasonOf(e))
	}
	if class := errorClass(e); class != "" {
		text(semconv.ErrorTypeKey, class)
		a.span.SetStatus(codes.Error, class)
	}
	a.span.SetAttributes(kv...)
}
