package engine

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// A failed message normally waits for its next attempt in the broker, as a copy in a delay queue. Apart from
// StrictOrder, three cases keep the message in the consumer instead, unacknowledged and without occupying a handler:
//
//   - It is too large for a copy with failure headers (retryUncopied).
//   - The broker counts each delivery as an attempt, as SQS does, and giving the message back would cost it its
//     position among the messages of its key, or bring it to the broker's own limit (decide.Decision.Kept).
//   - A copy would let the later messages of its key pass it: see place.go.
//
// All go through keep. When the wait is over, the dispatcher takes the message, and runs it as a new job.

var errNoRoomForCopy = errors.New("a message is too large for a copy, and waits in the consumer for its next attempt")

// keptMessage is a delivery from its first wait in the consumer until it is settled. While it is in keptMessages, their
// lock guards it. Otherwise it belongs to the owner of its attempt.
type keptMessage struct {
	// Read-only.
	session *consumerSession
	since   time.Time // when it came, or when its first attempt here began
	flow    int       // see job

	failed    *job            // its last attempt, whose driverFacts have the failure headers for the next
	planned   decide.Decision // what the broker would have been told
	due       time.Time
	heldSince time.Time   // zero unless it waits in a hold
	lastCall  time.Time   // when that ended
	timer     *time.Timer // makes it ready; nil unless it waits for that
	isEarly   bool        // it is ready before its hold is over
}

// keptDelivery is a later attempt of a keptMessage. It has its own Message, because an abandoned handler may still read
// that of an earlier attempt.
type keptDelivery struct {
	broker.Delivery
	message broker.Message
}

func (d *keptDelivery) Message() *broker.Message { return &d.message }

// mayRetryUncopied reports whether a message that is too large for a copy may wait in the consumer, with its attempts
// counted in memory. It may not if:
//
//   - it is redelivered, because an earlier process may have spent those attempts already;
//   - the broker counts the attempts itself (caps.Attempts), so that a retry needs no copy;
//   - the broker serves one consumer at a time. The waiting message would fill the prefetch, and making room takes a
//     new subscription, which hands the queue to the next consumer.
func (s *consumerSession) mayRetryUncopied(f broker.Facts) bool {
	return !f.Redelivered && !s.caps.Attempts && !s.caps.SingleActive
}

// retryUncopied keeps a message that is too large for a copy until its next attempt, and reports whether it could.
//
// No copy is sent, but meanwhile the message is counted among those whose copy the broker has refused. The consumer
// already works around those: it renews its prefetch so that they do not block other messages, and a stop does not wait
// for them.
func (j *job) retryUncopied() bool {
	retriesFailure := j.decision.Fate == broker.FateDelay && j.err != nil // a delay can also come before any call
	if !retriesFailure || !j.facts.CanKeep {                              // CanKeep is the result of mayRetryUncopied
		return false
	}
	c := j.session.consumer
	now := time.Now()
	// The broker takes back a message that stays unacknowledged for too long. Count that time from the start of the
	// first attempt in this consumer: the handler's call (Took is its duration), unless the message was kept before.
	since := j.settleStart.Add(-j.facts.Took)
	if j.kept != nil {
		since = j.kept.since
	}
	if timeLeft := c.keepLimit() - now.Sub(since); j.decision.WholeWait() > timeLeft {
		return false
	}
	j.beginCopyWait(now)
	j.refusals++
	isFirstRefusal := j.refusals == 1
	c.copies.AddRefused(isFirstRefusal, errNoRoomForCopy)
	j.driverFacts.Oversize = true // so that later attempts do not try a copy again
	j.keep(since)
	return true
}

// defaultKeepLimit stays below RabbitMQ's consumer timeout of 30 minutes.
const defaultKeepLimit = 25 * time.Minute

// keepLimit is how long a message may stay here for its retries, before the broker would take it back.
func (c *Consumer) keepLimit() time.Duration {
	if learned := c.timeouts.attemptLimit(); learned > 0 { // the broker has taken one back before
		return learned
	}
	return defaultKeepLimit
}

// keep schedules the next attempt without the broker. The counters treat each attempt as a delivery, so this one counts
// as settled and the next as received.
func (j *job) keep(since time.Time) {
	c, now := j.session.consumer, time.Now()
	if j.kept == nil {
		j.kept = &keptMessage{session: j.session, since: since, flow: j.flow}
	}
	m := j.kept
	m.planned = j.decision
	j.decision = j.decision.InOneWait() // only delay queues need a long wait split into parts
	m.failed, m.due, m.lastCall = j, now.Add(j.decision.Wait), now
	if j.decision.Fate != broker.FateHold {
		m.heldSince = time.Time{}
	} else if m.heldSince.IsZero() {
		m.heldSince = now
	}
	j.driverFacts.Capture = newCapture(j, now) // the failure headers, for nextAttempt
	j.reportReplayOutcome()                    // whoever replayed the message may wait for this outcome
	c.counts.addReceived()                     // first, so that the message never stops counting as in flight
	c.counts.addSettled(j.decision.Fate)
	j.noteWait(j.driverFacts.Capture, m.due)
	j.emitFate()
	j.wait()
}

// wait hands j's message to the session's keptMessages, and makes the later ones of its key wait for it. If the session
// is ending, the message goes back to the broker.
func (j *job) wait() {
	s := j.session
	if j.keepable != nil {
		j.keepable.Keep() // the driver takes it out of the prefetch
	}
	s.consumer.keys.block(j)
	if !s.kept.add(j.kept) {
		s.giveBackKept(j.kept)
		return
	}
	s.bypassStuckCopies() // renews the prefetch if messages that are too large for a copy fill much of it
	s.reviewFullPrefetch()
}

// nextAttempt returns the job that the broker's redelivery would have given, with the counts from the failed attempt's
// headers. m has left keptMessages.
func (m *keptMessage) nextAttempt() *job {
	j := m.failed
	j.endCopyWait() // it no longer counts as refused, if retryUncopied has counted it so
	j.copyStart, j.refusals = time.Time{}, 0
	c := j.driverFacts.Capture // built by keep, so c.Attempt is already the next one
	original := j.delivery     // the driver's own, so that wrappers do not pile up
	if earlier, kept := original.(*keptDelivery); kept {
		original = earlier.Delivery
	}
	d := &keptDelivery{Delivery: original, message: *j.delivery.Message()}
	d.message.Attempt, d.message.Lap, d.message.Redelivered = c.Attempt, c.Lap, true
	// driverFacts normally come from the driver. No driver delivers this attempt, so they are made up here, and facts,
	// the input of the decisions, are derived from them as usual.
	next := &job{
		session: j.session, delivery: d, keepable: j.keepable, noted: j.noted, kept: m, place: j.place, flow: j.flow,
		driverFacts: broker.Facts{Capture: c, Oversize: j.driverFacts.Oversize, IsEarly: m.isEarly, FailedAlone: m.planned.FailedAlone},
	}
	if !j.facts.BrokerCounts { // a broker that counts deliveries as attempts has no separate count of crashes
		next.driverFacts.Crashes = c.Crashes
	}
	next.wasHeldHere = m.planned.Fate == broker.FateHold
	next.facts = j.session.factsOf(&d.message, &next.driverFacts)
	next.facts.KeepsPlace = j.facts.KeepsPlace
	next.facts.CanKeep = j.facts.CanKeep
	next.facts.Deliveries = j.facts.Deliveries // the broker's count, which a wait in the consumer does not raise
	next.applyNote()
	return next
}

// attemptAtStop returns m as a job that is only given back.
func (m *keptMessage) attemptAtStop() *job {
	j := m.nextAttempt()
	if !m.failed.mayRunEarly() { // a copy carries the rest
		j.facts.RemainingDelay = max(time.Until(m.due), 0)
	}
	if j.place.lost == "" && j.goesBackAsCopy() {
		j.place.lost = lostToStop
	}
	return j
}

// giveBackKept gives a message back that has waited in a session which is ending. The attempts that were counted in
// memory survive only in a copy's headers, so it makes one where that loses nothing.
func (s *consumerSession) giveBackKept(m *keptMessage) {
	j := m.attemptAtStop()
	if s.driver.Err() != nil || !j.goesBackAsCopy() {
		j.recordFate(broker.FateRelease) // the end of the session gives it back
		return
	}
	if !s.singleActive.pauseHandsOver() {
		s.pauseFlow() // or the copy would come straight back
	}
	j.requeue()
}

// goesBackAsCopy reports whether j has waited in the consumer, and should become a copy at a stop. On a broker that
// keeps an order, that takes the threat of its delivery limit.
func (j *job) goesBackAsCopy() bool {
	losesNoOrder := j.session.caps.Order == broker.OrderNone || j.facts.BrokerCounts
	return j.kept != nil && !j.facts.Oversize && losesNoOrder && decide.Requeue(&j.facts).Stamped
}

// giveBackAllKept gives back the messages that still wait, for a dispatcher that cannot do so.
func (s *consumerSession) giveBackAllKept() {
	for _, m := range s.kept.close() {
		s.giveBackKept(m)
	}
}

// reclaimKept makes all messages that wait in the consumer pending, each before the rest of its key. The session is
// ending.
func (d *dispatcher) reclaimKept() {
	d.reclaimWaiting()
	var first, rest pendingJobs
	for _, m := range d.session.kept.close() {
		first = append(first, m.attemptAtStop())
	}
	for _, j := range d.pending {
		if j.kept != nil {
			first = append(first, j)
		} else {
			rest = append(rest, j)
		}
	}
	d.pending = append(first, rest...)
}

// keptMessages are the messages that wait in a session for their next attempt. It implements optional.HeldInPlace.
type keptMessages struct {
	consumer *Consumer

	// These are read for each message, without the lock.
	count      atomic.Int32
	readyCount atomic.Int32

	leaving atomic.Int32 // how many are giving up their places, and not yet settled
	isOver  atomic.Bool  // the session has ended

	mu     sync.Mutex
	all    []*keptMessage // in the order of their last calls
	ready  []*keptMessage // those that may run
	closed bool           // the session is ending
	oldest time.Duration  // the longest that one had been here when its wait ended
}

// add reports false if the session is ending.
func (k *keptMessages) add(m *keptMessage) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return false
	}
	k.all = append(k.all, m)
	k.count.Add(1)
	m.isEarly = false
	if !m.due.After(time.Now()) {
		k.makeReady(m)
		return true
	}
	var timer *time.Timer
	timer = time.AfterFunc(time.Until(m.due), func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		if slices.Contains(k.all, m) && m.timer == timer { // it was not stopped or replaced meanwhile
			k.makeReady(m)
		}
	})
	m.timer = timer
	return true
}

// makeReady ends the wait of m. The lock is held.
func (k *keptMessages) makeReady(m *keptMessage) {
	m.stopTimer()
	m.isEarly = m.due.After(time.Now())
	k.ready = append(k.ready, m)
	// Only the first wakes the dispatcher, since each wake-up puts off the brake's next probe.
	if k.readyCount.Add(1) == 1 {
		k.consumer.wakeDispatcher()
	}
}

func (m *keptMessage) stopTimer() {
	if m.timer != nil {
		m.timer.Stop()
		m.timer = nil
	}
}

func (k *keptMessages) hasReady() bool { return k.readyCount.Load() > 0 }

// takeReady returns the next attempt of the message that has been ready longest, or nil.
func (k *keptMessages) takeReady() *job {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.ready) == 0 {
		return nil
	}
	m := k.ready[0]
	m.isEarly = m.due.After(time.Now()) // its hold may have ended during a halt
	k.remove(m)
	return m.nextAttempt()
}

// takeAll removes the messages that match, and returns them.
func (k *keptMessages) takeAll(match func(*keptMessage) bool) (taken []*keptMessage) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, m := range k.all {
		if match(m) {
			taken = append(taken, m)
		}
	}
	for _, m := range taken {
		k.remove(m)
	}
	return taken
}

// takeLapsed removes the messages that the broker has taken back, and returns them. It asks the driver without the lock.
func (k *keptMessages) takeLapsed() []*keptMessage {
	k.mu.Lock()
	deliveries := make(map[*keptMessage]broker.Delivery, len(k.all))
	for _, m := range k.all {
		deliveries[m] = m.failed.delivery
	}
	k.mu.Unlock()
	maps.DeleteFunc(deliveries, func(_ *keptMessage, d broker.Delivery) bool { return !d.Lapsed() })
	return k.takeAll(func(m *keptMessage) bool { return deliveries[m] != nil })
}

// remove takes m out. The lock is held.
func (k *keptMessages) remove(m *keptMessage) {
	m.stopTimer()
	k.oldest = max(k.oldest, time.Since(m.since)) // at the broker's timeout, it may be running or have lapsed
	isIt := func(other *keptMessage) bool { return other == m }
	k.all, k.ready = slices.DeleteFunc(k.all, isIt), slices.DeleteFunc(k.ready, isIt)
	k.count.Add(-1)
	k.readyCount.Store(int32(len(k.ready))) //nolint:gosec // no more than a few prefetches
}

// close removes all messages, and refuses further ones.
func (k *keptMessages) close() []*keptMessage {
	k.mu.Lock()
	k.closed = true
	k.mu.Unlock()
	return k.takeAll(func(*keptMessage) bool { return true })
}

// EachHeld implements optional.HeldInPlace.
func (k *keptMessages) EachHeld(visit func(optional.Held) (runEarly bool)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, m := range k.all {
		if m.heldSince.IsZero() {
			continue
		}
		mayRunEarly := m.timer != nil && m.failed.mayEndEarly(m.planned)
		if visit(optional.Held{Since: m.heldSince, LastCall: m.lastCall, MayRunEarly: mayRunEarly, IsChosen: m.isEarly}) {
			k.makeReady(m)
		}
	}
}

// idleCount is how many deliveries in flight only wait: for their next attempt, behind such a one, or for a broker that
// accepts no copies. Nobody waits for those.
func (c *Consumer) idleCount() int {
	n := c.copies.NotWorthWaiting()
	s := c.session.Load()
	if s == nil {
		return n
	}
	s.kept.mu.Lock()
	defer s.kept.mu.Unlock()
	for _, m := range s.kept.all {
		if m.failed.refusals == 0 { // otherwise n has it already
			n++
		}
	}
	return n + c.keys.blockedLoad(s, 0).behind
}
