package jetstream

// A service that uses another NATS client leaves its failed messages, or dead letters, in one of three places:
//
//   - STREAM/CONSUMER.exhausted: still in their stream, after the server has given up on them at MaxDeliver;
//   - STREAM: a stream for failures, with the service's own copies, or with the server's advisories, which are notices
//     that name a message on which it has given up;
//   - STREAM.dlq: under subjects such as orders.dlq, in a stream that also has other messages.
//
// This file presents each as a queue of that name, which can be counted, scanned, and drained.

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// deadLetterQueue holds the failures of a service that does not use Holdfast, as they were when it was opened.
type deadLetterQueue struct {
	count      int
	incomplete string        // why there are failures that it cannot show
	keeps      time.Duration // how long the stream keeps a message: its MaxAge
	letters    iter.Seq2[*deadLetter, error]
}

// deadLetter is a message that has failed with another client.
type deadLetter struct {
	raw    *jetstream.RawStreamMsg // what a replay copies
	stream string                  // the stream that stores raw
	ref    string                  // distinguishes it from every other dead letter

	// If the server itself has given up on the message: in which consumer, and why. Otherwise they are empty.
	failedIn source // a stream and one of its consumers
	reason   string // reasonMaxDeliver or reasonTerminated

	unremovable error // why it may not be removed, or nil
	remove      func(context.Context) error
}

// newDeadLetter wraps raw, and changes its headers. The driver describes a failure in headers with the prefix
// dlqformat.JetStreamPrefix. A producer could have forged those, so it deletes any that raw has.
func newDeadLetter(stream string, raw *jetstream.RawStreamMsg) *deadLetter {
	if raw.Header == nil {
		raw.Header = nats.Header{}
	}
	maps.DeleteFunc(raw.Header, func(name string, _ []string) bool { return strings.HasPrefix(name, dlqformat.JetStreamPrefix) })
	return &deadLetter{raw: raw, stream: stream, ref: messageRef(stream, raw)}
}

// messageRef returns a unique name for a stored message. It includes the time, in base 36 to keep it short, because
// sequences start again in a recreated stream.
func messageRef(stream string, raw *jetstream.RawStreamMsg) string {
	return stream + "-" + strconv.FormatUint(raw.Sequence, 10) + "-" + strconv.FormatInt(raw.Time.UnixNano(), 36)
}

func (l *deadLetter) setHeader(name, value string) {
	if value != "" {
		l.raw.Header[name] = []string{value}
	}
}

func (l *deadLetter) setOrigin(queue, stream, subject string) {
	l.setHeader(dlqformat.JetStreamQueue, queue)
	l.setHeader(dlqformat.JetStreamStream, stream)
	l.setHeader(dlqformat.JetStreamSubject, subject)
}

// setServerRecord notes that the server has given up on a message of s. deliveries may be a consumer's MaxDeliver,
// which is -1 if the limit has been removed since.
func (l *deadLetter) setServerRecord(s source, reason string, sequence uint64, deliveries int) {
	l.failedIn = s
	l.reason = reason
	l.setOrigin(s.String(), s.stream, l.raw.Subject)
	l.setHeader(dlqformat.JetStreamSequence, strconv.FormatUint(sequence, 10))
	l.setHeader(dlqformat.JetStreamDeliveries, strconv.Itoa(max(deliveries, 0)))
}

// stored converts l to the form that an operator sees in queue. Any producer could have written its failure headers
// ([broker.Capture]), so their errors are kept for people, and their counts and route are dropped.
func (l *deadLetter) stored(queue string) *broker.Stored {
	m := decodeMessage(l.raw.Header, l.raw.Data)
	m.Origin = broker.Origin{Exchange: l.stream, Key: l.raw.Subject, Queue: queue}
	if l.reason != "" { // only the server's own record proves that it has failed in another queue
		m.Origin.Queue = l.failedIn.String()
	}
	const ofAnyQueue = ""
	failureHeaders, err := trustedCapture(l.raw.Header, ofAnyQueue, feedSource, m.Origin) // feedSource means untrusted
	// Native keeps what decoding has lost, so that the message can be rebuilt.
	return &broker.Stored{Message: &m, Queue: queue, Capture: failureHeaders, CaptureErr: err, DeadLettered: l.reason, Native: nativeFields(l.raw.Header, &m)}
}

// isDeadLetterQueue reports whether queue has the form STREAM/CONSUMER.exhausted, STREAM.dlq or STREAM. The names of
// all other queues have a slash, which is not valid in a stream's name.
func isDeadLetterQueue(queue string) bool {
	_, exhausted := parseExhausted(queue)
	return exhausted || validName(strings.TrimSuffix(queue, deadSubjectsSuffix))
}

// openDeadLetters opens a queue of any of the three forms. x caches the account's lists of streams and consumers.
func (x *accountIndex) openDeadLetters(ctx context.Context, queue string) (*deadLetterQueue, error) {
	if s, ok := parseExhausted(queue); ok {
		return x.openExhausted(ctx, s)
	}
	return x.openDeadLetterStream(ctx, queue)
}

// openDeadLetters opens queue with a new index, so that nothing comes from an earlier call's cache.
func (b *Broker) openDeadLetters(ctx context.Context, queue string) (*deadLetterQueue, *conn, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return nil, nil, err
	}
	q, err := b.newAccountIndex(c).openDeadLetters(ctx, queue)
	return q, c, err
}

func (b *Broker) deadLetterDepth(ctx context.Context, queue string) (broker.Depth, error) {
	dead, c, err := b.openDeadLetters(ctx, queue)
	if err != nil {
		return broker.Depth{}, err
	}
	// Blind means that the number of consumers is unknown.
	depth := broker.Depth{Messages: dead.count, Approximate: dead.incomplete != "", Keeps: dead.keeps, Blind: true}
	if validName(queue) { // a whole stream can also be the target of a replay, so say who would get the copies
		depth.Retained = true // consumed messages may stay, so the count is no backlog
		everySubject := []string{">"}
		depth.Fanout = b.newAccountIndex(c).otherReaders(ctx, source{stream: queue}, everySubject)
	}
	return depth, nil
}

// scanDeadLetters offers each dead letter to run, which decides whether to keep, copy or drop it.
func (b *Broker) scanDeadLetters(ctx context.Context, queue string, run *sift.Run) error {
	dead, c, err := b.openDeadLetters(ctx, queue)
	if err != nil {
		return err
	}
	run.Sum.Incomplete = dead.incomplete
	r := &router{broker: b, conn: c} // addresses and publishes the copies
	// The mover calls [scannedLetter.Begin], and then this function for the letters that were dropped or safely copied.
	mover := sift.NewMover(ctx, run, run.MaxCopied(), func(ctx context.Context, list []scannedLetter) []error {
		return sift.InParallel(list, func(letter scannedLetter) error { return letter.remove(ctx) })
	})
	for letter, err := range dead.letters {
		if err != nil {
			return mover.Finish(err)
		}
		if scanIsOver := mover.Visit(ctx, letter.stored(queue), scannedLetter{letter, queue, r}); scanIsOver {
			break
		}
	}
	return mover.Finish(nil)
}

// scannedLetter implements [sift.Message].
type scannedLetter struct {
	*deadLetter
	queue  string
	router *router
}

// Begin sends the copy that action asks for. It sends none of a dead letter that could not be removed afterwards. For a
// drop, it only makes that check.
func (l scannedLetter) Begin(ctx context.Context, action broker.Action) (confirm func() error, err error) {
	if action.Verb == broker.VerbReply {
		return nil, errNoReplies
	}
	if l.unremovable != nil || action.Verb == broker.VerbDrop {
		return nil, l.unremovable
	}
	original := l.stored(l.queue)
	copied := copyForAction(original, l.raw, action)
	to, stream, err := l.router.address(ctx, copied, action.Target, original)
	if err != nil {
		return nil, err
	}
	// Several advisories may name one message. Their copies share this id, so the server stores one for each subject.
	setDedupID(copied, stream, "sift-"+messageRef(l.stream, l.raw)+"-"+copied.Subject)
	return l.router.publish(ctx, copied, to.Queue, stream), nil
}

// deadLetterPollInterval is how often a drain polls an empty queue. It polls, because a consumer of its own would
// change the user's stream, and exhausted messages cannot be consumed.
const deadLetterPollInterval = 2 * time.Second

// deadLetterDrain implements [sift.Queue].
type deadLetterDrain struct {
	broker *Broker
	queue  string
}

// drainDeadLetters passes batches of dead letters to keep, which stores them, and then removes them.
func (b *Broker) drainDeadLetters(ctx context.Context, queue string, limits broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	_, c, err := b.openDeadLetters(ctx, queue)
	if err != nil {
		return err
	}
	if err := b.ensureParkedStream(ctx, c, streamOf(queue)); err != nil {
		return err
	}
	// Other processes learn that the queue is drained from a marker: a consumer that is never read, on the stream in
	// which Holdfast parks failed messages. Nothing is published to its subject.
	mark := b.names.drainMarker(queue)
	if err := c.makeConsumer(ctx, mark, drainConfig(mark, b.names.parkedSubject(mark)+".mark", "Holdfast: a failure store drains "+queue)); err != nil {
		return err
	}
	limits.Wait = 0 // do not wait to fill a batch: a second fetch would find the same letters
	return sift.Drain(ctx, deadLetterDrain{b, queue}, limits, keep)
}

// Fetch opens the queue anew, and returns its first letters. They stay visible until they are removed. It ignores the
// interface's last argument, since it always returns what there is without waiting for more.
func (d deadLetterDrain) Fetch(ctx context.Context, room broker.Batch, _ bool) (list []*deadLetter, err error) {
	q, _, err := d.broker.openDeadLetters(ctx, d.queue)
	if err != nil {
		return nil, err
	}
	size := 0
	for l, err := range q.letters {
		if err != nil {
			return nil, err
		}
		if l.unremovable != nil {
			return nil, fmt.Errorf("store the messages of %s: %w", d.queue, l.unremovable)
		}
		list = append(list, l)
		size += len(l.raw.Data)
		if room.Full(len(list), size) {
			break
		}
	}
	if len(list) == 0 {
		wait.Sleep(ctx, deadLetterPollInterval)
	}
	return list, nil
}

func (d deadLetterDrain) Read(_ context.Context, l *deadLetter) (*broker.Stored, error) {
	m := l.stored(d.queue)
	m.Ref = l.ref
	m.Redelivered = true // reading leaves no trace, so another drain may have stored it already
	return m, nil
}

func (deadLetterDrain) Remove(ctx context.Context, list []*deadLetter) error {
	const maxAtOnce = sift.DefaultMaxCopied // as many as a scan removes at once by default
	for some := range slices.Chunk(list, maxAtOnce) {
		errs := sift.InParallel(some, func(l *deadLetter) error { return l.remove(ctx) })
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}

// Close has nothing to release: fetching hides no letter.
func (deadLetterDrain) Close([]*deadLetter) {}
