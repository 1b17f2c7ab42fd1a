package awssqs

// A consumer holds a message that it cannot process yet: it sends a copy to the source queue's hold queue, and deletes
// the original. A [hold.Poller] in each consumer receives these copies, hides those that are not due, and sends the
// others back to the source. This file makes the poller's calls to SQS. A "lease" is a visibility timeout.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/hold"
	"github.com/holdfast-mq/holdfast/internal/driver/lease"
)

// pollWait is how long a poll of the hold queue waits: a receive that does not wait asks only some of the servers that
// a queue is spread over.
const pollWait = time.Second

// holdQueue implements [hold.Queue]. The end of the session interrupts no request: its outcome would be unknown, and
// could cause a duplicate copy.
type holdQueue struct {
	transport *transport
	url       string
	parked    string // the URL of the parked queue, for messages that the source no longer accepts
}

// heldMessage is a message from the hold queue, with its failure headers if they can be read.
type heldMessage struct {
	*rawMessage
	capture *broker.Capture
}

type holdPoller = hold.Poller[heldMessage]

func newHoldPoller(t *transport, url, parked string) *holdPoller {
	return hold.NewPoller(&holdQueue{t, url, parked}, hold.Config{
		Name: nameOf(url), Warn: t.warn, Idle: t.broker.conf.Lease,
		// Poll rarely if the queue has only another client's messages: each receive brings them closer to the limit at
		// which SQS dead-letters them.
		ForeignIdle: time.Hour,
		// An operator's scan of the hold queue must wait for hidden messages, so none is hidden for longer at once.
		MaxHide: 2 * t.broker.conf.Lease,
		// The poller leaves a reappearing message visible for this long, so that such a scan can get it first. With
		// less, the polls of the two can fall into step.
		HeadStart: 2 * pollWait,
	})
}

// Receive polls the hold queue, and says until when the messages stay hidden. SQS can answer with nothing although it
// has messages, and the next poll is a whole lease away. So Receive polls up to confirmingEmpties times if a message
// should be there: [transport.heldUntil] maps the id of each held message that this session knows of to its due time.
func (r *holdQueue) Receive(ctx context.Context) (list []hold.Message[heldMessage], until time.Time, err error) {
	began := time.Now()
	if list, until, err = r.receiveOnce(); len(list) > 0 || err != nil {
		return list, until, err
	}
	var overdue []any
	for id, due := range r.transport.heldUntil.Range {
		if due.(time.Time).Before(began) {
			overdue = append(overdue, id)
		}
	}
	for tries := 1; tries < confirmingEmpties && len(overdue) > 0 && ctx.Err() == nil; tries++ {
		if list, until, err = r.receiveOnce(); len(list) > 0 || err != nil {
			return list, until, err
		}
	}
	for _, id := range overdue { // they never came, so somebody else has taken them
		r.transport.heldUntil.Delete(id)
	}
	return nil, until, nil
}

// receiveOnce receives one batch, and works out how long each message must still wait. It keeps [transport.heldUntil]
// up to date for Receive.
func (r *holdQueue) receiveOnce() (list []hold.Message[heldMessage], until time.Time, err error) {
	t := r.transport
	got, age, err := t.client.receive(context.Background(), receiveRequest{url: r.url, maxMessages: maxBatch, visibility: t.broker.conf.Lease, wait: pollWait})
	for _, raw := range got {
		const keepEnvelopes = true // no handler sees the message here
		held := heldMessage{rawMessage: parseRawMessage(raw, keepEnvelopes)}
		held.capture, _ = held.readCapture(anyQueue) // unreadable headers must not keep it from returning
		t.client.clock.observe(held.sent)            // the estimate of SQS's clock, by which sent is measured
		// The copy normally records its own wait. Otherwise this consumer's setting applies.
		wait := cmp.Or(time.Duration(held.packed.Wait)*time.Millisecond, t.sub.Hold)
		due := held.sent.Add(wait)
		left := due.Sub(t.client.clock.now())
		t.heldUntil.Delete(held.originalID())
		if left > 0 && held.heldFor(t.sub.Queue) {
			t.heldUntil.Store(held.originalID(), time.Now().Add(left))
		}
		list = append(list, hold.Message[heldMessage]{Raw: held, Receipt: held.receipt, Left: left, Foreign: !held.heldFor(t.sub.Queue)})
	}
	// age is the part of the lease that has already passed. SafeDuration leaves a margin for latency.
	return list, time.Now().Add(lease.SafeDuration(t.broker.conf.Lease) - age), err
}

// heldFor reports whether a consumer of queue has held the message. The queue's name does not prove that: another
// client may use a queue that is named like a hold queue. The proof is in the packed attribute, where Holdfast keeps
// its own data. If that cannot be read, the message still counts as Holdfast's, since it has the attribute.
func (msg *rawMessage) heldFor(queue string) bool {
	c, err := msg.readCapture(anyQueue)
	// Only a held copy has a Wait. Without one, its failure headers must name the queue.
	if err != nil || msg.packed.Wait > 0 {
		return true
	}
	return c != nil && nameOf(c.Origin.Queue) == nameOf(queue)
}

// Hide sets visibility timeouts, by receipt handle. It ignores failures, after which a lease ends by itself.
func (r *holdQueue) Hide(leases map[string]time.Duration) {
	var changes []visibilityChange
	for receipt, d := range leases {
		changes = append(changes, visibilityChange{receipt, ceilSeconds(d)})
	}
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	for batch := range slices.Chunk(changes, maxBatch) {
		_ = r.transport.client.changeVisibility(ctx, r.url, batch)
	}
}

func (r *holdQueue) Delete(receipts []string) []error {
	return r.transport.client.deleteBatch(context.Background(), r.url, receipts)
}

// Return copies the due messages to the source, and returns the receipt handles of those that may now be deleted. It
// copies in parallel, because an outage may have left thousands. The messages of one FIFO group go one after the other,
// and stop at the first that fails. No copy begins after until.
func (r *holdQueue) Return(due []hold.Message[heldMessage], until time.Time) (copied []string, err error) {
	groups := map[string][]heldMessage{}
	for _, m := range due {
		group := m.Raw.id // on a standard queue, each message goes by itself
		if r.transport.source.fifo {
			group = m.Raw.originalGroup() // the one that it has in the source
		}
		groups[group] = append(groups[group], m.Raw)
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	for _, group := range groups {
		all.Go(func() {
			receipts, failed := r.returnInOrder(group, until)
			mu.Lock()
			defer mu.Unlock()
			copied = append(copied, receipts...)
			err = cmp.Or(err, failed)
		})
	}
	all.Wait()
	return copied, err
}

func (r *holdQueue) returnInOrder(group []heldMessage, until time.Time) (copied []string, err error) {
	for _, h := range group {
		if time.Now().After(until) {
			break
		}
		parked, err := r.copyToSourceOrPark(h)
		if err != nil {
			return copied, err
		}
		copied = append(copied, h.receipt)
		if !parked {
			r.transport.session.Notify(broker.NoticeReturned, h.captureID()) // tells the consumer that the hold is over
		}
	}
	return copied, nil
}

func (h heldMessage) captureID() string {
	if h.capture == nil {
		return ""
	}
	return h.capture.ID
}

// copyToSourceOrPark copies a held message to the source, or parks it if the source rejects it even with minimal
// failure headers (the record of why and how often it has failed).
func (r *holdQueue) copyToSourceOrPark(h heldMessage) (parked bool, err error) {
	forms, err := h.returnCopies()
	if err != nil {
		return false, err
	}
	err = r.transport.client.sendFirstAccepted(context.Background(), r.transport.source.url, forms...)
	if !isMessageRejected(err) { // it is sent, or the error is not the message's fault
		return false, err
	}
	if failed := r.park(h); failed != nil {
		return false, failed
	}
	r.transport.warn(fmt.Sprintf("held message %.100s is parked, since its queue does not take it back: %v", h.originalID(), err))
	return true, nil
}

// park copies a held message to the parked queue. If SQS rejects the copy, it sends the body without the message's own
// attributes.
func (r *holdQueue) park(h heldMessage) error {
	t := r.transport
	c := broker.Capture{ID: newID(), Attempt: 1, Origin: h.origin(t.sub.Queue)} // in case it has no readable ones
	if h.capture != nil {
		c = *h.capture
	}
	c.Reason = broker.ReasonOversize       // the reason for any message whose copy a queue does not take
	dedup := string(copyPark) + "-" + h.id // the same if this is repeated, so a FIFO queue drops the second copy
	group := ""
	if t.source.fifo {
		group = dedup // a group of its own: SQS shows an operator only ten messages of a FIFO group
	}
	maxBytes := t.source.sizeLimit(t.broker.names.parkedOf(t.sub.Queue))
	full, _, err := h.copyWithCapture(&c, group, maxBytes, noWait)
	if err != nil {
		return err
	}
	bodyOnly, err := h.copyBodyOnly(&c, group, maxBytes)
	if err != nil {
		return err
	}
	full.dedup, bodyOnly.dedup = dedup, dedup
	return t.client.sendFirstAccepted(context.Background(), r.parked, full, bodyOnly)
}

// returnCopies returns the copies to try on the source: one as it was held, and one with minimal failure headers.
func (h heldMessage) returnCopies() ([]*outgoing, error) {
	packed := *h.packed
	packed.Folded = nil // these attributes were unfolded when it was read, and copyWith folds them again if necessary
	packed.Wait = 0     // it is no longer held
	const sameGroup = ""
	o, err := h.copyWith(&packed, sameGroup)
	if err != nil {
		return nil, err
	}
	forms := []*outgoing{o}
	if h.capture != nil {
		minimal := minimalCapture(h.capture)
		maxBytes := o.size() - 1 // a second form helps only if it is smaller
		smaller, hasCapture, err := h.copyWithCapture(&minimal, sameGroup, maxBytes, noWait)
		if err != nil {
			return nil, err
		}
		if hasCapture { // otherwise it got smaller only by losing its counts, and could be held without end
			forms = append(forms, smaller)
		}
	}
	for _, o := range forms {
		o.dedup = string(copyReturn) + "-" + h.id // so that a FIFO queue drops a repeated return
	}
	return forms, nil
}
