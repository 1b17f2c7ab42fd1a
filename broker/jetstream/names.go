package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// This file names the driver's queues, streams and subjects.

// source is a queue: a consumer of a stream.
type source struct{ stream, consumer string }

func (s source) String() string { return s.stream + "/" + s.consumer }

// backConsumer names the consumer of the work stream that reads the copies that have come back for s. A "+" is safe in
// a file name, which matters because the server names a folder after each consumer.
func (s source) backConsumer() string { return s.stream + "+" + s.consumer }

func parseSource(queue string) (source, error) {
	stream, consumer, ok := strings.Cut(queue, "/")
	if !ok || !validName(stream) || !validName(consumer) {
		return source{}, fmt.Errorf("%w: jetstream: a queue is STREAM/CONSUMER, a durable pull consumer of a stream, not %.100q", broker.ErrConfig, queue)
	}
	s := source{stream, consumer}
	if len(s.backConsumer()) > maxName {
		return source{}, fmt.Errorf("%w: jetstream: the names of stream and consumer have %d bytes together, and may have %d",
			broker.ErrConfig, len(s.backConsumer())-1, maxName-1)
	}
	return s, nil
}

// validName reports whether a server accepts name as the name of a stream or a consumer, and so as one token of a subject.
func validName(name string) bool {
	return name != "" && len(name) <= maxName && !strings.ContainsAny(name, ".*>/\\ \t\r\n\f")
}

// The suffixes that turn a source's name into the names of the queues with its failed messages. They are unambiguous,
// because a consumer's name has no dot.
const (
	parkedSuffix    = ".parked"
	holdSuffix      = ".hold"
	retrySuffix     = ".retry"
	dueSuffix       = ".due"       // copies that have come back, and are not delivered yet
	exhaustedSuffix = ".exhausted" // messages that have reached MaxDeliver
)

// deadSubjectsSuffix follows a stream's name, and selects its dead-letter subjects.
const deadSubjectsSuffix = ".dlq"

// streamOf returns the stream in any queue's name.
func streamOf(queue string) string {
	stream, _, _ := strings.Cut(queue, "/")
	return strings.TrimSuffix(stream, deadSubjectsSuffix)
}

// The kinds of wait, as tokens of a subject.
const (
	waitRetry = "retry"
	waitHold  = "hold"
)

// names builds the names of the driver's own streams and subjects.
type names struct{ ns string }

func (n names) workStream() string { return strings.ReplaceAll(n.ns, ".", "_") + "-work" }

func (n names) parkedStream() string { return strings.ReplaceAll(n.ns, ".", "_") + "-parked" }

func (n names) backSubject(s source) string { return n.ns + ".back." + s.stream + "." + s.consumer }

func (n names) parkedSubject(s source) string { return n.ns + ".parked." + s.stream + "." + s.consumer }

func (n names) wait(s source, kind, id string) string {
	return n.ns + ".wait." + s.stream + "." + s.consumer + "." + kind + "." + id
}

// part returns the subject of part i of a copy that is too large for one message. It is in the stream that has the
// copy.
func (n names) part(s source, stream, id string, i int) string {
	token := id + "-" + strconv.Itoa(i)
	if stream == n.parkedStream() {
		return n.parkedSubject(s) + ".part." + token
	}
	return n.wait(s, waitRetry, token)
}

// partSubject matches the end of a part's subject in the work stream: an id from partsID (hex, or random base 32), a
// dash and a number. A retry's subject does not match, because it ends in [delivery.id], which has two dashes.
var partSubject = regexp.MustCompile(`\.wait\.[^.]+\.[^.]+\.` + waitRetry + `\.([0-9a-f]{32}|[A-Z2-7]{26,})-[0-9]+$`)

// isPartSubject tells a part from the retries, whose subjects it shares.
func isPartSubject(subject string) bool { return partSubject.MatchString(subject) }

func (n names) workSubjects() []string { return []string{n.ns + ".wait.>", n.ns + ".back.>"} }

func (n names) parkedSubjects() []string { return []string{n.ns + ".parked.>"} }

// The work stream has a source's copies that wait for a retry, those that are held, and those that are due. The parked
// stream has the parked ones.
//
// Operators address each group as a queue, by a suffix on the source's name. This section maps those names to subjects
// and to ranges of messages.

// queueRef names a source, its parked queue, its hold queue, its waiting retries, or its copies that are due.
type queueRef struct {
	source
	kind queueKind
}

type queueKind uint8

const (
	kindSource queueKind = iota
	kindParked
	kindHold
	kindRetry

	// kindDue has the copies whose wait is over. They also count as part of the source. They have a name of their own
	// so that an operator can rescue them after a service has stopped using Holdfast.
	kindDue
)

var kindSuffixes = [...]string{kindParked: parkedSuffix, kindHold: holdSuffix, kindRetry: retrySuffix, kindDue: dueSuffix}

// parseQueueRef parses the name of a source, or of one of Holdfast's queues for it.
func parseQueueRef(name string) (queueRef, bool) {
	ref := queueRef{kind: kindSource}
	for kind, suffix := range kindSuffixes { // the empty suffix of kindSource comes first, and any other overrides it
		if strings.HasSuffix(name, suffix) {
			ref.kind = queueKind(kind)
		}
	}
	name = strings.TrimSuffix(name, kindSuffixes[ref.kind])
	s, err := parseSource(name)
	ref.source = s
	return ref, err == nil
}

func missingQueueError(name string) error {
	return fmt.Errorf("jetstream: there is no queue %.100q: %w", name, broker.ErrMissing)
}

// subject is where a copy for ref is published, and which stream has it. A copy for the source is simply one that is
// due. The other kinds take no copies: see prepareTarget.
func (ref queueRef) subject(n names) (subject, stream string) {
	switch ref.kind {
	case kindParked:
		return n.parkedSubject(ref.source), n.parkedStream()
	default:
		return n.backSubject(ref.source), n.workStream()
	}
}

// prepareTarget creates the streams that a copy for ref needs. It refuses a queue that only the server and sessions may
// fill, and a source that Holdfast could not read.
func (ref queueRef) prepareTarget(ctx context.Context, b *Broker, c *conn) error {
	if ref.scheduled() || ref.kind == kindDue {
		return unsupported("a copy into a hold or a delay: send it to the source queue instead")
	}
	info, err := c.consumerInfo(ctx, ref.source)
	if errors.Is(err, broker.ErrMissing) {
		return fmt.Errorf("jetstream: there is no consumer %v: %w", ref.source, broker.ErrUnrouted)
	}
	if err != nil {
		return err
	}
	// By default, Holdfast's streams get as many replicas as the source has.
	settings := newSourceInfo(ref.source, info, now())
	if ref.kind == kindParked { // an import of parked messages may come before any session has made the stream
		if _, err := c.stream(ctx, b.names.parkedStream()); !errors.Is(err, broker.ErrMissing) {
			return nil // it exists, or the lookup has failed, in which case publishing the copy will show any real fault
		}
		return c.ensureStream(ctx, &settings, parkedStream(b.names, cmp.Or(b.conf.Replicas, settings.replicas)))
	}
	if err := checkConsumable(ref.source, info.Config); err != nil {
		return err
	}
	settings.onlySending = true
	return c.ensureTopology(ctx, b.names, &settings, b.conf.Replicas) // Holdfast's streams and the back consumer
}

// scheduled reports whether the server moves the messages of ref when they are due.
func (ref queueRef) scheduled() bool { return ref.kind == kindHold || ref.kind == kindRetry }

// ensureParkedStream creates the parked stream if it is missing. Unless the config sets a number, it gets as many
// replicas as sourceStream.
func (b *Broker) ensureParkedStream(ctx context.Context, c *conn, sourceStream string) error {
	cfg, err := c.streamConfig(ctx, sourceStream)
	if err != nil {
		return err
	}
	// The sourceInfo only collects warnings, which no session is there to report.
	return c.ensureStream(ctx, &sourceInfo{}, parkedStream(b.names, cmp.Or(b.conf.Replicas, cfg.Replicas)))
}

// checkSubjectRetained refuses a copy for a stream that would not keep it. A stream
// with interest retention confirms what no consumer of it wants, and drops it.
func (c *conn) checkSubjectRetained(ctx context.Context, name, subject string) error {
	stream, err := c.stream(ctx, name)
	switch {
	case errors.Is(err, broker.ErrMissing):
		return fmt.Errorf("jetstream: there is no stream %s: %w", name, broker.ErrUnrouted)
	case err != nil:
		return err
	case stream.CachedInfo().Config.Retention != jetstream.InterestPolicy:
		return nil
	}
	all, err := c.listConsumers(ctx, stream)
	wanted := slices.ContainsFunc(all, func(info *jetstream.ConsumerInfo) bool { return consumerMatches(info.Config, subject) })
	if err == nil && !wanted {
		err = fmt.Errorf("jetstream: no consumer of stream %s takes %s, and the stream keeps nothing else: %w", name, subject, optional.ErrNoSubscriber)
	}
	return err
}

func consumerMatches(cfg jetstream.ConsumerConfig, subject string) bool {
	return matchesAny(filtersOf(cfg), subject)
}

// sequenceRange selects messages of one stream by subject and sequence.
type sequenceRange struct {
	conn         *conn
	stream       jetstream.Stream
	filter       string   // a subject, with wildcards; "" for all
	extraFilters []string // if there are any, a subject must also match one of these
	from         uint64   // the first sequence
	to           uint64   // the last sequence
	removable    bool     // a message may be removed, as from one of Holdfast's streams or from a work queue

	// ownNames and source are set for one of Holdfast's streams. There the headers that record failures are trusted,
	// and a large message may be split into parts, whose subjects are built from these two fields.
	ownNames *names
	source   source
}

// ranges returns the ranges that hold the messages of ref, in delivery order.
func (ref queueRef) ranges(ctx context.Context, n names, c *conn) ([]*sequenceRange, error) {
	switch ref.kind {
	case kindParked:
		return ref.ownStreamRanges(ctx, n, c, n.parkedStream(), n.parkedSubject(ref.source))
	case kindHold:
		// n.wait is the subject of one waiting copy. It ends in the copy's id, and "*" matches all.
		return ref.ownStreamRanges(ctx, n, c, n.workStream(), n.wait(ref.source, waitHold, "*"))
	case kindRetry:
		return ref.ownStreamRanges(ctx, n, c, n.workStream(), n.wait(ref.source, waitRetry, "*"))
	case kindDue:
		return ref.ownStreamRanges(ctx, n, c, n.workStream(), n.backSubject(ref.source))
	}
	// A source has its own undelivered messages, and the due copies, which Holdfast's "back" consumer delivers first.
	fresh, err := c.undelivered(ctx, ref.source)
	if err != nil {
		return nil, err
	}
	back, err := c.undelivered(ctx, source{n.workStream(), ref.backConsumer()})
	switch {
	case errors.Is(err, broker.ErrMissing):
		return []*sequenceRange{fresh}, nil // there is no back consumer, as before Holdfast has first read the source
	case err != nil:
		return nil, err
	}
	back.ownNames = &n
	back.source = ref.source
	return []*sequenceRange{back, fresh}, nil
}

// ownStreamRanges returns the range of a queue in one of Holdfast's streams. For an empty queue it returns none. It
// then checks that the source exists, so that a mistyped name does not pass for an empty queue.
func (ref queueRef) ownStreamRanges(ctx context.Context, n names, c *conn, stream, subject string) ([]*sequenceRange, error) {
	found, err := c.stream(ctx, stream)
	if errors.Is(err, broker.ErrMissing) {
		_, err = c.existingConsumer(ctx, ref.source)
		return nil, err
	}
	if err != nil {
		return nil, err
	}
	whole := &sequenceRange{conn: c, stream: found, filter: subject, from: 1, to: found.CachedInfo().State.LastSeq, removable: true, ownNames: &n, source: ref.source}
	if first, err := whole.next(ctx, 0); err != nil || first != nil { // next returns the first message after sequence 0
		return []*sequenceRange{whole}, err
	}
	// It looks empty. But the server answers "not found" for a damaged message, which it still counts. So count the
	// queue's messages, unless the whole stream has none.
	if found.CachedInfo().State.Msgs > 0 {
		if counted, err := whole.count(ctx); err != nil || counted > 0 {
			return []*sequenceRange{whole}, err
		}
	}
	_, err = c.existingConsumer(ctx, ref.source)
	return nil, err
}
