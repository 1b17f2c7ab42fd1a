package awssqs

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
	parked    string // for messages that the source no longer accepts
}

// heldMessage is a message in its hold.
type heldMessage struct {
	*rawMessage
	capture *broker.Capture
}

type holdPoller = hold.Poller[heldMessage]

func newHoldPoller(t *transport, url, parked string) *holdPoller {
	return hold.NewPoller(&holdQueue{t, url, parked}, hold.Config{
		Name: nameOf(url), Warn: t.warn, Idle: t.broker.conf.Lease,
		ForeignIdle: time.Hour,               // SQS counts each poll towards their owner's redrive policy
		MaxHide:     2 * t.broker.conf.Lease, // an operator's scan waits for as long
		HeadStart:   2 * pollWait,            // with less, the poller and a scan can fall into step
	})
}

// Receive does not believe one empty answer while a message is known to be due: the next poll is a lease away.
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
	for _, id := range overdue { // somebody else has taken them
		r.transport.heldUntil.Delete(id)
	}
	return nil, until, nil
}

func (r *holdQueue) receiveOnce() (list []hold.Message[heldMessage], until time.Time, err error) {
	t := r.transport
	got, age, err := t.client.receive(context.Background(), receiveRequest{url: r.url, maxMessages: maxBatch, visibility: t.broker.conf.Lease, wait: pollWait})
	for _, raw := range got {
		h := heldMessage{rawMessage: parseRawMessage(raw, true)}
		h.capture, _ = h.readCapture("")
		t.client.clock.observe(h.sent)
		due := h.sent.Add(cmp.Or(time.Duration(h.packed.Wait)*time.Millisecond, t.sub.Hold))
		left := due.Sub(t.client.clock.now())
		t.heldUntil.Delete(h.originalID())
		if left > 0 && h.heldFor(t.sub.Queue) {
			t.heldUntil.Store(h.originalID(), time.Now().Add(left))
		}
		list = append(list, hold.Message[heldMessage]{Raw: h, Receipt: h.receipt, Left: left, Foreign: !h.heldFor(t.sub.Queue)})
	}
	return list, time.Now().Add(lease.SafeDuration(t.broker.conf.Lease) - age), err
}

// heldFor reports whether a consumer of queue has held the message. The name of a hold queue does not prove that.
func (l *rawMessage) heldFor(queue string) bool {
	c, unreadable := l.readCapture("")
	return unreadable != nil || l.packed.Wait > 0 || c != nil && nameOf(c.Origin.Queue) == nameOf(queue)
}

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

// Return copies all at the same time: an outage may have left thousands. Those of one group of a FIFO queue go one after
// the other, and stay behind one that fails.
func (r *holdQueue) Return(due []hold.Message[heldMessage], until time.Time) (copied []string, err error) {
	groups := map[string][]heldMessage{}
	for _, m := range due {
		group := m.Raw.id
		if r.transport.source.fifo {
			group = m.Raw.originalGroup()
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
			r.transport.session.Notify(broker.NoticeReturned, h.captureID())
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
// failure headers.
func (r *holdQueue) copyToSourceOrPark(h heldMessage) (parked bool, err error) {
	forms, err := h.returnCopies()
	if err != nil {
		return false, err
	}
	err = r.transport.client.sendFirstAccepted(context.Background(), r.transport.source.url, forms...)
	if !isMessageRejected(err) {
		return false, err
	}
	if failed := r.park(h); failed != nil {
		return false, failed
	}
	r.transport.warn(fmt.Sprintf("held message %.100s is parked, since its queue does not take it back: %v", h.originalID(), err))
	return true, nil
}

func (r *holdQueue) park(h heldMessage) error {
	t := r.transport
	c := broker.Capture{ID: newID(), Attempt: 1, Origin: h.origin(t.sub.Queue)}
	if h.capture != nil {
		c = *h.capture
	}
	c.Reason = broker.ReasonOversize
	dedup, group := string(copyPark)+"-"+h.id, ""
	if t.source.fifo {
		group = dedup
	}
	most := t.source.sizeLimit(t.broker.names.parkedOf(t.sub.Queue))
	o, _, err := h.copyWithCapture(&c, group, most, 0)
	if err != nil {
		return err
	}
	body, err := h.copyBodyOnly(&c, group, most)
	if err != nil {
		return err
	}
	o.dedup, body.dedup = dedup, dedup
	return t.client.sendFirstAccepted(context.Background(), r.parked, o, body)
}

// returnCopies returns the copies to try on the source: one as it was held, and one with minimal failure headers.
func (h heldMessage) returnCopies() ([]*outgoing, error) {
	p := *h.packed
	p.Folded = nil
	p.Wait = 0
	o, err := h.copyWith(&p, "")
	if err != nil {
		return nil, err
	}
	forms := []*outgoing{o}
	if h.capture != nil {
		lean := minimalCapture(h.capture)
		less, whole, err := h.copyWithCapture(&lean, "", o.size()-1, 0)
		if err != nil {
			return nil, err
		}
		if whole {
			forms = append(forms, less)
		}
	}
	for _, o := range forms {
		o.dedup = string(copyReturn) + "-" + h.id
	}
	return forms, nil
}
