package rabbitmq

// This file is one sweep of the hold queue. hold.go says what a sweep does, and when.
//
// Each copy says when it was enqueued. A message that was enqueued recently needs no sweep yet, and nor do those behind
// it, so a sweep usually ends there (see [holdSchedule]).

import (
	"cmp"
	"errors"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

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
		} else if err := w.publishReturn(w.cleanupCtx, &m.rawMessage, done); err != nil {
			done(err)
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
