package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// This file is one sweep of the hold queue. hold.go says what a sweep does, and when.
//
// Each copy says when it was enqueued. A message that was enqueued recently needs no sweep yet, and nor do those behind
// it, so a sweep usually ends there (see [holdSchedule]).

const (
	// maxRefusedReturns ends a sweep whose source takes nothing. A few refusals may be about single messages. It is
	// half of the largest batch, holdWindow.
	maxRefusedReturns = holdWindow / 2

	// refusedCopyPause is the time between two tries for a message that no queue takes.
	refusedCopyPause = 2 * time.Second

	// priorityShare bounds a sweep of a queue with priorities, where the copy of a high-priority message overtakes the
	// others and comes again. RabbitMQ 4.0 to 4.2 give at least every third delivery to the normal priority, so taking
	// three times the depth reaches every message.
	priorityShare = 3
)

// errNotRenewed ends a sweep that cannot get through the queue by copying: the copies are refused, or would overtake.
var errNotRenewed = errors.New("rabbitmq: held messages cannot be renewed")

// holdSweep is one pass over the hold queue. It replaces each message that it takes with a confirmed copy: in the
// source if it is due, and otherwise at the end of the hold queue.
//
// It avoids giving a message back, even once. That can count towards a delivery limit, which a policy may set to 0
// without our seeing it. Keeping messages to give them back later would also hide the whole queue from operators until
// the pass ends.
type holdSweep struct {
	*holdReturner
	reader      *batchReader
	closedError func() error // says why the reader's channel is closed; call it only once it is
	depth       int          // of the queue, when the sweep began

	taken   int  // how many messages it has taken, including foreign ones
	recent  int  // how many messages in a row were enqueued so recently that they need no sweep yet
	refused int  // how many due messages the source has refused
	ranDry  bool // fewer messages came than expected: another reader may have the rest
}

// heldMessage is a message that a sweep has taken.
type heldMessage struct {
	rawMessage
	tag uint64
	err error // the outcome of its last copy
}

// run sweeps in growing batches. If the returner stops, it still finishes the current batch.
func (w *holdSweep) run() error {
	c := w.session.conn
	ch, err := openChannel(w.ctx, c)
	if err != nil {
		return err
	}
	w.reader = &batchReader{conn: c, ch: ch, queue: w.queue}
	w.closedError = closedErrorFunc(c, ch, w.queue)
	// The first message often shows that there is nothing to do, or that no copy can be made.
	for size := 1; err == nil && !w.isOver(); size = min(2*size, holdWindow) {
		err = w.moveBatch(min(size, w.left()))
	}
	if errors.Is(err, amqp.ErrClosed) && ch.IsClosed() {
		return w.closedError()
	}
	return cmp.Or(err, w.reader.close(w.cleanupCtx, w.requeueIsFree()))
}

// left returns how many more messages the sweep may take. Without that bound, its own copies would keep it going for
// ever.
func (w *holdSweep) left() int {
	if w.hasPriorities.Load() {
		return priorityShare*w.depth - w.taken
	}
	return w.depth - w.taken
}

func (w *holdSweep) isOver() bool {
	switch {
	case w.ctx.Err() != nil, w.ranDry, w.left() <= 0:
		return true
	case w.refused > maxRefusedReturns, w.foreign.seen >= maxForeign: // too many messages that it cannot move
		return true
	case w.costsForeignDeliveries():
		// The sweep has met foreign messages, and giving them back counts as a delivery. To sweep as seldom as
		// possible, read on past recent messages, and learn when the next one is due.
		return false
	case w.hasPriorities.Load(): // a recent message may have overtaken older ones, so it takes a whole batch of them
		return w.recent >= holdWindow
	}
	return w.recent > 0
}

// moveBatch takes up to size messages, and replaces the held ones among them.
func (w *holdSweep) moveBatch(size int) error {
	deliveries, err := w.reader.take(w.cleanupCtx, size)
	if err != nil {
		return err
	}
	w.taken += len(deliveries)
	w.ranDry = len(deliveries) < size
	var batch []*heldMessage
	for i := range deliveries {
		if m := w.examine(&deliveries[i]); m != nil {
			batch = append(batch, m)
		}
	}
	batch, err = w.replace(batch) // now only the messages whose copies were refused
	switch {
	case err != nil:
		return err
	case !w.requeueIsFree(): // before RabbitMQ 4.3
		return w.keepUntilReplaced(batch)
	case len(batch) > 0, w.hasPriorities.Load():
		// Copies were refused, or would overtake. Giving back is free here, so the caller goes on with a scan, which
		// takes the whole queue and gives the waiting messages back instead of renewing them.
		return errNotRenewed
	}
	return nil
}

// examine decodes a delivery, and updates the schedule and the count of recent messages. It returns nil for a foreign
// message.
func (w *holdSweep) examine(d *amqp.Delivery) *heldMessage {
	enqueued, _ := time.Parse(time.RFC3339Nano, headerText(d.Headers[headerRenewedAt])) // zero if it was never renewed
	m := &heldMessage{tag: d.DeliveryTag}
	m.read(d, w.queue)
	m.readCapture("") // parses the failure headers into m.capture; "" accepts those of any source
	if !w.isHeld(m.toStored(w.session.names, w.session.conn.server, w.queue, 0)) {
		w.skipForeign() // counts it; it stays unacknowledged, and goes back when the reader closes
		return nil
	}
	w.notePriority(m.priority)
	now := w.now()
	left := w.remaining(m.capture, now)
	if left <= 0 { // due, which includes a message without failure headers
		w.recent = 0
		return m
	}
	w.schedule.noteWaiting(now.Add(left), len(d.Body))
	if m.capture.FailedAt.After(enqueued) { // without a renewal, it was enqueued when it failed
		enqueued = m.capture.FailedAt
	}
	// A redelivered message does not count as recent. Those that a reader has given back come first, in any order, so
	// it says nothing about the ones behind it. And they may have spent deliveries, so all of them need renewing.
	if !d.Redelivered && w.schedule.noteEnqueued(enqueued, now) {
		w.recent++
	} else {
		w.recent = 0
	}
	return m
}

// replace copies the messages, and acknowledges those whose copies are stored. A due message that the source refuses is
// renewed instead. It returns the messages that no queue takes.
func (w *holdSweep) replace(batch []*heldMessage) (refused []*heldMessage, err error) {
	now := w.now()
	isWaiting := func(m *heldMessage) bool { return w.remaining(m.capture, now) > 0 }
	if err := w.copyAll(batch, isWaiting); err != nil {
		return nil, err
	}
	var unreturned []*heldMessage // due, but refused by the source
	for _, m := range batch {
		if !isWaiting(m) && errors.Is(m.err, broker.ErrRefused) {
			unreturned = append(unreturned, m)
		}
	}
	w.refused += len(unreturned)
	renewAll := func(*heldMessage) bool { return true }
	if err := w.copyAll(unreturned, renewAll); err != nil {
		return nil, err
	}
	var copied []uint64
	for _, m := range batch {
		switch {
		case m.err == nil:
			copied = append(copied, m.tag)
		case errors.Is(m.err, broker.ErrRefused):
			refused = append(refused, m)
		default:
			err = cmp.Or(err, m.err)
		}
	}
	return refused, cmp.Or(err, w.reader.ack(copied))
}

// copyAll renews or returns each message, and waits for the outcomes, which it stores in the messages. If the returner
// stops, it goes on waiting until cleanupCtx ends, unless the broker blocks publishers.
func (w *holdSweep) copyAll(batch []*heldMessage, renews func(*heldMessage) bool) error {
	outcomes := make(chan struct{}, len(batch))
	for _, m := range batch {
		done := func(err error) {
			m.err = err
			outcomes <- struct{}{}
		}
		if renews(m) {
			w.publishRenewal(&m.rawMessage, done)
		} else {
			w.publishReturn(&m.rawMessage, done)
		}
	}
	stopping := w.ctx.Done()
	for pending := len(batch); pending > 0; {
		select {
		case <-outcomes:
			pending--
		case <-stopping:
			if w.session.copies.isBlocked() {
				return w.ctx.Err()
			}
			stopping = nil // disables this case
		case <-w.cleanupCtx.Done():
			return w.cleanupCtx.Err()
		}
	}
	return nil
}

// keepUntilReplaced retries the copies of messages that no queue takes, and keeps the originals unacknowledged
// meanwhile. Giving them back would cost a delivery for each try.
func (w *holdSweep) keepUntilReplaced(batch []*heldMessage) (err error) {
	if len(batch) > 0 {
		w.session.notify(broker.Notice{Kind: broker.NoticeWarning, Text: "queue " + w.queue + " refuses copies, so some held messages " +
			"wait in this consumer, and those behind them can be late: " + unprefixedText(batch[0].err)})
	}
	for err == nil && len(batch) > 0 && wait.Sleep(w.ctx, refusedCopyPause) {
		if w.reader.ch.IsClosed() {
			return w.closedError()
		}
		batch, err = w.replace(batch)
	}
	return err
}

const (
	// minDepthForConsumer is the queue depth from which a consumer replaces basic.get, which costs a round trip for
	// each message. It is four of the largest batches, so that enough messages are left to fill that consumer, even if
	// other replicas take their batches first.
	minDepthForConsumer = 4 * holdWindow

	// batchArrivalWait is how long a consumer waits for a message that the queue had a moment ago.
	batchArrivalWait = time.Second
)

// batchReader takes batches of messages from the hold queue, which is a quorum queue. It never takes a message that its
// caller does not get. A [queueReader] reads ahead and gives the rest back, which can count as a delivery.
type batchReader struct {
	conn  *conn
	ch    *amqp.Channel
	queue string

	consumerSeq int    // numbers the consumers, so that each has its own tag
	prefetch    int    // as last set on ch
	ready       uint32 // a low estimate of the depth; 0 until basic.get has reported it
	unacked     int    // how many messages were taken and not acknowledged
	mayBuffer   bool   // the broker may buffer acknowledgements, which a close would lose: see ackBurst
}

// take returns up to n messages, and fewer only if no more are ready.
//
// A message on its way to a cancelled consumer goes back into the queue, and may count as delivered. So take uses a
// consumer only if the queue can fill its prefetch, and basic.get otherwise. A consumer whose prefetch is full is sent
// nothing more, because nothing is acknowledged before it is cancelled.
func (b *batchReader) take(ctx context.Context, n int) (batch []amqp.Delivery, err error) {
	defer func() { b.unacked += len(batch) }()
	for len(batch) < n {
		if b.ready >= minDepthForConsumer {
			b.ready /= 2 // a consumer learns no depth, so the estimate shrinks until basic.get reports it again
			rest, err := b.consume(ctx, n-len(batch))
			return append(batch, rest...), err
		}
		m, err := call(ctx, b.conn, func() (amqp.Delivery, error) {
			m, _, err := b.ch.Get(b.queue, manualAck)
			return m, err
		})
		if err != nil || m.DeliveryTag == 0 { // a tag of 0 means that the queue is empty
			return batch, refusedRead(b.queue, err)
		}
		batch = append(batch, m)
		b.ready = m.MessageCount
	}
	return batch, nil
}

// consume takes up to n messages with a consumer, and cancels it.
func (b *batchReader) consume(ctx context.Context, n int) (batch []amqp.Delivery, err error) {
	b.consumerSeq++
	// By this prefix, the command holdfast doctor tells a reader of Holdfast's from the consumer of a service.
	tag := fmt.Sprintf("holdfast sift %06d", b.consumerSeq)
	feed, err := b.subscribe(ctx, tag, n)
	if err != nil {
		return nil, err
	}
	for arriving := true; arriving && len(batch) < n; {
		select {
		case m, open := <-feed:
			if !open {
				return batch, nil // the broker has ended the consumer or the channel; the next request says why
			}
			batch = append(batch, m)
		case <-time.After(batchArrivalWait):
			arriving = false // another reader was faster; messages that the broker has sent still arrive below
		}
	}
	// For a quorum queue this is a plain cancel. The client then passes on what it has buffered, and closes feed.
	if err := cancelWithHandover(ctx, b.conn, b.ch, b.queue, queueQuorum, tag); err != nil {
		return batch, err
	}
	for m := range feed {
		batch = append(batch, m)
	}
	return batch, nil
}

func (b *batchReader) subscribe(ctx context.Context, tag string, prefetch int) (<-chan amqp.Delivery, error) {
	if prefetch != b.prefetch {
		if err := callErr(ctx, b.conn, func() error { return b.ch.Qos(prefetch, noByteLimit, perConsumer) }); err != nil {
			return nil, err
		}
		b.prefetch = prefetch
	}
	feed, err := call(ctx, b.conn, func() (<-chan amqp.Delivery, error) {
		return b.ch.Consume(b.queue, tag, manualAck, notExclusive, allowLocal, awaitReply, nil)
	})
	return feed, refusedRead(b.queue, err)
}

// ack acknowledges the given tags, which must ascend. If no other message stays unacknowledged, one frame covers them
// all.
func (b *batchReader) ack(tags []uint64) error {
	startTimeout := ackWriteTimeout(b.conn, ackTimeout) // drops the connection if the writes hang
	stopTimeout := startTimeout()
	defer stopTimeout()
	b.unacked -= len(tags)
	if b.unacked == 0 && len(tags) > 0 {
		return b.conn.preferConnError(b.ch.Ack(tags[len(tags)-1], andEarlier))
	}
	// Each tag takes a frame of its own, and so may each message that is still unacknowledged.
	b.mayBuffer = b.mayBuffer || len(tags)+b.unacked > ackBurst
	for _, tag := range tags {
		if err := b.ch.Ack(tag, onlyThis); err != nil {
			return b.conn.preferConnError(err)
		}
	}
	return nil
}

// close gives back the messages that were not acknowledged, and closes the channel. It nacks them only where that is
// free. On older brokers a nack would count as a delivery just as the close does, and would also change their order.
func (b *batchReader) close(ctx context.Context, nackIsFree bool) error {
	if b.unacked > 0 && nackIsFree {
		_ = b.ch.Nack(everyTag, andEarlier, withRequeue) // the close does the same if this fails
	}
	if b.mayBuffer {
		wait.Sleep(ctx, ackLinger) // time for the broker to pass the acknowledgements on to the queue
	}
	return closeChannel(ctx, b.conn, b.ch)
}

// A queue with the name <source>.hold may be another application's, or contain its messages. Those foreign messages
// must stay, and before RabbitMQ 4.3 each read of them counts towards a delivery limit.

const (
	// maxForeign is how many foreign messages a sweep skips in search of ours.
	maxForeign = 100

	// foreignPause is how long an unchanged queue of foreign messages is left alone, where reading them counts.
	foreignPause = time.Hour
)

// foreignMessages records what the last sweep has found of other clients' messages. They are given back and never
// replaced by a copy, because that would have another exchange, routing key and user.
type foreignMessages struct {
	seen         int
	aloneAtDepth atomic.Int64 // the queue's depth if all its messages were foreign, or 0
	aloneAt      time.Time    // when aloneAtDepth was set
	warn         sync.Once
}

// areAlone reports whether the queue had only foreign messages less than foreignPause ago, and still has the same
// depth.
func (f *foreignMessages) areAlone(depth int) bool {
	return f.aloneAtDepth.Load() == int64(depth) && time.Since(f.aloneAt) < foreignPause
}

// isHeld reports whether Holdfast has held m. Without failure headers (Capture), it must have come through Holdfast's
// exchange. With them, they must not name the hold queue as the place where m failed: then a service consumes that
// queue itself, and m is one of its retries.
func (r *holdReturner) isHeld(m *broker.Stored) bool {
	if m.Capture == nil && m.CaptureErr == nil {
		return m.Message.Origin.Exchange == r.session.names.Exchange()
	}
	return headerText(m.Message.Headers[broker.HeaderQueue]) != r.queue
}

// skipForeign counts somebody else's message, and warns once.
func (r *holdReturner) skipForeign() {
	r.foreign.seen++
	r.foreign.warn.Do(func() {
		warning := "queue " + r.queue + " has messages that Holdfast did not hold, and they stay there. " +
			"If it is somebody else's queue, rename it or the source: its consumers would take held messages"
		switch {
		case r.requeueIsFree(): // reading them does no harm
		case r.limited:
			warning += ". Each poll counts towards its delivery limit, so held messages now only come back with holdfast resume"
		default:
			warning += ". Each poll counts as a delivery of them, so a delivery limit in a policy can delete them"
		}
		r.session.notify(broker.Notice{Kind: broker.NoticeWarning, Text: warning})
	})
}

// costsForeignDeliveries reports whether the sweep has raised the delivery count of foreign messages.
func (r *holdReturner) costsForeignDeliveries() bool { return r.foreign.seen > 0 && !r.requeueIsFree() }

// pauseForForeign returns a pause that lasts until a held message is due, and at least an idle pause. It also records
// if the last sweep found only foreign messages.
func (r *holdReturner) pauseForForeign(last *holdSweep) time.Duration {
	if last.taken == r.foreign.seen {
		r.foreign.aloneAtDepth.Store(int64(last.depth))
		r.foreign.aloneAt = time.Now()
	}
	return max(r.schedule.idlePause(), r.schedule.nextDue.Sub(r.now()))
}

// Usually a [holdSweep] finds the messages that are due, and replaces each of the others by a copy at the end of the
// queue. This section is the fallback for when such copies do not work.

// scan takes the whole hold queue, returns the messages that are due, and gives the others back. It returns the pause
// before the next poll. It is used only on brokers where giving back counts no delivery, and only if the queue refuses
// copies, or copies with a high priority would stay ahead of all other messages.
func (r *holdReturner) scan() (time.Duration, error) {
	s := r.session
	refusedReturns := 0
	_, err := queueScanner{
		conn: s.conn, names: s.names, queue: r.queue, window: holdWindow, queueType: queueQuorum, copies: s.copies, cleanupCtx: r.cleanupCtx,
		pick: func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			return broker.Action{Verb: r.scanVerb(m)}, nil
		},
		publish: func(_ context.Context, raw *rawMessage, _ broker.Action, done func(error)) error {
			if r.remaining(raw.capture, r.now()) <= 0 {
				r.publishReturn(raw, done)
			} else {
				r.publishRenewal(raw, done)
			}
			return nil
		},
		onCopyFailed: func(_ *broker.Sifted, m *broker.Stored, err error) error {
			if r.remaining(m.Capture, r.now()) <= 0 {
				refusedReturns++
			}
			if errors.Is(err, broker.ErrRefused) && refusedReturns <= maxRefusedReturns {
				return nil
			}
			return err
		},
	}.run(r.ctx)
	if err != nil {
		return r.schedule.idlePause(), err
	}
	r.schedule.readSince = r.now() // however long it took, operators get the queue for a whole interval
	return r.schedule.untilNextSweep(r.now()), nil
}

// scanVerb decides about one message, and records when it is due. VerbCopy returns a message that is due, and renews
// one that is not. VerbKeep gives it back.
func (r *holdReturner) scanVerb(m *broker.Stored) broker.Verb {
	if !r.isHeld(m) {
		r.skipForeign()
		if r.foreign.seen >= maxForeign {
			return broker.VerbStop
		}
		return broker.VerbKeep
	}
	now := r.now()
	left := r.remaining(m.Capture, now)
	if left <= 0 {
		return broker.VerbCopy
	}
	r.schedule.noteWaiting(now.Add(left), len(m.Message.Body))
	if deliveries, _ := readCounter(m.Message.Headers[headerDeliveryCount]); deliveries > 0 {
		// A copy resets the count, which a delivery limit would act on.
		return broker.VerbCopy
	}
	return broker.VerbKeep
}
