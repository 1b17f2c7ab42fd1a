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
	// lookEvery is how often to look for waiting messages that ended sessions left behind. A session knows when its own are
	// due.
	lookEvery = 10 * time.Second

	// perLook is how many messages are taken in hand at once.
	perLook = 500

	// nap is the longest that messages not yet due are hidden when there are more than perLook, so that the next look gets
	// others.
	nap = 60 * time.Second

	// breath is the pause after a look that failed, and between looks for hidden messages.
	breath = time.Second

	// linger is how long to keep looking for a hidden message after it should have reappeared.
	linger = 3 * time.Second
)

// returner returns what waits in a place once it is due. Nothing is kept in hand while it waits: extending a lease for hours
// is a poor way to wait, and an operator must be able to take the messages. It looks, gives back what is not due, and
// sleeps.
type returner struct {
	lender *lender
	place  place
	tells  bool // whether to report that a held message is back
	news   chan time.Time
	once   sync.Once // for failed

	warnForeign sync.Once

	wakes []time.Time // when hidden messages reappear; used only by look
	owed  []string    // the ack ids of originals that were copied and not removed; used only by look
}

func newReturner(l *lender, p place, tells bool) *returner {
	return &returner{lender: l, place: p, tells: tells, news: make(chan time.Time, callsAtOnce)}
}

// expect tells a place's returner that a copy is waiting there.
func (l *lender) expect(at place, due time.Time) {
	for _, r := range l.returners {
		if r.place == at {
			select {
			case r.news <- due:
			default: // enough wake-ups are queued, and it will find this copy itself
			}
		}
	}
}

func (r *returner) run() {
	next := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		timer.Reset(time.Until(next))
		select {
		case due := <-r.news:
			if due.Before(next) {
				next = due
			}
		case <-timer.C:
			next = r.look()
		case <-r.lender.loans.Done():
			return
		}
	}
}

// look returns what is due, and says when to look again.
func (r *returner) look() time.Time {
	l := r.lender
	if r.owe(r.acknowledge(r.owed)) != nil { // each look would copy the same messages once more
		return time.Now().Add(breath)
	}
	ctx, cancel := l.conn.bounded(l.over)
	defer cancel()
	until := time.Now().Add(placeDeadline)
	list, err := l.conn.pull(ctx, r.place.subscription(), perLook, true)
	if err != nil {
		r.failed(classify("look into "+r.place.subscription(), "pubsub.subscriptions.consume", err))
		return time.Now().Add(breath)
	}
	list, full := r.own(list)
	next := time.Now().Add(lookEvery)
	var due []*pubsubpb.ReceivedMessage
	early := map[int32][]string{} // by how long to hide them
	for _, m := range list {
		l.clock.saw(m.GetMessage())
		wait := dueAt(m.GetMessage()).Sub(l.clock.now())
		if wait <= 0 {
			due = append(due, m)
			continue
		}
		hidden := napFor(wait, full)
		early[hidden] = append(early[hidden], m.GetAckId())
		if at := time.Now().Add(wait); at.Before(next) {
			next = at
		}
	}
	for seconds, ids := range early {
		l.conn.lease(l.over, r.place.subscription(), ids, seconds)
		if seconds > 0 {
			r.wakes = append(r.wakes, time.Now().Add(time.Duration(seconds)*time.Second))
		}
	}
	if len(due) > 0 && !r.returns(due, until) {
		return time.Now().Add(breath)
	}
	if full || len(due) > 0 {
		return time.Now()
	}
	return r.soonest(next)
}

// soonest is when to look again: at next, or earlier if a hidden message reappears. Each look pulls everything visible
// again, so it avoids needless ones.
func (r *returner) soonest(next time.Time) time.Time {
	now := time.Now()
	r.wakes = slices.DeleteFunc(r.wakes, func(at time.Time) bool { return now.Sub(at) > linger })
	for _, at := range r.wakes {
		if soon := now.Add(breath); at.Before(soon) {
			at = soon
		}
		if at.Before(next) {
			next = at
		}
	}
	return next
}

// failed warns once of a fault that an operator must fix. The end of the connection is seen elsewhere, and a place that is
// missing is found by a probe.
func (r *returner) failed(err error) {
	if broker.Permanent(err) || isAny(err, broker.ErrUnrouted, broker.ErrRefused) {
		r.once.Do(func() { r.warn(err) })
	}
}

func (r *returner) warn(err error) {
	r.lender.warn("what waits in " + r.place.id + " cannot come back now: " + err.Error())
}

// napFor is how many seconds to hide a message that is due after wait. It goes no further than that, and rounds to steps so
// that one call covers many messages.
func napFor(wait time.Duration, full bool) int32 {
	const step = 10 * time.Second
	switch wait = min(wait, nap); {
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

// returns publishes copies to where the session takes them from, and removes the originals once they are kept there.
// Messages that it cannot return stay. until is when their leases end.
func (r *returner) returns(list []*pubsubpb.ReceivedMessage, until time.Time) (all bool) {
	l := r.lender
	back := l.provers[backSuffix]
	mark, err := back.before()
	if err != nil {
		r.failed(err)
		r.giveBack(list, nil)
		return false
	}
	results := make(chan string, len(list))
	for _, m := range list {
		l.work(func() {
			if !time.Now().Before(until) { // another session may have returned it
				results <- ""
				return
			}
			copied := copyOf(m.GetMessage(), carried(m.GetMessage().GetAttributes(), keeping))
			if _, err := back.send(l.over, copied); err != nil {
				r.failed(err)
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
	if len(stored) > 0 && back.await(mark) != nil {
		stored = nil
	}
	r.remove(stored, until)
	r.tell(list, stored)
	if len(stored) == len(list) {
		return true
	}
	r.giveBack(list, stored)
	return false
}

// remove removes originals whose copies are kept. An original that is not removed in time may come twice.
func (r *returner) remove(ids []string, until time.Time) {
	l := r.lender
	if err := r.owe(l.conn.insist(r.acknowledge(ids), until, r.acknowledge)); err != nil && l.conn.alive() {
		r.warn(classify("acknowledge in "+r.place.subscription(), "pubsub.subscriptions.consume", err))
	}
}

func (r *returner) acknowledge(ids []string) map[string]error {
	return r.lender.conn.acknowledge(r.place.subscription(), ids)
}

// owe keeps the failed acknowledgements that can still succeed, and returns the error of one of them.
func (r *returner) owe(failed map[string]error) (why error) {
	r.owed = nil
	for id, err := range failed {
		if !permanent(err) {
			r.owed, why = append(r.owed, id), err
		}
	}
	return why
}

func (r *returner) tell(list []*pubsubpb.ReceivedMessage, stored []string) {
	if !r.tells {
		return
	}
	for _, m := range list {
		if c, _ := capture(m.GetMessage().GetAttributes(), r.lender.source.queue); c != nil && slices.Contains(stored, m.GetAckId()) {
			r.lender.loans.Notify(broker.NoticeReturned, c.ID)
		}
	}
}

func (r *returner) giveBack(list []*pubsubpb.ReceivedMessage, stored []string) {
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
	r.lender.conn.lease(context.Background(), r.place.subscription(), kept, 0)
}
