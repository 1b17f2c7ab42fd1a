package jetstream

// Operators count, browse, replay and discard messages through this file. A scan ("sift") reads a queue's messages by
// sequence, and asks its caller whether to keep, copy or drop each. The queue is a source (STREAM/CONSUMER), one of
// Holdfast's queues for the source's failed messages (see queueKind), or another client's dead letters.

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// Depth implements [broker.Sifter]. For a source it counts undelivered messages, and counts waiting pull requests as
// consumers. If no pull is waiting but messages are unacknowledged, it reports one consumer: a busy consumer does not pull.
func (b *Broker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	d, err := b.depth(ctx, queue)
	d.ReadCost = readcost.Log
	return d, err
}

func (b *Broker) depth(ctx context.Context, queue string) (broker.Depth, error) {
	if isDeadLetterQueue(queue) {
		return b.deadLetterDepth(ctx, queue)
	}
	ref, ok := parseQueueRef(queue)
	if !ok {
		return broker.Depth{}, missingQueueError(queue)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Depth{}, err
	}
	if ref.kind == kindSource {
		return b.sourceDepth(ctx, c, ref.source)
	}
	ranges, err := ref.ranges(ctx, b.names, c)
	if err != nil || len(ranges) == 0 {
		return broker.Depth{}, err
	}
	n, err := ranges[0].count(ctx) // only a source has more than one
	return broker.Depth{Messages: n}, err
}

func (b *Broker) sourceDepth(ctx context.Context, c *conn, s source) (broker.Depth, error) {
	info, err := c.consumerInfo(ctx, s)
	if err != nil {
		return broker.Depth{}, err
	}
	// client says whether Holdfast reads the source, and so how a replay would reach it. An error is ignored: the count
	// is still of use, and a replay asks again.
	client, back, _ := b.currentClient(ctx, c, info)
	depth := b.describeRoute(ctx, c, info, client)
	depth.Messages, depth.Consumers = countSource(info, back)
	if !depth.Detour { // copies do not go through Holdfast's stream: another client reads it, and the server retries
		depth.Redelivers = redeliveryTime(info.Config)
	}
	return depth, nil
}

// countSource returns the backlog and the number of consumers of a source. The backlog includes what back, Holdfast's
// own consumer, has yet to deliver: due retries, and work that was published to the queue's name. back may be nil.
func countSource(info, back *jetstream.ConsumerInfo) (messages, consumers int) {
	messages, unsettled := int(info.NumPending), info.NumAckPending
	if back != nil {
		messages += int(back.NumPending)
		unsettled += back.NumAckPending
	}
	if info.PushBound { // a push consumer with a subscriber
		return messages, 1
	}
	busyConsumers := min(unsettled, 1) // they do not pull, so the server shows only that there is one
	return messages, max(info.NumWaiting, busyConsumers)
}

// redeliveryTime is how long the server goes on delivering a message that is never acknowledged, or 0 for ever.
func redeliveryTime(cfg jetstream.ConsumerConfig) (sum time.Duration) {
	deliveries := max(cfg.MaxDeliver, 0) // those not yet in sum; without a limit (-1), none is added, and the result is 0
	wait := cfg.AckWait
	// Each delivery waits for its entry of BackOff. The rest wait for the last entry, or for AckWait if there is none.
	for _, backOff := range cfg.BackOff[:min(deliveries, len(cfg.BackOff))] {
		wait = backOff
		sum += wait
		deliveries--
	}
	const forEver = 365 * 24 * time.Hour
	if float64(deliveries)*float64(wait) > float64(forEver) { // as floats, since the product may overflow a Duration
		return 0
	}
	return sum + time.Duration(deliveries)*wait
}

// count counts the messages of the whole stream that match the range's filter, whatever its from and to are. In
// Holdfast's streams (ownNames), a large message may be stored in parts, and then counts as one.
func (r *sequenceRange) count(ctx context.Context) (n int, err error) {
	if r.filter == ">" {
		return int(r.stream.CachedInfo().State.Msgs), nil
	}
	counts, err := r.conn.subjectCounts(ctx, r.stream, r.filter)
	for subject, messages := range counts {
		if r.ownNames == nil || !isPartSubject(subject) {
			n += int(messages)
		}
	}
	return n, err
}

// Sift scans a queue, and implements [broker.Sifter]. Browsing changes nothing and does not count as a delivery:
// messages are read by their sequence, not consumed. A message of a source can be removed only where its stream is a
// work queue.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	sift.ReportExhaustive(opts) // tells the caller that this scan cannot miss a message
	if isDeadLetterQueue(queue) {
		run := sift.Run{Options: opts, Pick: pick}
		err := b.scanDeadLetters(ctx, queue, &run)
		return run.Sum, err
	}
	ref, ok := parseQueueRef(queue)
	if !ok {
		return broker.Sifted{}, missingQueueError(queue)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return broker.Sifted{}, err
	}
	asked := now() // before the server reads its clock, so that the estimate of its time errs on the late side
	ranges, err := ref.ranges(ctx, b.names, c)
	if err != nil {
		return broker.Sifted{}, err
	}
	s := &scanRun{broker: b, conn: c, queue: queue, source: ref.source, Run: sift.Run{Options: opts, Pick: pick}, kind: ref.kind, router: &router{broker: b, conn: c}}
	for _, seqRange := range ranges {
		s.clock.set(serverTime(seqRange.stream.CachedInfo().TimeStamp), asked)
		if over, err := s.scan(ctx, seqRange); over || err != nil {
			return s.Sum, err
		}
	}
	return s.Sum, nil
}

// CheckRemoval returns an error if no message of queue can be removed. Holdfast calls it before a replay or a discard.
// Only a source can fail it. Holdfast's own queues always allow removal, and another client's dead letters are checked
// one by one during the scan.
func (b *Broker) CheckRemoval(ctx context.Context, queue string) error {
	ref, ok := parseQueueRef(queue)
	if !ok || isDeadLetterQueue(queue) || ref.kind != kindSource {
		return nil
	}
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	ranges, err := ref.ranges(ctx, b.names, c)
	if err != nil || len(ranges) == 0 {
		return err
	}
	// A source may have two ranges: its own messages, and Holdfast's retries that are due. One removable range is enough.
	for _, seqRange := range ranges {
		if seqRange.removable {
			return nil
		}
	}
	return ranges[0].checkRemovable() // the error that says why not
}

// scanRun holds the state of one scan.
type scanRun struct {
	sift.Run // the options, the caller's Pick, and the counts so far (Sum)
	broker   *Broker
	conn     *conn
	queue    string
	source   source
	kind     queueKind
	router   *router
	clock    serverClock

	leftToServer int // returning messages that Sum lacks, or counts as copied, and that may still be there
}

// returnMargin is the time that a scan's copy of a scheduled message may take to reach the server.
const returnMargin = 2 * time.Second

// isReturning reports whether the server may be moving m to its source by the time a copy arrives. It collects all
// messages that are due, and then stores their copies without checking that they are still there. See [sift.GiveWay].
func (s *scanRun) isReturning(m *jetstream.RawStreamMsg) bool {
	due, hasTime := scheduledTime(m)
	atServer, _ := s.clock.read(now())
	return queueRef{kind: s.kind}.scheduled() && hasTime && due.Sub(atServer) < returnMargin
}

// scan visits each message of a range, and reports whether the scan is over.
func (s *scanRun) scan(ctx context.Context, seqRange *sequenceRange) (over bool, err error) {
	// The mover asks Pick about each message, calls its Begin, and removes it with this function once its copy is safe.
	mover := sift.NewMover(ctx, &s.Run, s.MaxCopied(), func(ctx context.Context, list []scannedMessage) []error {
		return sift.InParallel(list, func(m scannedMessage) error { return seqRange.remove(ctx, m.raw) })
	})
	for raw, err := range seqRange.all(ctx) {
		// The parts of a large message are stored under the retries' subjects, but are no messages of their own.
		if err == nil && s.kind == kindRetry && isPart(raw) {
			continue
		}
		if err == nil && s.Options.SkipDueHolds && s.isReturning(raw) {
			s.leftToServer++
			continue
		}
		if err != nil || mover.Visit(ctx, s.forPick(seqRange, raw), scannedMessage{s, seqRange, raw}) {
			return true, mover.Finish(err)
		}
	}
	// A source skips the last check, since count would include the messages that it has already delivered.
	if err := mover.Finish(nil); err != nil || s.kind == kindSource {
		return false, err
	}
	return false, s.noteUnreadable(ctx, seqRange)
}

// noteUnreadable sets s.Sum.Incomplete if the server counts more messages after a whole scan than the scan has left
// there. It stays silent if the stream has grown meanwhile, since they may then be new.
func (s *scanRun) noteUnreadable(ctx context.Context, seqRange *sequenceRange) error {
	counted, err := seqRange.count(ctx) // it also refreshes CachedInfo
	if err != nil {
		return err
	}
	kept := s.Sum.Seen - s.Sum.Copied - s.Sum.Dropped + s.leftToServer
	if counted > kept && seqRange.stream.CachedInfo().State.LastSeq == seqRange.to {
		s.Sum.Incomplete = fmt.Sprintf("the server counts %s that it cannot read: a file of the stream %s may be damaged",
			textfmt.Count(counted-kept, "message"), seqRange.streamName())
	}
	return nil
}

// forPick is toStored, with the NATS-specific fields if the scan's caller has asked for them.
func (s *scanRun) forPick(seqRange *sequenceRange, raw *jetstream.RawStreamMsg) *broker.Stored {
	m := s.toStored(seqRange, raw)
	if s.Options.Native {
		m.Native = nativeFields(raw.Header, m.Message)
	}
	return m
}

// toStored converts a message to the form that an operator sees.
func (s *scanRun) toStored(seqRange *sequenceRange, raw *jetstream.RawStreamMsg) *broker.Stored {
	return s.broker.formats.Attach(s.source.toStored(s.queue, raw, seqRange.ownNames != nil))
}

// toStored reads a message in a queue of s. own says that it is in one of Holdfast's streams, where its headers
// give its origin and are trusted.
func (s source) toStored(queue string, raw *jetstream.RawStreamMsg, own bool) *broker.Stored {
	m := decodeMessage(raw.Header, raw.Data)
	m.Origin = broker.Origin{Exchange: s.stream, Key: raw.Subject, Queue: s.String()}
	from := feedSource // of a message from there, trustedCapture keeps only the history for people
	if own {
		from = feedBack // it trusts the counts and the origin too
		if stream := firstValue(raw.Header, headerStream); stream != "" {
			m.Origin.Exchange = stream
			m.Origin.Key = firstValue(raw.Header, headerKey)
		}
	}
	const anyQueue = "" // a consumer accepts only the failure headers of its own queue, but an operator sees all
	failureHeaders, err := trustedCapture(raw.Header, anyQueue, from, m.Origin)
	if failureHeaders != nil {
		m.Origin = failureHeaders.Origin
		m.Attempt = failureHeaders.Attempt
		m.Lap = failureHeaders.Lap // how many times it has waited in the hold queue
	}
	if partsGone(raw) { // a large message has lost some of its parts, so show it as damaged
		failureHeaders = nil
		err = errPartsGone
	}
	return &broker.Stored{Message: &m, Queue: queue, Capture: failureHeaders, CaptureErr: err}
}

// scannedMessage implements [sift.Message].
type scannedMessage struct {
	*scanRun
	seqRange *sequenceRange
	raw      *jetstream.RawStreamMsg
}

var errNoReplies = unsupported("a reply: JetStream does not keep a request's reply address")

// Begin sends the copy that action asks for, and confirm waits until the server has stored it. For a drop, it only
// checks that the message can be removed.
func (scanned scannedMessage) Begin(ctx context.Context, action broker.Action) (confirm func() error, err error) {
	switch {
	case action.Verb == broker.VerbReply:
		return nil, errNoReplies
	case !scanned.seqRange.removable:
		return nil, scanned.seqRange.remove(ctx, scanned.raw) // it removes nothing, and returns the reason
	case action.Verb == broker.VerbDrop:
		return nil, nil
	case partsGone(scanned.raw):
		return nil, fmt.Errorf("%w: %w", errPartsGone, broker.ErrRefused)
	}
	original := scanned.toStored(scanned.seqRange, scanned.raw)
	copied := copyForAction(original, scanned.raw, action)
	to, stream, err := scanned.router.address(ctx, copied, action.Target, original)
	if err != nil {
		return nil, err
	}
	toOwnQueue := to.Queue == scanned.source.String()
	if scanned.isReturning(scanned.raw) {
		if toOwnQueue {
			scanned.leftToServer++
		}
		return nil, sift.GiveWay(toOwnQueue)
	}
	setDedupID(copied, stream, scanned.copyID(scanned.seqRange, scanned.raw, copied.Subject))
	scheduled := queueRef{kind: scanned.kind}.scheduled() // it waits for a retry or in a hold
	if scheduled && stream == scanned.seqRange.streamName() {
		replaceScheduled(copied, scanned.raw)
	}
	outcome := scanned.router.publish(ctx, copied, to.Queue, stream)
	return func() error {
		err := outcome()
		// This error means that replaceScheduled found the original gone: it became due, and the server has moved it to
		// the source. If the copy was meant for there too, that is as good as a success, with nothing left to remove.
		if scheduled && toOwnQueue && isCode(err, jetstream.JSErrCodeStreamWrongLastSequence) {
			return sift.ErrReplaced
		}
		return err
	}, nil
}

// copyForAction makes a copy of raw, whose decoded form is original. The copy keeps the failure headers
// ([broker.Capture]), which record attempts, errors and origin. With action.Fresh its attempts start again, and it
// keeps only the history for people. action.Stamp has headers to add.
func copyForAction(original *broker.Stored, raw *jetstream.RawStreamMsg, action broker.Action) outgoing {
	keepHeader, failureHeaders := exceptCapture, original.Capture // writeCapture adds the capture again
	if action.Fresh {
		keepHeader = exceptFailureHeaders(original.Message)                 // also drops what other libraries have added on a failure
		failureHeaders = original.History(action.Target)                    // its origin has the target's queue and key
		if action.Target.Queue != "" && isDeadLetterQueue(original.Queue) { // or the dead-letter stream would pass for its origin
			failureHeaders.Origin.Exchange = streamOf(action.Target.Queue)
		}
	}
	m := &nats.Msg{Header: copyHeaders(raw.Header, keepHeader), Data: raw.Data}
	// Some libraries record the failure in a wrapper around the body. FreshBody takes that off.
	if body := original.FreshBody(); action.Fresh && !bytes.Equal(body, original.Message.Body) {
		m.Data = body
	}
	writeCapture(m.Header, failureHeaders)
	for name, v := range action.Stamp {
		m.Header[name] = []string{formatValue(v)}
	}
	return m
}

// replaceScheduled makes the server store m and remove the scheduled message in one step, and only if that is still
// there. So two scans yield one copy. It does not stop a move that the server has begun: see [scanRun.isReturning].
func replaceScheduled(m outgoing, scheduled *jetstream.RawStreamMsg) {
	// Remove the scheduled message, which has a subject of its own.
	m.Header[headerScheduler] = []string{scheduled.Subject}
	m.Header[headerScheduleNext] = []string{"purge"}
	expectScheduled(m, scheduled)
}

// expectScheduled makes the server refuse m unless the scheduled message is still there.
func expectScheduled(m outgoing, scheduled *jetstream.RawStreamMsg) {
	m.Header[headerExpectSequence] = []string{strconv.FormatUint(scheduled.Sequence, 10)}
	m.Header[headerExpectSequenceOf] = []string{scheduled.Subject}
}

// copyID returns the id by which the server deduplicates the copy of raw to subject. It is the same when a scan repeats
// the copy after a crash.
func (s *scanRun) copyID(run *sequenceRange, raw *jetstream.RawStreamMsg, subject string) string {
	return "sift-" + messageRef(run.streamName(), raw) + "-" + subject
}
