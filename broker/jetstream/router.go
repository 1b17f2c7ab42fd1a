package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/driver/subscribers"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// This file decides where a message for one queue goes, such as the copy of a replay, and sends it there. If Holdfast
// reads that queue, the copy goes into Holdfast's work stream, where it reaches that queue alone. Another client does
// not read the work stream, so its copy is redirected to a subject of the queue's own stream. A [broker.Target] names
// either a queue (Queue), or a stream (Exchange) and a subject (Key).

// router chooses the subject and the stream for the messages of one replay or one series of publications, and caches
// its lookups.
type router struct {
	broker  *Broker
	conn    *conn
	readers sift.TargetCache[targetReader]
	targets sift.TargetCache[string] // the targets that are known to exist, and their streams
	streams map[string]*targetStream // the settings of users' streams, by name; checkNoTransform loads them
	warned  bool                     // it has warned of a queue that nobody has read

	// A consumer may be deleted, or created again, after its lookup was cached. These let withConsumerCheck notice
	// that.
	used     bool           // it has published before, so its lookups may be cached
	routedBy time.Time      // the creation time of the consumer for which the latest publication was routed
	check    *consumerCheck // the latest lookup, which several publications may share
}

// targetReader describes who reads a target queue.
type targetReader struct {
	client   clientKind
	created  time.Time     // of the consumer
	filters  []string      // the subjects that the consumer reads
	subjects []string      // the subjects that its stream takes; not set if Holdfast is the client
	unread   string        // if set, copies are refused with this text: see describeRoute
	account  *accountIndex // remembers the stream's consumers
}

// unreachableError says why no copy would reach the service of a queue.
type unreachableError struct{ why string }

func (e *unreachableError) Error() string { return "jetstream: " + e.why }

func (e *unreachableError) Unwrap() error { return broker.ErrUnrouted }

// address sets the subject and the routing headers of m, which is the copy of original. It returns the target after any
// redirection, and the stream that must take m.
func (r *router) address(ctx context.Context, m outgoing, target broker.Target, original *broker.Stored) (to broker.Target, stream string, err error) {
	to, err = r.redirectCopy(ctx, target, original)
	if err != nil {
		return to, "", err
	}
	if err := r.checkTarget(ctx, m, to); err != nil {
		return to, "", err
	}
	stream, err = r.broker.route(m, to)
	switch {
	case err != nil:
	case to.Queue == "": // it goes to a user's stream, which must not store it under another subject
		err = r.checkNoTransform(ctx, stream, m.Subject)
	case to.Key == "": // it goes to a queue, whose handler is to see the original stream and subject
		setOriginHeaders(m.Header, original.Message.Origin.Exchange, original.Message.Origin.Key)
	}
	return to, stream, err
}

// checkTarget checks that the target exists and would keep m.
func (r *router) checkTarget(ctx context.Context, m outgoing, to broker.Target) error {
	// A stream with interest retention drops what no consumer wants, so each subject needs a lookup there. Skip that
	// for any other stream, once it is known: each copy may have its own subject.
	if to.Queue == "" && r.streams[to.Exchange].keepsAnySubject() {
		return nil
	}
	_, err := r.targets.Get(to, func() (string, error) { return r.broker.resolveTarget(ctx, r.conn, m, to) })
	return err
}

// addressPublished is address for a message of Publish, whose encoded form is out. One that an operator has imported,
// edited or replayed is routed like a replay's copy. Any other must reach its queue alone, and no other consumer.
func (r *router) addressPublished(ctx context.Context, out outgoing, target broker.Target, m *broker.Message) (broker.Target, string, error) {
	if target.Queue != "" && subscribers.IsOperatorCopy(m) {
		original := *m
		original.Origin = broker.Origin{Exchange: streamOf(target.Queue), Key: target.Key}
		return r.address(ctx, out, target, &broker.Stored{Message: &original})
	}
	if target.Queue == "" {
		stream, err := r.addressSubject(ctx, out, target, m)
		return target, stream, err
	}
	target, err := r.redirectPublication(ctx, target)
	if err == nil && target.Queue != "" { // if it is a subject now, the redirection has checked that
		err = r.checkTarget(ctx, out, target)
	}
	if err != nil {
		return target, "", err
	}
	stream, err := r.broker.route(out, target)
	return target, stream, err
}

// addressSubject is addressPublished for a stream and a subject. Nothing checks afterwards that the stream has kept the
// message, so an operator's copy gets a lookup of its own.
func (r *router) addressSubject(ctx context.Context, out outgoing, target broker.Target, m *broker.Message) (stream string, err error) {
	if subscribers.IsOperatorCopy(m) {
		return r.broker.resolveTarget(ctx, r.conn, out, target)
	}
	if stream, err = r.broker.route(out, target); err != nil {
		return "", err
	}
	err = r.conn.subjectCheck.Check(ctx, stream+" "+target.Key, func(ctx context.Context) error {
		return r.conn.checkSubjectRetained(ctx, stream, target.Key)
	})
	if err == nil && !r.conn.alive() { // fail now: after a send, nobody could say whether it arrived
		err = fmt.Errorf("jetstream: the connection was lost: %w", broker.ErrUnreachable)
	}
	return stream, err
}

// redirectCopy is redirect, but refuses a subject that may not be the original's. The server reports subjects in JSON,
// which replaces the bytes that are not UTF-8.
func (r *router) redirectCopy(ctx context.Context, target broker.Target, original *broker.Stored) (broker.Target, error) {
	to, err := r.redirect(ctx, target, original)
	if err == nil && to.Queue == "" && strings.ContainsRune(to.Key, utf8.RuneError) {
		return to, &unreachableError{"the server shows its subject with a replacement for bytes that are not UTF-8, so a copy would have another subject"}
	}
	return to, err
}

// redirect returns the target by which a copy of original reaches target. If that queue's client does not read the
// work stream, that is a subject of the queue's stream. It creates nothing on the server.
func (r *router) redirect(ctx context.Context, target broker.Target, original *broker.Stored) (broker.Target, error) {
	if !mayHaveOtherClient(target.Queue) {
		return target, nil
	}
	reader, err := r.readerOf(ctx, target)
	switch {
	case err != nil:
		return target, err
	case reader.unread != "":
		return target, fmt.Errorf("jetstream: %s: %w", reader.unread, broker.ErrUnrouted)
	case reader.client == clientHoldfast:
		return target, nil
	case reader.client == clientExpected && !isDeadLetterQueue(original.Queue):
		// Nobody has read the queue yet, and it is meant for Holdfast. A dead letter would show that its service uses
		// another client after all.
		return target, nil
	}
	to, err := reader.subjectFor(target.Queue, cmp.Or(target.Key, original.Message.Origin.Key), encodeHeaders(original.Message))
	// The preview of a replay names the other consumers of a subject only if another client is known to read the queue.
	// If nobody has read it yet, the operator was not warned, so use the subject only if it reaches nobody else.
	if reader.client == clientNone && !isDeadLetterQueue(original.Queue) {
		// Otherwise, and also if subjectFor has failed and to.Key is empty, redirectAlone keeps the queue as the target.
		return r.redirectAlone(ctx, target, reader, to.Key)
	}
	return to, err
}

// mayHaveOtherClient reports whether queue is an application's consumer, or has another client's dead letters. It is
// false for Holdfast's own queues, such as a parked queue.
func mayHaveOtherClient(queue string) bool {
	if ref, ok := parseQueueRef(queue); ok {
		return ref.kind == kindSource
	}
	return isDeadLetterQueue(queue)
}

func (r *router) readerOf(ctx context.Context, target broker.Target) (targetReader, error) {
	reader, err := r.readers.Get(target, func() (targetReader, error) { return r.describeReader(ctx, target.Queue) })
	if errors.Is(err, broker.ErrMissing) {
		err = fmt.Errorf("jetstream: there is no consumer or stream %s: %w", target.Queue, broker.ErrUnrouted)
	}
	return reader, err
}

// describeReader looks up who reads queue, and by which subjects. A dead-letter queue has no consumer to look up, and
// counts as another client's that takes every subject of its stream.
func (r *router) describeReader(ctx context.Context, queue string) (targetReader, error) {
	reader := targetReader{client: clientOther, filters: []string{">"}, account: r.broker.newAccountIndex(r.conn)}
	if s, err := parseSource(queue); err == nil {
		info, err := r.conn.consumerInfo(ctx, s)
		if err != nil {
			return reader, err
		}
		reader.created = info.Created
		reader.filters = filtersOf(info.Config)
		reader.client, _, err = r.broker.currentClient(ctx, r.conn, info)
		if err != nil || reader.client == clientHoldfast {
			return reader, err
		}
		reader.unread = r.broker.describeRoute(ctx, r.conn, info, reader.client).Unread
	}
	cfg, err := r.conn.streamConfig(ctx, streamOf(queue))
	if r.broker.names.isUserStream(cfg) { // without subjects, no copy goes to a bucket or to one of Holdfast's streams
		reader.subjects = cfg.Subjects
	}
	neverRead := reader.client == clientNone || reader.client == clientExpected
	// Most copies for such a queue go to the work stream, so they need no permission to look up the queue's own.
	if neverRead && errors.Is(err, broker.ErrPermission) {
		return reader, nil
	}
	return reader, err
}

// describeRoute says how copies reach a consumer, in these fields of a [broker.Depth]:
//   - Detour: through the work stream.
//   - Fanout: a warning that they go by a subject which other consumers read too.
//   - Unread: why they are refused. Where Holdfast has run before, an operator expects a replay to reach that consumer
//     alone. If another client has taken over, neither route may do that any more.
func (b *Broker) describeRoute(ctx context.Context, c *conn, info *jetstream.ConsumerInfo, client clientKind) broker.Depth {
	if client != clientOther && client != clientReplaced {
		return broker.Depth{Detour: true}
	}
	fanout := b.newAccountIndex(c).otherReaders(ctx, sourceOf(info), filtersOf(info.Config))
	if client == clientReplaced && fanout != "" {
		return broker.Depth{Detour: true, Unread: b.names.unreadCopies(sourceOf(info))}
	}
	return broker.Depth{Fanout: fanout}
}

// subjectFor returns the stream and subject by which a message with the subject key and the headers h reaches queue.
//
// queue may be a dead-letter queue, into which a message is put back. But only the server can mark a message as
// exhausted, or publish an advisory. Such a message goes instead to the parked queue of the consumer in which it
// failed, where Holdfast keeps it for a person.
func (reader targetReader) subjectFor(queue, key string, h nats.Header) (broker.Target, error) {
	_, exhausted := parseExhausted(queue)
	storedAs := firstValue(h, dlqformat.JetStreamStoredAs) // the subject that it had as a dead letter
	wasAdvisory := isSystemSubject(storedAs) && reader.keepsAdvisory(queue, storedAs)
	onlyServerCanRestore := exhausted || wasAdvisory
	if failedIn := firstValue(h, dlqformat.JetStreamQueue); failedIn != "" && onlyServerCanRestore {
		return broker.Target{Queue: failedIn + parkedSuffix, Key: key}, nil
	}
	for _, subject := range reader.candidates(queue, key, h) {
		if !exhausted && reader.gets(subject) {
			return broker.Target{Exchange: streamOf(queue), Key: subject}, nil
		}
	}
	return broker.Target{}, wrongSubjectError(queue, key)
}

// gets reports whether a message that is published under subject reaches the consumer.
func (reader targetReader) gets(subject string) bool {
	return isPlainSubject(subject) && matchesAny(reader.subjects, subject) && matchesAny(reader.filters, subject)
}

func wrongSubjectError(queue, key string) error {
	return &unreachableError{fmt.Sprintf("%s is not read by Holdfast, and a message under the subject %.100q would not reach it. "+
		"Choose a queue or stream that takes this subject, or start a consumer or sidecar of Holdfast", queue, key)}
}

// keepsAdvisory reports whether queue is a dead-letter queue whose stream takes subject, which is an advisory's.
func (reader targetReader) keepsAdvisory(queue, subject string) bool {
	return isDeadLetterQueue(queue) && matchesAny(reader.subjects, subject)
}

// candidates lists the subjects that a copy could have, best first.
func (reader targetReader) candidates(queue, key string, h nats.Header) []string {
	storedAs := firstValue(h, dlqformat.JetStreamStoredAs)                          // the subject that it had as a dead letter
	isLive := func(subject string) bool { return deadSubjectFilter(subject) == "" } // it has no word such as dlq
	if strings.HasSuffix(queue, deadSubjectsSuffix) {                               // STREAM.dlq: the copy must not get among the live messages
		return slices.DeleteFunc([]string{storedAs, key}, isLive)
	}
	recorded := dlqformat.ReadNATSCopy(h).Subject // the original subject, if a service has noted it on its own copy
	list := []string{key, recorded}
	if !isLive(key) { // dlq.orders.new stands for orders.new
		withoutDeadWords := strings.Join(slices.DeleteFunc(strings.Split(key, "."), isDeadLetterToken), ".")
		list = []string{recorded, withoutDeadWords}
	}
	if validName(queue) { // a plain name is a whole stream, which may take dead letters under their own subjects
		list = append(list, storedAs, key)
	}
	// Last come the consumer's only filter, and the stream's only subject. The caller passes over one with wildcards.
	for _, only := range [][]string{reader.filters, reader.subjects} {
		if len(only) == 1 {
			list = append(list, only[0])
		}
	}
	return list
}

// A producer's message for one queue (STREAM/CONSUMER) must reach that queue's client, and no other consumer. If the
// client is Holdfast, the message goes into Holdfast's work stream, which has a subject for each queue. Another client
// does not read that stream, so it needs a subject of its own stream that no other consumer reads.

// redirectPublication replaces a queue that does not read the work stream with a subject that leads only to it. It
// records the consumer's creation time in r.routedBy, so that a later check notices a recreated consumer.
func (r *router) redirectPublication(ctx context.Context, target broker.Target) (broker.Target, error) {
	ref, ok := parseQueueRef(target.Queue)
	if !ok || ref.kind != kindSource {
		return target, nil
	}
	reader, err := r.readerOf(ctx, target)
	r.routedBy = reader.created
	if err != nil || reader.client == clientHoldfast || reader.client == clientExpected {
		return target, err
	}
	to, err := r.redirectAlone(ctx, target, reader, cmp.Or(target.Key, reader.defaultSubject(ref.consumer)))
	if to.Queue != "" && !r.warned { // it goes to the work stream after all
		r.warned = true
		slog.WarnContext(ctx, "holdfast: nobody has read this queue yet, and no subject reaches it alone, so only a consumer of Holdfast will get its messages", "queue", target.Queue)
	}
	return to, err
}

// redirectAlone returns the stream and subject as the new target, if only target's queue reads that subject. Otherwise
// it refuses, unless nobody has read the queue yet. Such a queue may be waiting for Holdfast's first start, so it stays
// the target, and the work stream keeps its messages until then.
func (r *router) redirectAlone(ctx context.Context, target broker.Target, reader targetReader, subject string) (broker.Target, error) {
	to := broker.Target{Exchange: streamOf(target.Queue), Key: subject}
	err := reader.checkOnlyConsumer(ctx, target.Queue, subject)
	if err == nil {
		err = r.checkNoTransform(ctx, to.Exchange, subject)
	}
	if reader.client == clientNone && isAny(err, broker.ErrUnrouted, broker.ErrPermission) {
		return target, nil
	}
	return to, err
}

// defaultSubject returns a subject that reaches the consumer, for a message without a key, or "". It fills wildcards
// with the consumer's name.
func (t targetReader) defaultSubject(consumer string) string {
	wildcards := strings.NewReplacer("*", consumer, ">", consumer)
	for _, pattern := range slices.Concat(t.filters, t.subjects) {
		if subject := wildcards.Replace(pattern); t.gets(subject) {
			return subject
		}
	}
	return ""
}

// checkOnlyConsumer refuses a message for queue that it would not get, or that other consumers would get too.
func (t targetReader) checkOnlyConsumer(ctx context.Context, queue, subject string) error {
	if !t.gets(subject) {
		return wrongSubjectError(queue, subject)
	}
	s, err := parseSource(queue)
	if err != nil {
		return err
	}
	others, err := t.account.otherConsumers(ctx, s, []string{subject})
	if err != nil || others == "" {
		return err
	}
	return &unreachableError{fmt.Sprintf("%s is not read by Holdfast, and the subject %.100q also reaches %s. "+
		"Send the message to stream %s, or start a consumer or sidecar of Holdfast first", queue, subject, others, s.stream)}
}

// This section sends a copy on the route that was chosen, and caches the configuration of the users' streams.

// configInterval is how long the router caches the configuration of a stream.
const configInterval = time.Second

// targetStream is what a router knows about a stream that gets its copies.
type targetStream struct {
	config    jetstream.StreamConfig
	checkedAt time.Time
}

// publish sends m after the earlier copies, and returns a function that waits for its PubAck. A large message for a
// queue may be split into parts, because Holdfast's own sessions read it, and can join them.
func (r *router) publish(ctx context.Context, m outgoing, queue, stream string) (outcome func() error) {
	list := []outgoing{m}
	if at, ok := parseQueueRef(queue); ok {
		list = r.broker.names.splitIntoParts(m, at.source, stream, r.conn.nc.MaxPayload())
	} else {
		r.conn.subjects.omitStreamCheck(m, stream)
	}
	outcome = sync.OnceValue(r.conn.publishAsync(ctx, list, stream))
	// In three cases, wait now. The next copy would overtake one that is sent in parts. Many large copies would
	// overfill the stream's input buffer. And a work stream with a size limit takes one copy at a time, so the next
	// would use up its timeout while it waits.
	if len(list) > 1 || len(m.Data) > largeCopy || r.conn.limit.covers(stream) {
		_ = outcome() // it is memoized, so the caller gets the same result
	}
	return outcome
}

// checkNoTransform refuses a copy if the stream would confirm it, but store it under another subject. It also loads the
// stream's configuration into r.streams.
func (r *router) checkNoTransform(ctx context.Context, name, subject string) error {
	if !r.streams[name].current() {
		stream, err := r.conn.stream(ctx, name)
		if err != nil {
			return err
		}
		if r.streams == nil {
			r.streams = map[string]*targetStream{}
		}
		r.streams[name] = &targetStream{config: stream.CachedInfo().Config, checkedAt: time.Now()}
	}
	if t := r.streams[name].config.SubjectTransform; t != nil && matches(cmp.Or(t.Source, ">"), subject) {
		return &unreachableError{fmt.Sprintf("stream %s would transform the subject %s again: replay the message to its queue, with a consumer of Holdfast", name, subject)}
	}
	return nil
}

func (t *targetStream) current() bool { return t != nil && time.Since(t.checkedAt) < configInterval }

// keepsAnySubject reports whether the stream is known to keep a message that no consumer wants.
func (t *targetStream) keepsAnySubject() bool {
	return t.current() && t.config.Retention != jetstream.InterestPolicy
}

// A series of publications looks up its target consumer once. If that consumer is then deleted or changed, the stream
// still confirms each message, and one with interest retention drops it. So later publications check the consumer again
// after they were sent.

// consumerCheck is one lookup of a consumer, shared by all publications that were sent before it begins.
type consumerCheck struct {
	source source
	begun  atomic.Bool
	result func() (*jetstream.ConsumerInfo, error)
}

// withConsumerCheck wraps stored, which waits for a PubAck, so that it also checks that consumer s still gets the
// message. The lookup travels while the PubAck does, so it adds no round trip.
func (r *router) withConsumerCheck(ctx context.Context, s source, to broker.Target, stored func() error) (outcome func() error) {
	if r.check == nil || r.check.source != s || r.check.begun.Load() {
		check := &consumerCheck{source: s}
		check.result = sync.OnceValues(func() (*jetstream.ConsumerInfo, error) {
			check.begun.Store(true)
			return r.conn.consumerInfo(ctx, s)
		})
		r.check = check
	}
	check, created := r.check, r.routedBy
	return func() error {
		info, err := check.result()
		if failure := stored(); failure != nil {
			return failure
		}
		return checkStillRead(s, to, created, info, err)
	}
}

// checkStillRead returns an error if consumer s may not get a message that was stored for the target to. created
// identifies the consumer by which the message was routed. info and err are the result of the new lookup.
func checkStillRead(s source, to broker.Target, created time.Time, info *jetstream.ConsumerInfo, err error) error {
	switch {
	case errors.Is(err, broker.ErrMissing):
		return fmt.Errorf("jetstream: consumer %v was deleted: %w: %w", s, broker.ErrUnrouted, broker.ErrUnknown)
	case to.Queue != "": // it went to Holdfast's work stream, which keeps it in any case
		return nil
	case err != nil: // it is stored, and the last answer was that s reads it, so an error would only repeat it
		return nil
	case !info.Created.Equal(created), !consumerMatches(info.Config, to.Key):
		return fmt.Errorf("jetstream: consumer %v has changed, and may not get the message: %w", s, broker.ErrUnknown)
	}
	return nil
}
