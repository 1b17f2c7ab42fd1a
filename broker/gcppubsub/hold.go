package gcppubsub

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// holdPollInterval is how often to poll for waiting messages that ended sessions left behind. A session knows when its own
	// are due.
	holdPollInterval = 10 * time.Second

	// maxPollBatch is the most messages that one poll pulls.
	maxPollBatch = 500

	// maxPostpone is the longest that messages not yet due are hidden when there are more than maxPollBatch, so that the next poll
	// gets others.
	maxPostpone = 60 * time.Second

	// pollBackoff is the pause after a failed poll, and between polls for hidden messages.
	pollBackoff = time.Second

	// reappearGrace is how long to keep polling for a hidden message after it should have reappeared.
	reappearGrace = 3 * time.Second
)

// holdPoller returns the messages of a hold or delay queue when they are due. It polls, releases those that are not due,
// and sleeps. It keeps no leases meanwhile: they would need renewing for hours, and an operator must be able to take
// the messages.
type holdPoller struct {
	transport *transport
	queue     ownQueue
	notifies  bool // whether to report that a held message is back
	dueTimes  chan time.Time
	warnOnce  sync.Once // for failed

	warnForeign sync.Once

	reappearAt []time.Time // when hidden messages reappear; used only by poll
	unacked    []string    // the ack ids of originals that were copied and not removed; used only by poll
}

func newHoldPoller(t *transport, p ownQueue, tells bool) *holdPoller {
	return &holdPoller{transport: t, queue: p, notifies: tells, dueTimes: make(chan time.Time, maxConcurrentCalls)}
}

// schedulePoll tells a queue's hold poller that a copy is waiting there.
func (t *transport) schedulePoll(at ownQueue, due time.Time) {
	for _, r := range t.pollers {
		if r.queue == at {
			select {
			case r.dueTimes <- due:
			default: // enough wake-ups are queued, and it will find this copy itself
			}
		}
	}
}

func (r *holdPoller) run() {
	next := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		timer.Reset(time.Until(next))
		select {
		case due := <-r.dueTimes:
			if due.Before(next) {
				next = due
			}
		case <-timer.C:
			next = r.poll()
		case <-r.transport.session.Done():
			return
		}
	}
}

// poll sends due messages back, and says when to poll again.
func (r *holdPoller) poll() time.Time {
	t := r.transport
	if r.recordFailedAcks(r.acknowledge(r.unacked)) != nil { // each poll would copy the same messages once more
		return time.Now().Add(pollBackoff)
	}
	ctx, cancel := t.conn.withTimeout(t.sessionCtx)
	defer cancel()
	until := time.Now().Add(ownAckDeadline)
	list, err := t.conn.pull(ctx, r.queue.subscription(), maxPollBatch, true)
	if err != nil {
		r.warnFailure(classify("poll "+r.queue.subscription(), "pubsub.subscriptions.consume", err))
		return time.Now().Add(pollBackoff)
	}
	list, full := r.filterOwn(list)
	next := time.Now().Add(holdPollInterval)
	var due []*pubsubpb.ReceivedMessage
	early := map[int32][]string{} // by how long to hide them
	for _, m := range list {
		t.clock.observe(m.GetMessage())
		wait := dueAt(m.GetMessage()).Sub(t.clock.now())
		if wait <= 0 {
			due = append(due, m)
			continue
		}
		hidden := postponeSeconds(wait, full)
		early[hidden] = append(early[hidden], m.GetAckId())
		if at := time.Now().Add(wait); at.Before(next) {
			next = at
		}
	}
	for seconds, ids := range early {
		t.conn.modifyAckDeadline(t.sessionCtx, r.queue.subscription(), ids, seconds)
		if seconds > 0 {
			r.reappearAt = append(r.reappearAt, time.Now().Add(time.Duration(seconds)*time.Second))
		}
	}
	if len(due) > 0 && !r.returnDue(due, until) {
		return time.Now().Add(pollBackoff)
	}
	if full || len(due) > 0 {
		return time.Now()
	}
	return r.nextPoll(next)
}

// nextPoll is when to poll again: at next, or earlier if a hidden message reappears. Each poll pulls everything visible
// again, so it avoids needless ones.
func (r *holdPoller) nextPoll(next time.Time) time.Time {
	now := time.Now()
	r.reappearAt = slices.DeleteFunc(r.reappearAt, func(at time.Time) bool { return now.Sub(at) > reappearGrace })
	for _, at := range r.reappearAt {
		if soon := now.Add(pollBackoff); at.Before(soon) {
			at = soon
		}
		if at.Before(next) {
			next = at
		}
	}
	return next
}

// warnFailure warns once of a fault that an operator must fix. The end of the connection is seen elsewhere, and a queue that
// is missing is found by a probe.
func (r *holdPoller) warnFailure(err error) {
	if broker.Permanent(err) || isAny(err, broker.ErrUnrouted, broker.ErrRefused) {
		r.warnOnce.Do(func() { r.warn(err) })
	}
}

func (r *holdPoller) warn(err error) {
	r.transport.warn("what waits in " + r.queue.id + " cannot come back now: " + err.Error())
}

// postponeSeconds is how many seconds to hide a message that is due after wait. It goes no further than that, and
// rounds to steps so that one call covers many messages.
func postponeSeconds(wait time.Duration, full bool) int32 {
	const step = 10 * time.Second
	switch wait = min(wait, maxPostpone); {
	case !full:
		return 0
	case wait > step:
		wait = wait.Truncate(step)
	}
	return int32((wait + time.Second - 1) / time.Second)
}

// dueAt is when a copy should go back, by the service's clock. A copy without a wait goes at once.
func dueAt(m *pubsubpb.PubsubMessage) time.Time {
	ms, err := strconv.ParseInt(m.GetAttributes()[attrWait], 10, 64)
	if err != nil {
		return legacyDueAt(m)
	}
	return m.GetPublishTime().AsTime().Add(time.Duration(ms) * time.Millisecond)
}

// returnDue publishes copies to the -back subscription, and removes the originals once they are kept there. Messages that
// it cannot return stay. until is when their leases end.
func (r *holdPoller) returnDue(list []*pubsubpb.ReceivedMessage, until time.Time) (all bool) {
	t := r.transport
	back := t.verifiers[backSuffix]
	instance, err := back.currentInstance()
	if err != nil {
		r.warnFailure(err)
		r.releaseUncopied(list, nil)
		return false
	}
	results := make(chan string, len(list))
	for _, m := range list {
		t.goLimited(func() {
			if !time.Now().Before(until) { // another session may have returned it
				results <- ""
				return
			}
			copied := copyOf(m.GetMessage(), copyHeaders(m.GetMessage().GetAttributes(), allHeaders))
			if _, err := back.send(t.sessionCtx, copied); err != nil {
				r.warnFailure(err)
				results <- ""
				return
			}
			results <- m.GetAckId()
		})
	}
	var stored []string
	for range list {
		if id := <-results; id != "" {
			stored = append(stored, id)
		}
	}
	if len(stored) > 0 && back.await(instance) != nil {
		stored = nil
	}
	r.remove(stored, until)
	r.notifyReturned(list, stored)
	if len(stored) == len(list) {
		return true
	}
	r.releaseUncopied(list, stored)
	return false
}

// remove removes originals whose copies are kept. An original that is not removed in time may come twice.
func (r *holdPoller) remove(ids []string, until time.Time) {
	t := r.transport
	if err := r.recordFailedAcks(t.conn.retryFailedIDs(r.acknowledge(ids), until, r.acknowledge)); err != nil && t.conn.alive() {
		r.warn(classify("acknowledge in "+r.queue.subscription(), "pubsub.subscriptions.consume", err))
	}
}

func (r *holdPoller) acknowledge(ids []string) map[string]error {
	return r.transport.conn.acknowledge(r.queue.subscription(), ids)
}

// recordFailedAcks keeps the failed acknowledgements that can still succeed, and returns the error of one of them.
func (r *holdPoller) recordFailedAcks(failed map[string]error) (why error) {
	r.unacked = nil
	for id, err := range failed {
		if !isPermanent(err) {
			r.unacked, why = append(r.unacked, id), err
		}
	}
	return why
}

func (r *holdPoller) notifyReturned(list []*pubsubpb.ReceivedMessage, stored []string) {
	if !r.notifies {
		return
	}
	for _, m := range list {
		if c, _ := readCapture(m.GetMessage().GetAttributes(), r.transport.source.queue); c != nil && slices.Contains(stored, m.GetAckId()) {
			r.transport.session.Notify(broker.NoticeReturned, c.ID)
		}
	}
}

func (r *holdPoller) releaseUncopied(list []*pubsubpb.ReceivedMessage, stored []string) {
	gone := map[string]bool{}
	for _, id := range stored {
		gone[id] = true
	}
	var kept []string
	for _, m := range list {
		if !gone[m.GetAckId()] {
			kept = append(kept, m.GetAckId())
		}
	}
	r.transport.conn.modifyAckDeadline(context.Background(), r.queue.subscription(), kept, 0)
}
