package awssqs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/lease"
)

// pollWait is how long a poll of the hold queue waits: a receive that does not wait asks only some of the servers that
// a queue is spread over.
const pollWait = time.Second

// visibilityLag is how long after its visibility timeout ends a message is sure to be visible.
const visibilityLag = 200 * time.Millisecond

// scanHeadStart is how long a message that is not due stays visible before the next poll. A scan that waits for it asks
// once in pollWait. With less, the two can fall into step, and the scan comes second every time.
const scanHeadStart = 2 * pollWait

// holdPoller returns held messages to their source. It polls the hold queue, hides messages that are not due, and copies
// and deletes those that are. SQS cannot peek, so each poll receives all visible messages.
//
// A message is hidden for two leases at most, so that an operator's scan, which waits for as long, gets each of them
// before its time.
type holdPoller struct {
	transport *transport
	url       string
	parked    string // for messages that the source no longer accepts
	lease     time.Duration
	schedule  holdSchedule

	undeleted atomic.Pointer[string] // the receipt of a message that was copied and could not be deleted
	warned    bool                   // since the last successful receive; used only by poll

	warnForeign sync.Once
}

func newHoldPoller(t *transport, url, parked string) *holdPoller {
	return &holdPoller{transport: t, url: url, parked: parked, lease: t.broker.conf.Lease, schedule: newHoldSchedule()}
}

func (r *holdPoller) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	idle := time.Now()
	for {
		select {
		case <-timer.C:
			r.schedule.dropDue(time.Now())
			ours, foreign := r.poll()
			r.releaseForeign(foreign)
			if idle = time.Now().Add(r.lease); ours == 0 && len(foreign) > 0 {
				idle = time.Now().Add(foreignPollInterval)
			}
		case <-r.schedule.changed:
		case <-r.transport.session.Done():
			return
		}
		timer.Reset(time.Until(r.schedule.next(idle)))
	}
}

// poll handles all visible messages. An error ends it, and the next poll tries again. It counts our messages, and
// returns the others, which are still hidden.
func (r *holdPoller) poll() (ours int, foreign []visibilityChange) {
	for len(foreign) < maxForeign && r.transport.session.Err() == nil && r.retryFailedDelete() {
		// Finish even if the session ends: an interrupted request has an unknown outcome, and could cause a duplicate copy.
		list, age, err := r.transport.client.receive(context.Background(), r.pollRequest())
		switch {
		case err == nil:
			r.warned = false
		case errors.Is(err, broker.ErrPermission), errors.Is(err, broker.ErrRefused):
			r.warnStuck(err)
		}
		if len(list) == 0 {
			break
		}
		until := time.Now().Add(lease.SafeDuration(r.lease) - age)
		due, later, others := r.partition(list)
		ours, foreign = ours+len(due)+len(later), append(foreign, others...)
		r.postpone(later)
		r.returnDue(due, until)
	}
	return ours, foreign
}

// warnStuck warns once each time that the hold queue stops working: nothing else shows it.
func (r *holdPoller) warnStuck(err error) {
	if !r.warned {
		r.transport.warn("held messages do not come back: " + err.Error())
	}
	r.warned = true
}

// isRetryableDelete reports whether a deletion has failed and can still succeed.
func isRetryableDelete(err error) bool {
	return errors.Is(err, broker.ErrPermission) || errors.Is(err, broker.ErrUnreachable)
}

// retryFailedDelete repeats a deletion that failed. While it keeps failing, each poll would copy the same messages once more.
func (r *holdPoller) retryFailedDelete() bool {
	receipt := r.undeleted.Load()
	if receipt == nil {
		return true
	}
	err := r.transport.client.deleteBatch(context.Background(), r.url, []string{*receipt})[0]
	if isRetryableDelete(err) {
		r.warnStuck(err)
		return false
	}
	r.undeleted.Store(nil)
	return true
}

func (r *holdPoller) pollRequest() receiveRequest {
	return receiveRequest{url: r.url, maxMessages: maxBatch, visibility: r.lease, wait: pollWait}
}

// heldMessage is a message in its hold.
type heldMessage struct {
	*rawMessage
	capture *broker.Capture
	due     time.Time // by the SQS clock, so local clock steps do not affect it
}

// partition separates the due messages from the rest. It waits for none, since that would delay the whole batch.
func (r *holdPoller) partition(list []types.Message) (due, later []heldMessage, foreign []visibilityChange) {
	for _, raw := range list {
		h := heldMessage{rawMessage: parseRawMessage(raw, true)}
		if !h.heldFor(r.transport.sub.Queue) {
			foreign = append(foreign, visibilityChange{h.receipt, 0})
			continue
		}
		h.capture, _ = h.readCapture("")
		r.transport.client.clock.observe(h.sent)
		wait := cmp.Or(time.Duration(h.packed.Wait)*time.Millisecond, r.transport.sub.Hold)
		if h.due = h.sent.Add(wait); r.until(h.due) > 0 {
			later = append(later, h)
		} else {
			due = append(due, h)
		}
	}
	return due, later, foreign
}

func (r *holdPoller) until(due time.Time) time.Duration {
	return due.Sub(r.transport.client.clock.now())
}

// postpone hides messages that are not due, and schedules the next poll for them.
func (r *holdPoller) postpone(list []heldMessage) {
	if len(list) == 0 {
		return
	}
	changes := make([]visibilityChange, len(list))
	for i, h := range list {
		hidden, look := r.nextPoll(r.until(h.due))
		r.schedule.add(time.Now().Add(look))
		changes[i] = visibilityChange{h.receipt, ceilSeconds(hidden)}
	}
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	_ = r.transport.client.changeVisibility(ctx, r.url, changes) // else the lease ends by itself
}

// nextPoll says how long to hide a message that is due in left, and when to poll for it again. An operator's scan gets a
// head start, but that makes no message late.
func (r *holdPoller) nextPoll(left time.Duration) (hidden, look time.Duration) {
	hidden = time.Duration(ceilSeconds(min(left, 2*r.lease))) * time.Second
	return hidden, max(hidden+visibilityLag, min(hidden+scanHeadStart, left))
}

// returnDue copies held messages to the source and then deletes them, all at the same time: an outage may have left
// thousands. Those of one group of a FIFO queue go one after the other. A message that was not copied stays, with those of
// its group behind it, until its lease ends.
func (r *holdPoller) returnDue(list []heldMessage, until time.Time) {
	lines := map[string][]heldMessage{}
	for _, h := range list {
		line := h.id
		if r.transport.source.fifo {
			line = h.originalGroup()
		}
		lines[line] = append(lines[line], h)
	}
	var (
		all  sync.WaitGroup
		once sync.Once // report only the first failure
	)
	for _, line := range lines {
		all.Go(func() {
			for _, h := range line {
				if err := r.returnOne(h, until); err != nil {
					once.Do(func() { r.warnFailure(err) })
					return
				}
			}
		})
	}
	all.Wait()
}

func (r *holdPoller) returnOne(h heldMessage, until time.Time) error {
	if time.Now().After(until) {
		return nil // another consumer may have it
	}
	parked, err := r.copyToSourceOrPark(h)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	// A message that is not deleted comes back twice, marked by its failure headers.
	if isRetryableDelete(r.transport.client.deleteWithRetry(ctx, r.url, h.receipt, until)) {
		r.undeleted.Store(&h.receipt)
	}
	if !parked {
		r.transport.session.Notify(broker.NoticeReturned, h.captureID())
	}
	return nil
}

func (h heldMessage) captureID() string {
	if h.capture == nil {
		return ""
	}
	return h.capture.ID
}

// copyToSourceOrPark copies a held message to the source, or parks it if the source rejects it even with minimal
// failure headers.
func (r *holdPoller) copyToSourceOrPark(h heldMessage) (parked bool, err error) {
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

func (r *holdPoller) park(h heldMessage) error {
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
	p.Folded, p.Wait = nil, 0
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

func (r *holdPoller) warnFailure(err error) {
	if r.transport.session.Err() == nil {
		r.transport.warn("a held message could not be returned and stays: " + err.Error())
	}
}
