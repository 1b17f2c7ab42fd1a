package jetstream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// A service that uses another NATS client leaves its failed messages, or dead letters, in one of three places:
//
//   - STREAM/CONSUMER.exhausted: still in their stream, after the server has given up on them at MaxDeliver;
//   - STREAM: a stream for failures, with the service's own copies, or with the server's advisories, which are notices
//     that name a message on which it has given up;
//   - STREAM.dlq: under subjects such as orders.dlq, in a stream that also has other messages.
//
// This file presents each as a queue of that name, which can be counted, scanned, and drained.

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
		if scanIsOver := mover.Visit(ctx, b.formats.Attach(letter.stored(queue)), scannedLetter{letter, queue, r, &b.formats}); scanIsOver {
			break
		}
	}
	return mover.Finish(nil)
}

// scannedLetter implements [sift.Message].
type scannedLetter struct {
	*deadLetter
	queue   string
	router  *router
	formats *sift.Formats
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
	original := l.formats.Attach(l.stored(l.queue))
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
	m := d.broker.formats.Attach(l.stored(d.queue))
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

// This section reads a stream with dead letters or advisories as a queue. The queue STREAM is a whole stream.
// STREAM.dlq is only its advisories, and its subjects with a token such as "dlq".
//
// A subject's tokens are separated by dots. In a filter, * matches one token, and > all that remain.

// maxListedSubjects is the most subjects of a stream that are searched for dead letters. With more, a subject is
// found only if one of its first three tokens is dlq, or the stream's configuration names it.
const maxListedSubjects = 10_000

const tooManySubjects = "the stream has too many subjects to list, so only those in its configuration and those like dlq.>, *.dlq and *.*.dlq were searched"

// usualDeadSubjects are the filters that are searched if a stream has too many subjects to list.
var usualDeadSubjects = []string{"dlq.>", "*.dlq", "*.dlq.>", "*.*.dlq", "*.*.dlq.>"}

func hasTooManySubjects(info *jetstream.StreamInfo) bool {
	return info.State.NumSubjects > maxListedSubjects
}

// openDeadLetterStream opens STREAM or STREAM.dlq. Either may have advisories, and copies that a service has made.
func (x *accountIndex) openDeadLetterStream(ctx context.Context, queue string) (*deadLetterQueue, error) {
	name, onlyDeadSubjects := strings.CutSuffix(queue, deadSubjectsSuffix)
	stream, err := x.conn.stream(ctx, name)
	if err != nil {
		return nil, err
	}
	info := stream.CachedInfo()
	if !x.names.isUserStream(info.Config) { // one of Holdfast's or the server's own, or a key-value or object store
		return nil, missingQueueError(queue)
	}
	filters := wholeStreamFilters(info.Config)
	if onlyDeadSubjects {
		filters, err = x.deadSubjects(ctx, stream)
		if err != nil {
			return nil, err
		}
	}
	q := &deadLetterQueue{keeps: info.Config.MaxAge}
	if len(filters) == 0 && hasTooManySubjects(info) { // the search was partial, so an empty queue is no all-clear
		q.incomplete = tooManySubjects
	}
	var ranges []*sequenceRange
	for _, filter := range filters {
		matching := &sequenceRange{conn: x.conn, stream: stream, filter: filter, to: info.State.LastSeq, removable: true}
		n, err := matching.count(ctx)
		if err != nil {
			return nil, err
		}
		q.count += n
		ranges = append(ranges, matching)
	}
	q.letters = func(yield func(*deadLetter, error) bool) { x.yieldLetters(ctx, ranges, yield) }
	return q, nil
}

// wholeStreamFilters returns the filters for a stream that has only dead letters. Usually that is everything. But a
// stream that keeps advisories may also keep the server's other events. The filters then select the advisories about
// failed messages, and the stream's subjects that are not the server's.
func wholeStreamFilters(cfg jetstream.StreamConfig) []string {
	filters := advisoryFilters(cfg)
	if len(filters) == 0 {
		return []string{">"}
	}
	return append(filters, slices.DeleteFunc(slices.Clone(cfg.Subjects), isSystemSubject)...)
}

// isSystemSubject reports whether subject is the server's, like $JS.EVENT.ADVISORY.>.
func isSystemSubject(subject string) bool { return strings.HasPrefix(subject, "$") }

// deadSubjects returns filters for the dead letters in a stream that also has other messages. It looks at the
// configured subjects, and at those of the stored messages, since orders.> does not show that there is an orders.dlq.
func (x *accountIndex) deadSubjects(ctx context.Context, stream jetstream.Stream) ([]string, error) {
	info := stream.CachedInfo()
	subjects := slices.Clone(info.Config.Subjects)
	searched := []string{">"}
	if hasTooManySubjects(info) {
		searched = usualDeadSubjects
	}
	for _, filter := range searched {
		counts, err := x.conn.subjectCounts(ctx, stream, filter)
		if err != nil {
			return nil, err
		}
		subjects = slices.AppendSeq(subjects, maps.Keys(counts))
	}
	filters := advisoryFilters(info.Config)
	for _, subject := range subjects {
		if filter := deadSubjectFilter(subject); filter != "" {
			filters = append(filters, filter)
		}
	}
	return widestSubjects(filters), nil // without repetitions, and without filters that another one includes
}

// deadSubjectFilter returns *.dlq.> for orders.dlq.7, and "" for a subject without such a word.
func deadSubjectFilter(subject string) string {
	tokens := strings.Split(subject, ".")
	at := slices.IndexFunc(tokens, isDeadLetterToken)
	if at < 0 || isSystemSubject(subject) {
		return ""
	}
	filter := strings.Repeat("*.", at) + tokens[at]
	if at < len(tokens)-1 {
		filter += ".>"
	}
	return filter
}

// isDeadLetterToken reports whether a token is a word such as "dlq", and nothing else. A subject's other tokens are
// often ids, which may contain any letters.
func isDeadLetterToken(token string) bool {
	// Unmistakable rules out words such as "failed", which live subjects have too. HasAffix finds the word at an end of the
	// token, and Source returns the rest: "orders" for "orders-dlq".
	return queuename.Unmistakable(token) && queuename.HasAffix(token) && queuename.Source(token) == ""
}

// yieldLetters yields the letters of each range in turn. Filters may overlap, so it skips the subjects of earlier ones.
func (x *accountIndex) yieldLetters(ctx context.Context, ranges []*sequenceRange, yield func(*deadLetter, error) bool) {
	var earlier []string
	for _, selected := range ranges {
		for l, err := range x.lettersIn(ctx, selected, earlier) {
			if !yield(l, err) || err != nil {
				return
			}
		}
		earlier = append(earlier, selected.filter)
	}
}

// lettersIn yields the dead letters of a range, without those whose subject matches a filter in except.
func (x *accountIndex) lettersIn(ctx context.Context, selected *sequenceRange, except []string) iter.Seq2[*deadLetter, error] {
	readRaw := selected.reader(ctx)
	// readAhead asks for batches: about n messages after a sequence. readEach converts those of a batch in parallel.
	return readAhead(func(after uint64, n int) ([]readItem[deadLetter], error) {
		list, rawErr := readRaw(after, n) // what was read before an error still counts
		letters, err := readEach(x.conn, list, func(raw rawItem) (readItem[deadLetter], error) {
			if matchesAny(except, raw.value.Subject) {
				return readItem[deadLetter]{position: raw.position}, nil // yields nothing, but moves the position on
			}
			l, err := x.readLetter(ctx, selected, raw.value)
			return readItem[deadLetter]{value: l, position: raw.position, bytes: len(l.raw.Data)}, err
		})
		return letters, cmp.Or(err, rawErr)
	})
}

// readLetter converts a stored advisory or copy to a dead letter, and records in its headers where it has failed. It
// may be called concurrently.
func (x *accountIndex) readLetter(ctx context.Context, from *sequenceRange, raw *jetstream.RawStreamMsg) (letter *deadLetter, err error) {
	info := from.stream.CachedInfo()
	letter = newDeadLetter(info.Config.Name, raw)
	letter.remove = func(ctx context.Context) error { return from.delete(ctx, raw.Sequence) }
	recorded := dlqformat.ReadNATSCopy(raw.Header) // what a service has written about the original, if anything
	switch a, isAdvisory := parseAdvisory(raw.Data); {
	case isAdvisory:
		err = x.followAdvisory(ctx, letter, a) // makes letter the message that a names, if that can be read
	case recorded.Subject != "" && recorded.Subject != raw.Subject:
		// A service's copy. One under its original subject does not count: its consumers get it again, as live work.
		err = x.resolveCopy(ctx, letter, recorded)
	case info.State.Consumers > 0 && !queuename.ForFailures(info.Config.Name) && deadSubjectFilter(raw.Subject) == "":
		// Neither the stream's name nor the subject speaks of failures, so the message may be live work.
		letter.unremovable = unsupported("to remove a message from stream %s, which has consumers, when nothing says that it has failed", info.Config.Name)
	}
	if info.Config.DenyDelete || info.Config.Sealed {
		letter.unremovable = unsupported("to remove a message from stream %s, which denies deletes: export it, and import it to its queue", info.Config.Name)
	}
	letter.setHeader(dlqformat.JetStreamStoredAs, raw.Subject)
	letter.setHeader(dlqformat.JetStreamFailedAt, raw.Time.UTC().Format(time.RFC3339Nano))
	return letter, err
}

// resolveCopy records in letter where a service's own copy has failed. The copy's headers name the original subject.
// That leads to a stream, and to a consumer if only one fits. Otherwise the whole stream counts as the queue.
func (x *accountIndex) resolveCopy(ctx context.Context, letter *deadLetter, recorded dlqformat.NATSCopy) error {
	letter.setHeader(dlqformat.JetStreamError, recorded.Error)
	letter.setHeader(dlqformat.JetStreamDeliveries, recorded.Deliveries)
	if !isPlainSubject(recorded.Subject) {
		return nil
	}
	x.resolving.Lock() // guards the index's cached lists
	defer x.resolving.Unlock()
	stream, err := x.streamFor(ctx, recorded.Subject)
	if stream == "" {
		return err
	}
	// These are the consumers in which messages may have failed. After an error, they may not be all.
	readers, err := x.serviceConsumers(ctx, stream)
	readers = slices.DeleteFunc(readers, func(info *jetstream.ConsumerInfo) bool {
		namesAnother := recorded.Consumer != "" && recorded.Consumer != info.Name
		return !consumerMatches(info.Config, recorded.Subject) || namesAnother
	})
	if slices.ContainsFunc(readers, isDurable) { // prefer those: an ephemeral consumer may only be watching
		readers = slices.DeleteFunc(readers, func(info *jetstream.ConsumerInfo) bool { return !isDurable(info) })
	}
	queue := stream
	namesAnotherStream := recorded.Stream != "" && recorded.Stream != stream // then its consumer is not one of these
	if len(readers) == 1 && !namesAnotherStream {
		queue = sourceOf(readers[0]).String()
	}
	letter.setOrigin(queue, stream, recorded.Subject)
	return err
}

// streamFor returns the stream that stores what is published under subject, or "".
func (x *accountIndex) streamFor(ctx context.Context, subject string) (string, error) {
	streams, err := x.userStreams(ctx)
	for _, s := range streams {
		if matchesAny(s.Config.Subjects, subject) {
			return s.Config.Name, nil
		}
	}
	return "", err
}

// isPlainSubject reports whether a replay may be published under subject, which comes from a header and could be
// anything. It refuses the server's subjects, white space, empty tokens and wildcards.
func isPlainSubject(subject string) bool {
	return !isSystemSubject(subject) && !strings.ContainsAny(subject, " \t\r\n\f") &&
		!slices.ContainsFunc(strings.Split(subject, "."), func(token string) bool { return token == "" || token == "*" || token == ">" })
}

// The server publishes an advisory when a message is exhausted, or a client terminates it. If a stream keeps those
// advisories, Holdfast treats each as a dead letter, and shows the message to which it points. An accountIndex caches
// what one search has looked up about the account's streams.

// The subjects of advisories about failed messages. STREAM.CONSUMER follows.
const (
	maxDeliveriesPrefix = advisoryPrefix + "CONSUMER.MAX_DELIVERIES."
	terminatedPrefix    = advisoryPrefix + "CONSUMER.MSG_TERMINATED."
)

func (s source) advisorySubject(prefix string) string { return prefix + s.stream + "." + s.consumer }

// advisory is the server's report that it will not deliver a message again.
type advisory struct {
	Type       string    `json:"type"`
	Time       time.Time `json:"timestamp"`
	Stream     string    `json:"stream"`
	Consumer   string    `json:"consumer"`
	Sequence   uint64    `json:"stream_seq"`
	Deliveries int       `json:"deliveries"`
	Reason     string    `json:"reason"` // that the client gave for a termination
	Domain     string    `json:"domain"` // which of several linked JetStream systems has published it
}

func parseAdvisory(body []byte) (a advisory, ok bool) {
	err := json.Unmarshal(body, &a)
	if err != nil || !strings.HasPrefix(a.Type, "io.nats.jetstream.advisory.") {
		return a, false
	}
	return a, a.Sequence > 0 && validName(a.Stream) && validName(a.Consumer)
}

func (a advisory) source() source { return source{a.Stream, a.Consumer} }

// reasonUnder returns why the message failed, which the advisory's subject shows. It returns "" if the server would not
// publish this advisory under that subject.
func (a advisory) reasonUnder(subject string) string {
	switch subject {
	case a.source().advisorySubject(maxDeliveriesPrefix):
		return reasonMaxDeliver
	case a.source().advisorySubject(terminatedPrefix):
		return reasonTerminated
	}
	return ""
}

// advisoryFilters returns a subject filter for each of the two kinds of advisory that the stream keeps. A subject of
// the stream counts for that if it begins with $JS., so a general wildcard such as > does not.
func advisoryFilters(cfg jetstream.StreamConfig) []string {
	isNotKept := func(filter string) bool {
		keeps := func(subject string) bool {
			return strings.HasPrefix(subject, "$JS.") && subjectsOverlap(subject, filter)
		}
		return !slices.ContainsFunc(cfg.Subjects, keeps)
	}
	return slices.DeleteFunc([]string{maxDeliveriesPrefix + ">", terminatedPrefix + ">"}, isNotKept)
}

// advisedSequences returns the sequences that the consumer's stored advisories of one kind (prefix) name. It skips the
// advisories of an earlier consumer of that name. keeper is the stream that stores them, or nil.
func (x *accountIndex) advisedSequences(ctx context.Context, info *jetstream.ConsumerInfo, prefix string) (found map[uint64]bool, keeper *jetstream.StreamInfo, err error) {
	subject := sourceOf(info).advisorySubject(prefix)
	name, err := x.streamFor(ctx, subject)
	if name == "" { // no stream stores them, or the lookup has failed
		return nil, nil, err
	}
	stream, err := x.conn.stream(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	found = map[uint64]bool{}
	advisories := &sequenceRange{conn: x.conn, stream: stream, filter: subject, to: stream.CachedInfo().State.LastSeq}
	for raw, err := range advisories.all(ctx) {
		if err != nil {
			return nil, nil, err
		}
		if a, ok := parseAdvisory(raw.Data); ok && !a.Time.Before(info.Created) {
			found[a.Sequence] = true
		}
	}
	return found, stream.CachedInfo(), nil
}

// followAdvisory replaces the content of letter, which is the stored advisory a, with the message that the advisory
// names. Removing letter then acknowledges that message and deletes the advisory. If the message cannot be read, letter
// stays the advisory, and a header says why.
func (x *accountIndex) followAdvisory(ctx context.Context, letter *deadLetter, a advisory) error {
	reason := a.reasonUnder(letter.raw.Subject)
	if reason == "" {
		// Anybody who can publish to the stream can write a body like an advisory's. Following that would let them have
		// any message shown, copied and acknowledged.
		letter.setHeader(dlqformat.JetStreamMissing, "it was not published under the server's subject")
		return nil
	}
	stream, original, err := x.advisedMessage(ctx, a)
	switch {
	case isAny(err, broker.ErrMissing, jetstream.ErrMsgNotFound):
		letter.setHeader(dlqformat.JetStreamMissing, fmt.Sprintf("stream %s no longer has its message %d", a.Stream, a.Sequence))
	case isAny(err, errOtherDomain, errInBucket):
		letter.setHeader(dlqformat.JetStreamMissing, err.Error())
	case err != nil:
		return err
	default:
		letter.raw = newDeadLetter(a.Stream, original).raw // without any headers that would pass for the driver's own
		letter.stream = a.Stream
		removeAdvisory := letter.remove
		letter.remove = func(ctx context.Context) error {
			if err := x.settleAdvised(ctx, stream, a, original); err != nil {
				return err
			}
			return removeAdvisory(ctx)
		}
	}
	letter.setServerRecord(a.source(), reason, a.Sequence, a.Deliveries) // where and why it failed, even if it is missing
	letter.setHeader(dlqformat.JetStreamError, a.Reason)
	return nil
}

var (
	errOtherDomain = errors.New("its message is in another JetStream domain")
	errInBucket    = errors.New("its message is in a bucket, which Holdfast does not read")
)

// advisedMessage reads the message that an advisory names, and looks up its stream at the same time.
func (x *accountIndex) advisedMessage(ctx context.Context, a advisory) (jetstream.Stream, *jetstream.RawStreamMsg, error) {
	if err := x.checkDomain(ctx, a.Domain); err != nil {
		return nil, nil, err
	}
	var raw *jetstream.RawStreamMsg
	var readErr error
	var reading sync.WaitGroup
	reading.Go(func() { raw, readErr = x.conn.getMessage(ctx, a.Stream, getRequest{Sequence: a.Sequence}) })
	stream, err := x.conn.stream(ctx, a.Stream)
	reading.Wait()
	if err != nil {
		return nil, nil, err
	}
	if isBucket(stream.CachedInfo().Config) { // the stream behind a key-value or object store
		return nil, nil, errInBucket
	}
	if !x.names.isUserStream(stream.CachedInfo().Config) { // Holdfast's own streams, and those for MQTT, are not shown
		return nil, nil, jetstream.ErrMsgNotFound
	}
	// If both the message and its stream are newer than the advisory, a recreated stream has reused the sequence.
	if readErr == nil && raw.Time.After(a.Time) && stream.CachedInfo().Created.After(a.Time) {
		readErr = jetstream.ErrMsgNotFound
	}
	return stream, raw, readErr
}

// checkDomain refuses an advisory from another JetStream domain. Advisories travel between linked servers (leaf nodes),
// so a local stream of the same name may be a different one.
func (x *accountIndex) checkDomain(ctx context.Context, domain string) error {
	if domain == x.conn.params.domain {
		return nil
	}
	// The URL need not name the domain of the server to which it leads, so ask for that.
	account, err := request(ctx, x.conn, "account", "INFO", x.conn.js.AccountInfo)
	if err == nil && account.Domain != domain {
		return errOtherDomain
	}
	return err
}

// settleAdvised makes the consumer forget the message that an advisory names: it acknowledges it, and may delete it. It
// leaves the message alone if the consumer is gone, was created again, or has not reached it: the message may then be
// delivered anew.
func (x *accountIndex) settleAdvised(ctx context.Context, stream jetstream.Stream, a advisory, original *jetstream.RawStreamMsg) error {
	info, err := x.conn.consumerInfo(ctx, a.source())
	switch {
	case errors.Is(err, broker.ErrMissing):
		return nil
	case err != nil:
		return err
	case info.Created.After(a.Time), a.Sequence > info.Delivered.Stream:
		return nil
	}
	return x.settleExhausted(ctx, stream, info, original)
}
