package awssqs

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/lease"
)

// pendingCopy is a copy that waits for its batch.
type pendingCopy struct {
	delivery *delivery
	to       string
	out      *outgoing
	park     bool
	fallback *outgoing // of a parked message: the body alone, where SQS refuses more
	done     func(error)
}

func (c pendingCopy) size() int { return c.out.size() }

// copyKind names the purpose of a copy. It prefixes the deduplication id on a FIFO queue.
type copyKind string

const (
	copyPark   copyKind = "park"
	copyHold   copyKind = "hold"
	copyBack   copyKind = "back"
	copyReturn copyKind = "return"
	copyScan   copyKind = "sift"
)

// StoreCopy implements [lease.Transport].
func (t *transport) StoreCopy(d *delivery, c lease.Copy, done func(error)) {
	w := pendingCopy{delivery: d, to: t.sub.Queue, done: done}
	as, most := copyBack, t.maxHeldSize
	switch c.To {
	case lease.ToHoldQueue, lease.ToDelayQueue:
		as, w.to = copyHold, t.broker.names.holdOf(t.sub.Queue)
		at := time.Now().Add(c.Wait)
		w.done = func(err error) {
			if err == nil {
				t.heldUntil.Store(d.Raw.originalID(), at)
				t.hold.PollIn(time.Until(at))
			}
			done(err)
		}
	case lease.ToParkedQueue:
		as, w.to, w.park = copyPark, t.broker.names.parkedOf(t.sub.Queue), true
		most = t.source.sizeLimit(w.to)
	}
	if err := t.buildCopy(&w, c, as, most); err != nil {
		done(err)
		return
	}
	t.copies[w.to].add(w)
}

// buildCopy makes the copy of a message. The copy has its own deduplication id: a FIFO queue that deduplicates by content
// would drop it.
func (t *transport) buildCopy(w *pendingCopy, c lease.Copy, as copyKind, most int) error {
	m := w.delivery.Raw
	dedup, group := string(as)+"-"+m.id, ""
	if w.park && t.source.fifo {
		group = dedup // in a shared group, an operator would see only the first ten
	}
	if m.deadLetterSourceARN != "" { // its origin is the queue where it died, but its counts and its replay belong to this one
		c.Capture = new(*c.Capture)
		c.Capture.Origin.Queue = t.sub.Queue
	}
	o, whole, err := m.copyWithCapture(c.Capture, group, most, c.Wait)
	switch {
	case err != nil:
		return err
	case !whole && !w.park:
		return unsupported("a copy with failure headers, for which the message leaves no room")
	case !whole:
		t.warn(fmt.Sprintf("message %.100s is parked without failure headers (%s): its body leaves no room for them", m.originalID(), c.Capture.Reason))
	}
	o.dedup, w.out = dedup, o
	if !w.park {
		return nil
	}
	if w.fallback, err = m.copyBodyOnly(c.Capture, group, most); err == nil {
		w.fallback.dedup = dedup
	}
	return err
}

// sendCopies sends copies.
func (t *transport) sendCopies(url string, batch []pendingCopy) {
	list := make([]*outgoing, len(batch))
	for i, c := range batch {
		list[i] = c.out
	}
	// A stop does not interrupt this: accepted work is finished.
	for i, err := range t.client.sendBatch(context.Background(), url, list) {
		c := batch[i]
		switch m := c.delivery.Raw; {
		case c.fallback != nil && isMessageRejected(err):
			t.warn(fmt.Sprintf("message %.100s is parked without its %d attributes: %v", m.originalID(), len(m.attributes), err))
			c.out = c.fallback
			c.fallback = nil
			t.copies[c.to].add(c)
		case !c.park && isMessageRejected(err): // it will be refused again, and can still be parked
			c.done(unsupported("a copy that SQS refuses: %v", err))
		default:
			c.done(err)
		}
	}
}
