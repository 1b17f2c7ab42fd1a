package rabbitmq

import (
	"cmp"
	"errors"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// maxRefusedReturns ends a sweep whose source takes nothing. A few refusals may be about single messages.
	maxRefusedReturns = holdWindow / 2

	// refusedCopyPause is the time between two tries for a message that no queue takes.
	refusedCopyPause = 2 * time.Second

	// priorityShare: RabbitMQ 4.0 to 4.2 give at least one delivery in so many to the normal priority.
	priorityShare = 3
)

// errNotRenewed ends a sweep whose copies cannot get it through the queue.
var errNotRenewed = errors.New("rabbitmq: held messages cannot be renewed")

// holdSweep is one pass over the hold queue. It replaces each message that it takes with a confirmed copy: in
// the source if it is due, and otherwise at the end of the hold queue.
//
// Refused: giving a message back, even once. That can count towards a delivery limit, which a policy may set
// to 0 without our seeing it. It also hides the whole queue from operators until the pass ends.
type holdSweep struct {
	*holdReturner
	reader      *batchReader
	closedError func() error
	depth       int // when it began

	taken   int
	recent  int  // how many of the last messages did not need this sweep
	refused int  // returns
	ranDry  bool // another reader has some of the messages
}

// heldMessage is a message that a sweep has taken.
type heldMessage struct {
	rawMessage
	tag uint64
	err error // the outcome of its last copy
}

// run finishes its batch even if the returner stops.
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

// left is how many more messages it may take. Its own copies would keep it going for ever.
func (w *holdSweep) left() int {
	if w.hasPriorities.Load() {
		return priorityShare*w.depth - w.taken
	}
	return w.depth - w.taken
}

func (w *holdSweep) isOver() bool {
	switch {
	case w.ctx.Err() != nil, w.ranDry, w.left() <= 0, w.refused > maxRefusedReturns, w.foreign.seen >= maxForeign:
		return true
	case w.chargesForeign(): // it must learn when the next message is due
		return false
	case w.hasPriorities.Load(): // a recent message may have overtaken older ones
		return w.recent >= holdWindow
	}
	return w.recent > 0
}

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
	batch, err = w.replace(batch)
	switch {
	case err != nil:
		return err
	case !w.requeueIsFree():
		return w.keepUntilReplaced(batch)
	case len(batch) > 0, w.hasPriorities.Load():
		return errNotRenewed
	}
	return nil
}

// examine returns nil for somebody else's message.
func (w *holdSweep) examine(d *amqp.Delivery) *heldMessage {
	enqueued, _ := time.Parse(time.RFC3339Nano, headerText(d.Headers[headerRenewedAt])) // zero if it was never renewed
	m := &heldMessage{tag: d.DeliveryTag}
	m.read(d, w.queue)
	m.readCapture("")
	if !w.isHeld(m.toStored(w.session.names, w.session.conn.server, w.queue, 0)) {
		w.skipForeign()
		return nil
	}
	w.notePriority(m.priority)
	now := w.now()
	left := w.remaining(m.capture, now)
	if left <= 0 {
		w.recent = 0
		return m
	}
	w.schedule.noteWaiting(now.Add(left), len(d.Body))
	if m.capture.FailedAt.After(enqueued) {
		enqueued = m.capture.FailedAt
	}
	// Messages that a reader has given back come first, in any order, and may have spent deliveries.
	if !d.Redelivered && w.schedule.noteEnqueued(enqueued, now) {
		w.recent++
	} else {
		w.recent = 0
	}
	return m
}

// replace copies the messages, and removes those whose copies are stored. It returns those that no queue takes.
func (w *holdSweep) replace(batch []*heldMessage) (refused []*heldMessage, err error) {
	now := w.now()
	isWaiting := func(m *heldMessage) bool { return w.remaining(m.capture, now) > 0 }
	if err := w.copyAll(batch, isWaiting); err != nil {
		return nil, err
	}
	unreturned := slices.DeleteFunc(slices.Clone(batch), func(m *heldMessage) bool { return isWaiting(m) || !errors.Is(m.err, broker.ErrRefused) })
	w.refused += len(unreturned)
	if err := w.copyAll(unreturned, func(*heldMessage) bool { return true }); err != nil {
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

// copyAll renews or returns each message, and waits for the outcomes. An alarm makes it wait, unless the returner stops.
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
			if w.session.copies.watchdog.isPaused() {
				return w.ctx.Err()
			}
			stopping = nil
		case <-w.cleanupCtx.Done():
			return w.cleanupCtx.Err()
		}
	}
	return nil
}

// keepUntilReplaced waits with messages that no queue takes. Giving them back would cost a delivery for each try.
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
