package jetstream

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/orderingkey"
	"github.com/holdfast-mq/holdfast/internal/driver/subscribers"
)

// A message can be published to a user's stream, by its subject, or to one queue (STREAM/CONSUMER). For a queue that
// Holdfast reads, it goes into Holdfast's own work stream, from which only that queue's sessions get it.

// Publish implements [broker.Publisher]. It first checks that the target exists. If the target is a stream, it drops a
// repeat of the same m.ID under the same subject. If it is a queue, duplicates are not dropped, because
// other queues share the stream behind it.
//
// A queue that another client reads gets the message by its subject. If other consumers would get it too, the error is
// [broker.ErrUnrouted].
func (b *Broker) Publish(ctx context.Context, target broker.Target, m *broker.Message) error {
	send, end := b.PublishMany(ctx)
	defer end()
	return send.AndWait(target, m)
}

// PublishMany implements [broker.Serial]. All messages use one connection, which keeps their order. Once that is lost, every
// further message fails.
func (b *Broker) PublishMany(ctx context.Context) (send broker.Send, end func()) {
	r := &router{broker: b} // caches its lookups of targets for this series of messages
	return func(target broker.Target, m *broker.Message) (_ func() error, err error) {
		if r.conn == nil { // connect with the first message, because PublishMany cannot return an error
			if r.conn, err = b.connection(ctx); err != nil {
				return nil, err
			}
		}
		return r.publishMessage(ctx, target, m)
	}, func() {}
}

// publishMessage routes and sends m. outcome waits until it is stored.
func (r *router) publishMessage(ctx context.Context, target broker.Target, m *broker.Message) (outcome func() error, err error) {
	out, err := encodeForTarget(target, m)
	if err != nil {
		return nil, err
	}
	if target.Queue != "" { // the headers are from the pool, and are sent or copied by the time that this returns
		defer recycleHeaders(out.Header)
	}
	queue, isQueue := parseQueueRef(target.Queue)
	toSource := isQueue && queue.kind == kindSource
	// After its first message, the router relies on a cached lookup of the consumer, which may be gone by now. The work
	// stream would still confirm the message, so the consumer is looked up again while the PubAck is awaited. That
	// leaves out a message that an operator has imported, edited or replayed, which is routed as in a replay.
	needsCheck := r.used && toSource && !subscribers.IsOperatorCopy(m)
	r.used = true
	if needsCheck && !r.conn.alive() { // fail now: after a send, nobody could say whether it arrived
		return nil, fmt.Errorf("jetstream: the connection was lost: %w", broker.ErrUnreachable)
	}
	// This sets the subject of out. If another client reads the queue, target becomes a stream and a subject.
	target, stream, err := r.addressPublished(ctx, out, target, m)
	if err != nil {
		return nil, err
	}
	if ref, ok := parseQueueRef(target.Queue); ok { // still a queue, so it goes into one of Holdfast's streams
		// Sessions trust the failure headers (a capture: attempts, errors, origin) there, but those on m may be forged.
		// For feedSource, trustedCapture returns only the part that people read, without the counts, and with this
		// origin. With "" for the queue, the headers may name any.
		origin := broker.Origin{Exchange: ref.stream, Key: target.Key, Queue: ref.String()}
		kept, _ := trustedCapture(out.Header, "", feedSource, origin)
		if ref.kind == kindParked {
			// An operator puts a failed message back. Spent also keeps why it was parked, and its counts of attempts and
			// holds. Forging those gains nothing: they only bring a message closer to being parked.
			untrusted, _ := readCapture(out.Header, "")
			kept = untrusted.Spent(origin)
		}
		maps.DeleteFunc(out.Header, func(name string, _ []string) bool { return broker.CaptureField(name) })
		writeCapture(out.Header, kept)
	}
	outcome = r.publish(ctx, out, target.Queue, stream)
	if needsCheck {
		outcome = r.withConsumerCheck(ctx, queue.source, target, outcome)
	}
	return outcome, nil
}

// resolveTarget checks that a target is there and routes m to it.
func (b *Broker) resolveTarget(ctx context.Context, c *conn, m outgoing, target broker.Target) (stream string, err error) {
	if stream, err = b.route(m, target); err != nil {
		return "", err
	}
	if ref, ok := parseQueueRef(target.Queue); ok {
		return stream, ref.prepareTarget(ctx, b, c) // creates Holdfast's streams if they are missing
	}
	return stream, c.checkSubjectRetained(ctx, stream, target.Key)
}

// route sets the subject of m for target, and returns the stream that must take it. A target is one queue, or a stream
// (Exchange) and a subject (Key). It also sets the header that keeps m out of any other stream.
func (b *Broker) route(m outgoing, target broker.Target) (stream string, err error) {
	ref, ok := parseQueueRef(target.Queue)
	switch {
	case target.Queue == "" && (target.Key == "" || target.Exchange == ""):
		return "", fmt.Errorf("%w: jetstream: a target is a queue, or a stream (Exchange) and a subject (Key)", broker.ErrConfig)
	case target.Queue == "":
		m.Subject = target.Key
		stream = target.Exchange
	case !ok:
		return "", fmt.Errorf("jetstream: there is no queue %.100q: %w", target.Queue, broker.ErrUnrouted)
	default:
		m.Subject, stream = ref.subject(b.names)
		setOriginHeaders(m.Header, ref.stream, target.Key) // the handler sees these in place of Holdfast's own
	}
	m.Header[headerExpectStream] = []string{stream}
	return stream, nil
}

func (c *conn) publish(ctx context.Context, list []outgoing, stream string) error {
	return c.publishAsync(ctx, list, stream)()
}

// publishAsync starts to send the messages of list, in order. They are one message, or the parts of a large one.
// outcome waits until stream has all of them.
func (c *conn) publishAsync(ctx context.Context, list []outgoing, stream string) (outcome func() error) {
	result := make(chan error, 1)
	// If the work stream has a size limit, these messages may only fill it to movedCopyPercent. The rest is left for
	// other writers, and for the copies that are needed to empty it.
	c.sendIfRoom(list, stream, movedCopyPercent, func(err error) { result <- err })
	return func() error {
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return fmt.Errorf("jetstream: the copy has no PubAck yet: %w: %w", broker.ErrUnknown, ctx.Err())
		}
	}
}

// encodeHeaders converts a message's headers and properties to NATS headers. The id is left to the caller.
func encodeHeaders(m *broker.Message) nats.Header {
	h := make(nats.Header, len(m.Headers))
	for name, v := range m.Headers {
		switch v := v.(type) {
		case []string:
			h[name] = v
		case []any:
			for _, one := range v {
				h.Add(name, headerValue(name, one))
			}
		default:
			h[name] = []string{headerValue(name, v)}
		}
	}
	setProperty := func(name, value string) {
		if value != "" {
			h[name] = []string{value}
		}
	}
	setProperty(headerCorrelationID, m.CorrelationID)
	setProperty(headerReplyTo, m.ReplyTo)
	setProperty(headerContentType, m.ContentType)
	setProperty(headerContentEncoding, m.ContentEncoding)
	setProperty(headerType, m.Type)
	setProperty(headerAppID, m.AppID)
	if !m.Timestamp.IsZero() {
		h[headerTimestamp] = []string{m.Timestamp.UTC().Format(time.RFC3339Nano)}
	}
	return h
}

func headerValue(name string, v any) string {
	if s, ok := v.(string); ok {
		return headerText(name, s)
	}
	return formatValue(v)
}

// headerText escapes the value of one of Holdfast's failure headers, which may have what a NATS header cannot carry,
// such as the line breaks of an error. Other values stay as they are, because no reader would unescape them.
func headerText(name, v string) string {
	if broker.CaptureField(name) {
		return escape(v)
	}
	return v
}

// encodeForTarget builds the NATS message for a target, which is a queue, or a stream (Exchange) and a subject (Key).
func encodeForTarget(target broker.Target, m *broker.Message) (outgoing, error) {
	if target.Queue == "" && target.Key != "" { // route refuses a target with neither
		out, err := encodeForSubject(target.Exchange, target.Key, m)
		if err != nil { // Publish reports a message that the server would not take as refused
			return nil, fmt.Errorf("%w: %w", broker.ErrRefused, err)
		}
		return out, nil
	}
	out := encodeMessage(m)
	out.Header = copyHeaders(out.Header, allHeaders) // drops the message's own Nats-* headers, as for every other copy
	return out, nil
}

// encodeForSubject builds the NATS message that publishes m to a stream, or refuses one that NATS cannot carry.
func encodeForSubject(stream, subject string, m *broker.Message) (outgoing, error) {
	if subject == "" || strings.ContainsAny(subject, " \t\r\n\f*>") {
		return nil, fmt.Errorf("%w: jetstream: %.100q is not a valid subject to publish to", broker.ErrConfig, subject)
	}
	out := encodeMessage(m)
	out.Subject = subject
	out.Header[headerExpectStream] = []string{stream}
	if id := deduplicationID(subject, m); id != "" {
		out.Header[headerNatsID] = []string{id}
	}
	if size := headersSize(out.Header); size > maxHeaders {
		return nil, fmt.Errorf("%w: jetstream: the headers have %d bytes and JetStream takes %d", broker.ErrConfig, size, maxHeaders)
	}
	return out, nil
}

// encodeMessage builds a NATS message that has no route yet.
func encodeMessage(m *broker.Message) outgoing {
	h := encodeHeaders(orderingkey.InHeader(m))
	if m.ID != "" {
		h[headerMessageID] = []string{m.ID}
	}
	// An ordering key that the client would trim, or whose line breaks it would replace, goes into a header of Holdfast.
	if key := h[broker.HeaderOrderingKey]; len(key) == 1 && (!writable(broker.HeaderOrderingKey, key) || strings.ContainsAny(key[0], "\r\n")) {
		h[headerPacked] = append(h[headerPacked], pack(broker.HeaderOrderingKey, key)...)
		delete(h, broker.HeaderOrderingKey)
	}
	return &nats.Msg{Header: h, Data: m.Body}
}

// deduplicationID names one publication of m, or is empty if the stream must never drop it. A stream confirms and drops
// a message with an id that it has seen lately, under any subject. So only a repeat of the same publication may share
// it.
//
// A handler that forwards a message, and an operator who replays one, keep its id. So their publications also include a
// hash of the content.
func deduplicationID(subject string, m *broker.Message) string {
	forwarded := m.Origin.Queue != ""
	mayLoop := forwarded && m.Origin.Key == subject // it may go round several times, unchanged
	if m.ID == "" || mayLoop {
		return ""
	}
	id := m.ID + "@" + subject                                    // no subject has a space, so a space can separate what follows
	if n := m.Headers[broker.HeaderOutboxRepublished]; n != nil { // an operator has asked the outbox to send it again
		id += fmt.Sprint(" ", n)
	}
	if m.DeduplicationID != "" {
		id += " " + m.DeduplicationID
	}
	if forwarded || m.Headers[broker.HeaderReplayID] != nil {
		id += " " + contentHash(m)
	}
	return id
}

// contentHash tells apart the messages that handlers and operators make from one message, which all have its id.
func contentHash(m *broker.Message) string {
	sum := sha256.New()
	sum.Write(fmt.Appendf(nil, "%q %q %q", m.Origin, m.OrderingKey, encodeHeaders(m))) // fmt sorts a map
	sum.Write(m.Body)
	return fmt.Sprintf("%.12x", sum.Sum(nil))
}

// errOtherStream means that a subject has moved since its stream was looked up.
var errOtherStream = errors.New("another stream has stored it")

// streamSubjects has the subjects of each stream, as of its last lookup.
type streamSubjects struct{ byStream sync.Map }

func (s *streamSubjects) remember(stream string, subjects []string) {
	s.byStream.Store(stream, subjects)
}

func (s *streamSubjects) forget(stream string) { s.byStream.Delete(stream) }

// omitStreamCheck takes Nats-Expected-Stream off a message for a user's stream, if that stream has its subject. The server
// stores the header, and refuses the messages of a service that passes its headers on to another stream.
func (s *streamSubjects) omitStreamCheck(m outgoing, stream string) {
	if subjects, known := s.byStream.Load(stream); known && matchesAny(subjects.([]string), m.Subject) {
		delete(m.Header, headerExpectStream)
	}
}
