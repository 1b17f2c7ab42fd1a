package awssqs

// A consumer cannot move or change an SQS message. So it sends a copy with failure headers (a [broker.Capture]), and
// deletes the original afterwards. The copy goes to the parked queue, to wait for a person; to the hold queue, to
// return later; or straight back to the source queue.

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/lease"
)

// pendingCopy is a copy that waits for its batch.
type pendingCopy struct {
	delivery *delivery // the original
	to       string    // the name of the queue
	out      *outgoing // the copy, as it is sent
	park     bool      // to is the parked queue
	fallback *outgoing // for a parked message: a copy without its own attributes, in case SQS rejects out
	done     func(error)
}

func (c pendingCopy) size() int { return c.out.size() }

// copyKind names the purpose of a copy. It prefixes the deduplication id, so that a FIFO queue drops a copy that is
// sent twice, but not another kind of copy of the same message.
type copyKind string

const (
	copyPark   copyKind = "park"
	copyHold   copyKind = "hold"
	copyBack   copyKind = "back"   // from the source straight back to it
	copyReturn copyKind = "return" // from the hold queue to the source
	copyRenew  copyKind = "renew"  // from the parked queue to itself
	copyScan   copyKind = "sift"   // by a scan (broker.Sifter), or a replay from a failure store
)

// StoreCopy sends a copy of d, and calls done with the outcome. It implements [lease.Transport]. For a held copy, it
// also schedules a poll of the hold queue for when the copy is due.
func (t *transport) StoreCopy(d *delivery, c lease.Copy, done func(error)) {
	pending := pendingCopy{delivery: d, to: t.sub.Queue, done: done}
	as, maxBytes := copyBack, t.maxHeldSize // the size that fits both the source and the hold queue
	switch c.To {
	case lease.ToHoldQueue, lease.ToDelayQueue: // this driver has no delay queues, so the hold queue serves both
		as = copyHold
		pending.to = t.broker.names.holdOf(t.sub.Queue)
		due := time.Now().Add(c.Wait)
		pending.done = func(err error) {
			if err == nil {
				t.heldUntil.Store(d.Raw.originalID(), due) // so that the poller does not trust an empty answer
				t.hold.PollIn(time.Until(due))
			}
			done(err)
		}
	case lease.ToParkedQueue:
		as = copyPark
		pending.to = t.broker.names.parkedOf(t.sub.Queue)
		pending.park = true
		maxBytes = t.source.sizeLimit(pending.to)
	}
	if err := t.buildCopy(&pending, c, as, maxBytes); err != nil {
		done(err)
		return
	}
	t.copies[pending.to].add(pending)
}

// buildCopy sets pending.out, and pending.fallback for a parked message. The copy gets a deduplication id of its own.
// Without one, a FIFO queue that deduplicates by content would take it for the original, and drop it.
func (t *transport) buildCopy(pending *pendingCopy, c lease.Copy, as copyKind, maxBytes int) error {
	m := pending.delivery.Raw
	dedup, group := string(as)+"-"+m.id, ""
	if pending.park && t.source.fifo {
		// Give the copy a message group of its own, instead of the original's (""). SQS would show an operator only the
		// first ten parked messages of a shared group.
		group = dedup
	}
	if m.deadLetterSourceARN != "" {
		// This consumer reads a dead-letter queue, and the origin is still the queue from which SQS moved the message.
		// Record the dead-letter queue instead: the counts are this consumer's, and a replay must return to it.
		c.Capture = new(*c.Capture) // a clone, which leaves the caller's unchanged
		c.Capture.Origin.Queue = t.sub.Queue
	}
	o, hasCapture, err := m.copyWithCapture(c.Capture, group, maxBytes, c.Wait)
	switch {
	case err != nil:
		return err
	case !hasCapture && !pending.park: // it would come back without its counts, and so could fail forever
		return unsupported("a copy with failure headers, for which the message leaves no room")
	case !hasCapture:
		t.warn(fmt.Sprintf("message %.100s is parked without failure headers (%s): its body leaves no room for them", m.originalID(), c.Capture.Reason))
	}
	o.dedup = dedup
	pending.out = o
	if !pending.park {
		return nil
	}
	if pending.fallback, err = m.copyBodyOnly(c.Capture, group, maxBytes); err == nil {
		pending.fallback.dedup = dedup
	}
	return err
}

// sendCopies sends a batch, and reports each outcome. If SQS rejects a parked copy, its fallback joins a later batch.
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
		case !c.park && isMessageRejected(err): // a retry would be refused too, but the message can still be parked
			c.done(unsupported("a copy that SQS refuses: %v", err))
		default:
			c.done(err)
		}
	}
}
