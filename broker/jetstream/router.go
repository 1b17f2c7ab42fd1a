package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// router addresses copies and publications. Holdfast's sessions get them through the work stream, and other clients by
// their subject.
type router struct {
	broker  *Broker
	conn    *conn
	readers sift.TargetCache[targetReader]
	targets sift.TargetCache[string]
	streams map[string]*targetStream
	warned  bool // of a queue that nobody has read

	// These are for withConsumerCheck.
	used     bool      // a publication may be routed by an earlier one's lookup
	routedBy time.Time // when the consumer of the latest publication was created
	check    *consumerCheck
}

// targetReader describes who reads a target queue.
type targetReader struct {
	client   clientKind
	created  time.Time
	filters  []string // that it reads
	subjects []string // that its stream takes; only set for another client
	unread   string
	account  *accountIndex // remembers the stream's consumers
}

// unreachableError says why no copy would reach the service of a queue.
type unreachableError struct{ why string }

func (e *unreachableError) Error() string { return "jetstream: " + e.why }
func (e *unreachableError) Unwrap() error { return broker.ErrUnrouted }

// address routes m, the copy of have, and returns the target that it really has.
func (r *router) address(ctx context.Context, m outgoing, target broker.Target, have *broker.Stored) (to broker.Target, stream string, err error) {
	to, err = r.redirectCopy(ctx, target, have)
	if err != nil {
		return to, "", err
	}
	if err := r.checkTarget(ctx, m, to); err != nil {
		return to, "", err
	}
	stream, err = r.broker.route(m, to)
	switch {
	case err != nil:
	case to.Queue == "":
		err = r.checkOrigin(ctx, stream, m.Subject)
	case to.Key == "":
		setOriginHeaders(m.Header, have.Message.Origin.Exchange, have.Message.Origin.Key)
	}
	return to, stream, err
}

func (r *router) checkTarget(ctx context.Context, m outgoing, to broker.Target) error {
	if to.Queue == "" && r.streams[to.Exchange].keepsAnySubject() { // each copy may have a subject of its own
		return nil
	}
	_, err := r.targets.Get(to, func() (string, error) { return r.broker.resolveTarget(ctx, r.conn, m, to) })
	return err
}

// addressPublished routes a message of Publish. An import or an edit goes as a replay does.
func (r *router) addressPublished(ctx context.Context, out outgoing, target broker.Target, m *broker.Message) (broker.Target, string, error) {
	if target.Queue != "" && isFromOperator(m) {
		have := *m
		have.Origin = broker.Origin{Exchange: streamOf(target.Queue), Key: target.Key}
		return r.address(ctx, out, target, &broker.Stored{Message: &have})
	}
	if target.Queue == "" { // nothing checks afterwards that the stream has kept it
		stream, err := r.broker.resolveTarget(ctx, r.conn, out, target)
		return target, stream, err
	}
	target, err := r.redirectPublication(ctx, target)
	if err == nil && target.Queue != "" {
		err = r.checkTarget(ctx, out, target)
	}
	if err != nil {
		return target, "", err
	}
	stream, err := r.broker.route(out, target)
	return target, stream, err
}

func isFromOperator(m *broker.Message) bool {
	marked := func(name string) bool { return m.Headers[name] != nil }
	return slices.ContainsFunc([]string{broker.HeaderImported, broker.HeaderEdited, broker.HeaderReplayID}, marked)
}

// redirectCopy is redirect, but refuses a subject that may not be the original's. The server reports subjects in JSON,
// which replaces the bytes that are not UTF-8.
func (r *router) redirectCopy(ctx context.Context, t broker.Target, have *broker.Stored) (broker.Target, error) {
	to, err := r.redirect(ctx, t, have)
	if err == nil && to.Queue == "" && strings.ContainsRune(to.Key, utf8.RuneError) {
		return to, &unreachableError{"the server shows its subject with a replacement for bytes that are not UTF-8, so a copy would have another subject"}
	}
	return to, err
}

// redirect replaces a queue that does not read the work stream with a subject that leads to it. It changes nothing.
func (r *router) redirect(ctx context.Context, t broker.Target, have *broker.Stored) (broker.Target, error) {
	if p, ok := parseQueueRef(t.Queue); ok && p.kind != kindSource || !ok && !isDeadLetterQueue(t.Queue) {
		return t, nil
	}
	reader, err := r.readerOf(ctx, t)
	switch {
	case err != nil:
		return t, err
	case reader.unread != "":
		return t, fmt.Errorf("jetstream: %s: %w", reader.unread, broker.ErrUnrouted)
	case reader.client == clientHoldfast, reader.client == clientExpected && !isDeadLetterQueue(have.Queue):
		return t, nil
	}
	to, err := reader.subjectFor(t.Queue, cmp.Or(t.Key, have.Message.Origin.Key), encodeHeaders(have.Message))
	if reader.client == clientNone && !isDeadLetterQueue(have.Queue) { // no preview has named the other consumers
		return r.redirectAlone(ctx, t, reader, to.Key)
	}
	return to, err
}

func (r *router) readerOf(ctx context.Context, t broker.Target) (targetReader, error) {
	reader, err := r.readers.Get(t, func() (targetReader, error) { return r.describeReader(ctx, t.Queue) })
	if errors.Is(err, broker.ErrMissing) {
		err = fmt.Errorf("jetstream: there is no consumer or stream %s: %w", t.Queue, broker.ErrUnrouted)
	}
	return reader, err
}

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
	if r.broker.names.isUserStream(cfg) {
		reader.subjects = cfg.Subjects
	}
	if (reader.client == clientNone || reader.client == clientExpected) && errors.Is(err, broker.ErrPermission) { // most of its copies need no subject
		return reader, nil
	}
	return reader, err
}

// describeRoute returns the fields of a depth that say how copies reach a consumer. Where Holdfast has run, a replay is
// expected to reach that consumer alone.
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

// subjectFor returns the target by which a message with that key and those headers reaches queue.
func (t targetReader) subjectFor(queue, key string, h nats.Header) (broker.Target, error) {
	_, exhausted := parseExhausted(queue)
	storedAs := firstValue(h, dlqformat.JetStreamStoredAs)
	if failedIn := firstValue(h, dlqformat.JetStreamQueue); failedIn != "" && (exhausted || isSystemSubject(storedAs) && t.keepsAdvisory(queue, storedAs)) {
		return broker.Target{Queue: failedIn + parkedSuffix, Key: key}, nil // only the server can put it back where it was
	}
	for _, subject := range t.candidates(queue, key, h) {
		if !exhausted && t.gets(subject) {
			return broker.Target{Exchange: streamOf(queue), Key: subject}, nil
		}
	}
	return broker.Target{}, wrongSubjectError(queue, key)
}

func (t targetReader) gets(subject string) bool {
	return isPlainSubject(subject) && matchesAny(t.subjects, subject) && matchesAny(t.filters, subject)
}

func wrongSubjectError(queue, key string) error {
	return &unreachableError{fmt.Sprintf("%s is not read by Holdfast, and a message under the subject %.100q would not reach it. "+
		"Choose a queue or stream that takes this subject, or start a consumer or sidecar of Holdfast", queue, key)}
}

func (t targetReader) keepsAdvisory(queue, subject string) bool {
	return isDeadLetterQueue(queue) && matchesAny(t.subjects, subject)
}

// candidates lists the subjects that a copy could have, best first.
func (t targetReader) candidates(queue, key string, h nats.Header) []string {
	storedAs := firstValue(h, dlqformat.JetStreamStoredAs)
	if strings.HasSuffix(queue, deadSubjectsSuffix) { // any other subject of this stream is live
		return slices.DeleteFunc([]string{storedAs, key}, func(s string) bool { return deadSubjectFilter(s) == "" })
	}
	list := []string{key, dlqformat.ReadNATSCopy(h).Subject}
	if deadSubjectFilter(key) != "" { // dlq.orders.new stands for orders.new
		list = []string{list[1], strings.Join(slices.DeleteFunc(strings.Split(key, "."), isDeadLetterToken), ".")}
	}
	if validName(queue) {
		list = append(list, storedAs, key)
	}
	for _, only := range [][]string{t.filters, t.subjects} {
		if len(only) == 1 {
			list = append(list, only[0])
		}
	}
	return list
}
