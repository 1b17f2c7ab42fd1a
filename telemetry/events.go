package telemetry

// A consumer reports each thing that happens as a [holdfast.Event]. This file counts those events.
//
// A delivery is settled once its outcome, or "fate", is durable. If it has failed, the consumer usually publishes a
// copy: to a delay queue for a retry, to a hold queue to wait out an outage, or to a parked queue for a person. Each
// wait in the hold queue is one "lap". A message has a crash counted against it if an earlier delivery ended without a
// settlement.

import (
	"context"
	"errors"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// The attributes of Holdfast's own metrics. They are short, since they are typed into queries and rules.
const (
	keyQueue         = attribute.Key("queue")
	keyCondition     = attribute.Key("condition")
	keyFate          = attribute.Key("fate")
	keyReason        = attribute.Key("reason")
	keyAttemptNumber = attribute.Key("attempt")
)

// eventInstruments are the instruments that count what happens.
type eventInstruments struct {
	parked, unsettled, detached, slow, returned, crashes, exhaustedHolds metric.Int64Counter

	process, settle metric.Float64Histogram // durations: of the handler, and of the wait for a copy's confirm
	lap             metric.Int64Histogram
}

func newEventInstruments(m *instrumentBuilder) eventInstruments {
	return eventInstruments{
		parked:    m.counter("holdfast.parked", "{message}", "Messages parked for a human, by reason."), // labels: reason
		unsettled: m.counter("holdfast.unsettled", "{settlement}", "Failed attempts to make a delivery's outcome durable and acknowledge it. The original stays."),
		detached:  m.counter("holdfast.detached", "{session}", "Sessions with the broker that ended or did not begin."),
		slow:      m.counter("holdfast.slow_handlers", "{handler}", "Handlers that did not return in time, and were left behind."),
		returned:  m.counter("holdfast.returned", "{message}", "Held messages that came back."),
		crashes:   m.counter("holdfast.crashes", "{delivery}", "Deliveries that arrived with a crash counted against them."),
		process:   m.durationHistogram("messaging.process.duration", "Duration of processing operation."),
		settle:    m.durationHistogram("holdfast.settle.duration", "From the handler's end until a copy was confirmed."), // labels: fate
		lap:       m.countHistogram("holdfast.lap", "{lap}", "Holds that a message has been through, at each hold."),

		exhaustedHolds: m.counter("holdfast.exhausted_holds", "{hold}", "Holds after the last attempt, because the service may be at fault."),
	}
}

// serverNamed is the prefix of the names that RabbitMQ generates for a connection's own queues. The rest is an id,
// which must not become a label: each connection would add new series.
const serverNamed = "amq.gen"

// fateLabels maps events to the values of the fate label.
var fateLabels = map[holdfast.EventKind]string{
	holdfast.EventDone: "done", holdfast.EventDelayed: "delayed", holdfast.EventHeld: "held",
	holdfast.EventParked: "parked", holdfast.EventDiscarded: "discarded", holdfast.EventReleased: "released",
}

// queueSeries caches the labels and options that all events of one consumed queue share, so that they are not built for
// each message.
type queueSeries struct {
	name    string
	system  attribute.KeyValue       // the kind of broker, such as rabbitmq; invalid until it is known
	labels  metric.MeasurementOption // only the queue's name
	add     []metric.AddOption       // the same, as the options of a counter
	record  []metric.RecordOption    // the same, as the options of a histogram
	success []metric.RecordOption    // for messaging.process.duration, if the attempt has succeeded

	attempts *attemptCounts // the handler's calls, by the number of the attempt

	spanName    string // of an attempt's span in a trace
	spanOptions []trace.SpanStartOption
}

// newQueueSeries builds the series of a queue. system is empty until the kind of broker is known.
func newQueueSeries(name, system string) *queueSeries {
	q := &queueSeries{name: name, labels: labels(keyQueue.String(name)), attempts: &attemptCounts{}}
	if system != "" {
		q.system = semconv.MessagingSystemKey.String(system)
	}
	q.add = []metric.AddOption{q.labels}
	q.record = []metric.RecordOption{q.labels}
	q.success = []metric.RecordOption{labels(q.semconvAttributes()...)}
	destination, _ := splitQueue(name, system) // the queue's name, or on Kafka its topic
	q.spanName = processOperation + " " + destination
	q.spanOptions = []trace.SpanStartOption{
		trace.WithSpanKind(trace.SpanKindConsumer),
		trace.WithAttributes(q.semconvAttributes(semconv.MessagingOperationTypeProcess)...),
	}
	return q
}

// labels returns the option that gives a measurement these attributes.
func labels(kv ...attribute.KeyValue) metric.MeasurementOption {
	return metric.WithAttributeSet(attribute.NewSet(kv...))
}

// semconvAttributes returns the attributes that OpenTelemetry's semantic conventions require on metrics.
func (q *queueSeries) semconvAttributes(more ...attribute.KeyValue) []attribute.KeyValue {
	// On Kafka a queue's name is TOPIC/GROUP, and the destination is only the topic. Elsewhere group is empty.
	destination, group := splitQueue(q.name, q.system.Value.AsString())
	kv := append([]attribute.KeyValue{semconv.MessagingDestinationName(destination), semconv.MessagingOperationName(processOperation)}, more...)
	if group != "" {
		// Dashboards select by the whole name.
		kv = append(kv, semconv.MessagingConsumerGroupName(group), keyQueue.String(q.name))
	}
	if q.system.Valid() {
		kv = append(kv, q.system)
	}
	return kv
}

// queue returns the series of a queue, and creates them at the first call. All server-named queues share one entry, and
// so do all queues beyond the first maxQueues.
func (t *Telemetry) queue(name string) *queueSeries {
	if q, ok := t.queues.Load(name); ok {
		return q.(*queueSeries)
	}
	if strings.HasPrefix(name, serverNamed) {
		name = serverNamed
	}
	label := t.queueNames.label(name) // "other" beyond maxQueues
	q, known := t.queues.LoadOrStore(label, newQueueSeries(label, ""))
	if !known {
		t.initSeries(q.(*queueSeries))
	}
	return q.(*queueSeries)
}

// initSeries starts each counter of a queue at 0. Otherwise the first event would show no increase.
func (t *Telemetry) initSeries(q *queueSeries) {
	ctx := context.Background()
	for _, c := range []metric.Int64Counter{t.events.unsettled, t.events.detached, t.events.slow, t.events.returned, t.events.crashes, t.events.exhaustedHolds} {
		c.Add(ctx, 0, q.add...)
	}
	for _, reason := range broker.Reasons() {
		t.events.parked.Add(ctx, 0, labels(keyQueue.String(q.name), keyReason.String(string(reason.InHeader()))))
	}
}

// Observe counts an event. It implements [holdfast.Observer].
func (t *Telemetry) Observe(e holdfast.Event) {
	q := t.queue(e.Queue)
	ctx := context.Background()
	switch e.Kind {
	case holdfast.EventAttached:
		t.setSystem(q, e.Text) // Text is the broker's name and version
	case holdfast.EventDetached:
		t.events.detached.Add(ctx, 1, q.add...)
	case holdfast.EventUnsettled:
		t.events.unsettled.Add(ctx, 1, q.add...)
	case holdfast.EventSlowHandler:
		t.events.slow.Add(ctx, 1, q.add...)
	case holdfast.EventHoldEnded:
		t.events.returned.Add(ctx, 1, q.add...)
	case holdfast.EventIsolated:
		// A message that may have crashed a process runs alone. This counts it even if it is never settled.
		// If it is settled, recordSettled usually counts it a second time.
		t.events.crashes.Add(ctx, 1, q.add...)
	default:
		if fate := fateLabels[e.Kind]; fate != "" {
			t.recordSettled(ctx, q, fate, e)
		}
	}
}

// setSystem records which kind of broker a queue is on. product is the broker's name and version. Others read q without
// a lock, so setSystem stores a new entry instead of changing q.
func (t *Telemetry) setSystem(q *queueSeries, product string) {
	if system := systemOf(product); system != q.system.Value.AsString() {
		updated := newQueueSeries(q.name, system)
		updated.attempts = q.attempts
		t.queues.Store(q.name, updated)
	}
}

// recordSettled counts one settled delivery.
func (t *Telemetry) recordSettled(ctx context.Context, q *queueSeries, fate string, e holdfast.Event) {
	ev := &t.events
	if e.Duration > 0 { // the handler ran
		ev.process.Record(ctx, e.Duration.Seconds(), q.processOptions(e)...)
		q.attempts.add(e.Attempt)
	}
	if e.Crashes > 0 {
		ev.crashes.Add(ctx, 1, q.add...)
	}
	switch e.Kind {
	case holdfast.EventParked:
		ev.parked.Add(ctx, 1, labels(keyQueue.String(q.name), keyReason.String(reasonOf(e))))
	case holdfast.EventHeld:
		ev.lap.Record(ctx, int64(e.Lap), q.record...)
		if e.Reason == holdfast.ReasonExhausted { // held after its last attempt
			ev.exhaustedHolds.Add(ctx, 1, q.add...)
		}
	case holdfast.EventDelayed: // has only the duration below
	default:
		return // the duration is recorded only for a retry, a hold or a park
	}
	ev.settle.Record(ctx, e.Settling.Seconds(), labels(keyQueue.String(q.name), keyFate.String(fate)))
}

// processOptions returns the labels of messaging.process.duration for a settled delivery.
func (q *queueSeries) processOptions(e holdfast.Event) []metric.RecordOption {
	class := errorClass(e)
	if class == "" {
		return q.success
	}
	return []metric.RecordOption{labels(q.semconvAttributes(semconv.ErrorTypeKey.String(class))...)}
}

// reasonOf returns why a message was parked or held, as a label. An unknown reason becomes "other".
func reasonOf(e holdfast.Event) string {
	if e.Reason.Valid() {
		return string(e.Reason.InHeader())
	}
	return otherLabel
}

// errorClass returns the error.type of an attempt: why its message was parked, what else became of the message, or why
// settling has failed. It is empty for a success. It is never an error text, which may contain message data.
func errorClass(e holdfast.Event) string {
	switch e.Kind {
	case holdfast.EventDone:
		return ""
	case holdfast.EventParked:
		return reasonOf(e)
	case holdfast.EventDelayed:
		return "retry"
	case holdfast.EventHeld:
		return "hold"
	case holdfast.EventDiscarded:
		return "discard"
	case holdfast.EventReleased:
		return "released" // given back to the broker
	default:
		return settlementClass(e.Err)
	}
}

// settlementClasses names the errors with which settling a delivery can fail. An error may match several, and the first
// counts.
var settlementClasses = []struct {
	class error
	name  string
}{
	{broker.ErrUnknown, "unknown"},
	{broker.ErrClosed, "closed"},
	{broker.ErrRefused, "refused"},
	{broker.ErrUnrouted, "unrouted"},
	{broker.ErrUnreachable, "unreachable"},
	{broker.ErrCredentials, "credentials"},
	{broker.ErrPermission, "permission"},
}

// settlementClass is why a delivery could not be settled, or the conventions' value for any other error.
func settlementClass(err error) string {
	for _, s := range settlementClasses {
		if errors.Is(err, s.class) {
			return s.name
		}
	}
	return semconv.ErrorTypeOther.Value.AsString()
}
