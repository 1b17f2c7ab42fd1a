package engine

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// strictQueue has the unsettled messages of a session with StrictOrder. A message is active while its handler runs or
// it is being settled, and otherwise idle. An idle message is ready if it may start. Only the oldest of each key can be
// ready or active. A message with the empty key has no order. The session's dispatcher starts the ready ones.
//
// A failed message stays here until its next attempt. If it must go back to the broker meanwhile, the consumer's
// retries (a retryMemory) keeps its counts until it is delivered again.
//
// mu guards the fields below it, and those of each strictMessage that change.
type strictQueue struct {
	session *consumerSession
	changed chan struct{} // has a token if the dispatcher should check the queue again

	mu       sync.Mutex
	byKey    map[string][]*strictMessage // oldest first; without the empty key
	idle     map[*strictMessage]struct{} // all that are not active
	failed   map[*strictMessage]struct{} // all with a retry
	ready    []*strictMessage            // idle ones that may start, oldest first
	active   int                         // how many run or are being settled
	arrivals int                         // numbers the messages
	closed   bool                        // the session is ending, which gives all unsettled messages back to the broker
	held     map[*strictMessage]struct{} // those whose last attempt ended in a hold that may end early

	inherited  map[string]storedRetry // by recordID: what an earlier consumer has left in the crash record
	hasUnsaved bool                   // the record is behind: see strict_counts.go
}

// strictMessage is a delivery that stays in the consumer through all its attempts.
type strictMessage struct {
	queue    *strictQueue
	received *job // the delivery as it arrived; it never runs itself, but each attempt is a copy of it
	key      string
	arrival  int

	retry *retryState // nil before the first failure
	timer *time.Timer // makes it ready; nil unless it waits for its next attempt

	// While it is held.
	heldSince time.Time
	lastCall  time.Time // when that ended
	isEarly   bool      // the attempt that is ready or active comes before the end of its hold
}

func byArrival(a, b *strictMessage) int { return cmp.Compare(a.arrival, b.arrival) }

func newStrictQueue(s *consumerSession) *strictQueue {
	q := &strictQueue{session: s, changed: make(chan struct{}, 1), byKey: map[string][]*strictMessage{}, idle: map[*strictMessage]struct{}{}}
	q.failed = map[*strictMessage]struct{}{}
	q.held = map[*strictMessage]struct{}{}
	return q
}

func (q *strictQueue) unlockAndSignal() {
	q.mu.Unlock()
	select {
	case q.changed <- struct{}{}:
	default:
	}
}

func (q *strictQueue) add(j *job, key string) {
	q.mu.Lock()
	defer q.unlockAndSignal()
	if q.closed {
		q.session.abandon(1) // only counts it as released; the end of the session gives it back
		return
	}
	q.arrivals++
	m := &strictMessage{queue: q, received: j, key: key, arrival: q.arrivals}
	q.idle[m] = struct{}{}
	if key != "" {
		q.byKey[key] = append(q.byKey[key], m)
	}
	if len(q.byKey[key]) <= 1 { // it is the oldest of its key, or has no key
		q.scheduleOldest(m)
	}
}

// scheduleOldest schedules a message that has become the oldest of its key, with its counts of attempts and holds if it
// has failed here before and went back to the broker. The lock is held.
func (q *strictQueue) scheduleOldest(m *strictMessage) {
	m.retry = q.session.consumer.retries.take(m)
	m.applyNotedWait()
	q.inherit(m)
	q.schedule(m)
}

// lapsePollInterval is how often a waiting message checks whether it has lapsed, that is, whether the broker wants it
// back. A rebalance on Kafka waits for that.
const lapsePollInterval = time.Second

// schedule makes m ready when its next attempt is due. It also does so if the broker has taken m back, so that the
// dispatcher gives it up. The lock is held.
func (q *strictQueue) schedule(m *strictMessage) {
	q.trackHold(m)
	m.isEarly = false
	if m.isDue() || m.received.delivery.Lapsed() {
		q.makeReady(m)
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(min(time.Until(m.retry.due), lapsePollInterval), func() {
		q.mu.Lock()
		defer q.unlockAndSignal()
		if m.timer == timer { // it was not stopped or replaced meanwhile
			q.schedule(m)
		}
	})
	m.timer = timer
}

// makeReady ends the wait of m. The lock is held.
func (q *strictQueue) makeReady(m *strictMessage) {
	m.stopTimer()
	i, _ := slices.BinarySearchFunc(q.ready, m, byArrival)
	q.ready = slices.Insert(q.ready, i, m)
}

func (m *strictMessage) stopTimer() {
	if m.timer != nil {
		m.timer.Stop()
		m.timer = nil
	}
}

// peek returns the oldest message that may start, or nil. It stays ready until the dispatcher calls begin.
func (q *strictQueue) peek() *strictMessage {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.ready) == 0 {
		return nil
	}
	return q.ready[0]
}

// begin makes a ready message active.
func (q *strictQueue) begin(m *strictMessage) {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.ready, m)  // nearly always the first
	copy(q.ready[1:], q.ready[:i]) // remove it by moving the earlier ones, which are few
	q.ready[0] = nil
	q.ready = q.ready[1:]
	delete(q.idle, m)
	q.active++
}

// retryLater ends an attempt. The message stays the oldest of its key, so the later ones go on waiting.
func (q *strictQueue) retryLater(m *strictMessage, retry *retryState) {
	q.mu.Lock()
	defer q.unlockAndSignal()
	q.active--
	q.hasUnsaved = q.hasUnsaved || m.retry != retry
	m.retry, retry.isInherited = retry, false
	m.lastCall = time.Now()
	q.failed[m] = struct{}{}
	if q.closed {
		q.session.consumer.retries.save(m)
		q.session.abandon(1)
		return
	}
	q.idle[m] = struct{}{}
	q.schedule(m)
}

// finish removes an active message, and schedules the next of its key.
func (q *strictQueue) finish(m *strictMessage) {
	q.mu.Lock()
	defer q.unlockAndSignal()
	q.active--
	q.hasUnsaved = q.hasUnsaved || m.retry != nil
	delete(q.failed, m)
	delete(q.held, m)
	if waiting := q.byKey[m.key]; len(waiting) > 1 {
		waiting[0] = nil // that is m; let it be collected
		q.byKey[m.key] = waiting[1:]
		q.scheduleOldest(waiting[1])
	} else {
		delete(q.byKey, m.key)
	}
}

// hasWaiting reports whether a message waits for an active one of its key. q is nil without StrictOrder.
func (q *strictQueue) hasWaiting() bool {
	if q == nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, messages := range q.byKey {
		if _, idle := q.idle[messages[0]]; !idle && len(messages) > 1 {
			return true
		}
	}
	return false
}

// waitsFor reports whether the queue is held up by the active message m: no message may start, and one waits behind m.
func (q *strictQueue) waitsFor(m *strictMessage) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.ready) == 0 && len(q.byKey[m.key]) > 1
}

func (q *strictQueue) count() (all, active int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.idle) + q.active, q.active
}

// takeIdle removes all idle messages other than except, which may be nil. It returns their jobs, oldest first.
func (q *strictQueue) takeIdle(except *strictMessage) (jobs []*job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := func(m *strictMessage) bool {
		_, idle := q.idle[m]
		return idle && m != except
	}
	q.ready = slices.DeleteFunc(q.ready, taken)
	for key, waiting := range q.byKey {
		q.byKey[key] = slices.DeleteFunc(waiting, taken)
		if len(q.byKey[key]) == 0 {
			delete(q.byKey, key)
		}
	}
	for _, m := range slices.SortedFunc(maps.Keys(q.idle), byArrival) {
		if !taken(m) {
			continue
		}
		m.stopTimer()
		delete(q.held, m)
		delete(q.idle, m)
		delete(q.failed, m)
		q.session.consumer.retries.save(m)
		jobs = append(jobs, m.received)
	}
	return jobs
}

// close leaves the waiting messages to the end of the session.
func (q *strictQueue) close() {
	q.mu.Lock()
	q.closed = true
	clear(q.held)
	q.mu.Unlock()
	q.session.abandon(len(q.takeIdle(nil)))
}

// With StrictOrder, a failed message waits for its retry in the consumer, because a copy would return behind later
// messages. So the queue keeps in memory what that copy's headers would have held.
//
// Here a job is one attempt. Its driverFacts are what the driver has said about the delivery, and its facts are derived
// from those for the policy.

// retryState has a failed message's counts and the time of its next attempt.
type retryState struct {
	capture *broker.Capture // the failure headers
	due     time.Time
	held    bool // it waits in a hold that may end early
	outage  bool // a dependency seems to be down, which a plain Hold does not say

	isPostponed bool // it waits in a hold that the handler has timed
	failedAlone bool // see [broker.Settlement]
	isInherited bool // it is from an earlier consumer, which the message may have crashed since
}

// hasRunHere reports whether this consumer has judged m's crashes, at an earlier attempt.
func (m *strictMessage) hasRunHere() bool { return m.retry != nil && !m.retry.isInherited }

// attemptDelivery is a strictMessage as one attempt sees it. It has its own Message, because the handler of an earlier
// attempt may have timed out and still be reading that attempt's.
type attemptDelivery struct {
	broker.Delivery
	owner   *strictMessage
	message broker.Message
	endRun  func() // nil unless the run is noted as a possible crash: see strict.go
}

func (d *attemptDelivery) Message() *broker.Message { return &d.message }

// Settle settles the delivery. A driver may delay acknowledgements to send them in batches, but the next message of the
// key starts only after this one's. So if nothing else can run, Settle has them sent at once.
func (d *attemptDelivery) Settle(s broker.Settlement, done func(error)) {
	q := d.owner.queue
	d.Delivery.Settle(s, done)
	if acks, ok := q.session.driver.(optional.AckBatcher); ok && q.waitsFor(d.owner) {
		acks.FlushAcks()
	}
}

// newAttempt returns the job for the message's next attempt.
func (m *strictMessage) newAttempt() (*job, *attemptDelivery) {
	j := *m.received
	d := &attemptDelivery{Delivery: j.delivery, owner: m, message: *j.delivery.Message()}
	if m.retry != nil { // make it look as if the broker had delivered a copy with these failure headers
		c := m.retry.capture
		d.message.Attempt = c.Attempt
		d.message.Lap = c.Lap
		d.message.Redelivered = true
		j.driverFacts.Capture = c
		if m.hasRunHere() {
			j.driverFacts.Crashes = c.Crashes
		}
		j.wasHeldHere = m.retry.held || m.retry.isPostponed
		j.driverFacts.FailedAlone, j.driverFacts.IsEarly = m.retry.failedAlone, false
		j.facts = j.session.factsOf(&d.message, &j.driverFacts)
	}
	// Waiting in the consumer needs no copy, so the broker's limits on copies do not apply: any delay or hold is
	// possible, and no header is too large. To stamp is to write a crash into a copy's headers, which is not needed.
	j.facts.KeepsPlace = true
	j.facts.CanDelay = true
	j.facts.CanHold = true
	j.facts.CanStamp = true
	j.facts.Oversize = false
	j.facts.Unstamped = false
	j.delivery = d
	j.strict = d
	if m.retry != nil {
		j.applyNote()
	}
	// A nil wake could mean that the handler runs on the dispatcher's goroutine, and failLostHandler would then end the
	// session if the handler hangs. Here it always has a goroutine of its own, and there is nobody to wake.
	j.wake = func() {}
	return &j, d
}

// endRecordedRun takes back the note that this run may have crashed the process. d is nil without StrictOrder.
func (d *attemptDelivery) endRecordedRun() {
	if d != nil && d.endRun != nil {
		d.endRun()
	}
}

// comesBack reports whether a message with this fate runs again.
func comesBack(fate broker.Fate) bool {
	return fate == broker.FateDelay || fate == broker.FateHold || fate == broker.FateRelease
}

// retryInPlace keeps a message in the consumer if it is to run again under StrictOrder, and reports whether it did. The
// counters treat each attempt as a delivery, so this one counts as settled and the next as received.
func (j *job) retryInPlace() bool {
	d := j.strict
	fate := j.decision.Fate
	if d == nil || !comesBack(fate) {
		return false
	}
	// Kafka's driver can do the waiting, outside the prefetch and without counting crashes. But the consumer's condition
	// must see the messages that are held for an outage, so that a pod which cannot work gives up its partitions.
	isOutage := j.mayEndEarly(j.decision) && j.result.IsOutage()
	if j.driverFacts.KeepsPlace && fate != broker.FateRelease && !isOutage {
		return false
	}
	// A held message may run early, to test the dependency. If it is held again without a new lap, its old hold goes
	// on, with the same due time. Only its trace hears of the attempt.
	if j.isHeldAgain() && d.owner.retry != nil {
		j.endSpan(j.newEvent(EventHeld, time.Until(d.owner.retry.due), j.err))
		d.owner.queue.retryLater(d.owner, d.owner.retry)
		return true
	}
	isPostponed := fate == broker.FateHold && !j.mayEndEarly(j.decision)
	j.decision = j.decision.InOneWait() // a broker may need several delays for one long wait, but a timer does not
	j.settleStart = time.Now()
	retry := &retryState{capture: newCapture(j, j.settleStart), due: j.settleStart.Add(j.decision.Wait)}
	retry.held, retry.failedAlone = j.mayEndEarly(j.decision), j.decision.FailedAlone
	retry.outage, retry.isPostponed = isOutage, isPostponed
	j.noteWait(retry.capture, retry.due)
	j.reportReplayOutcome() // if an operator has replayed the message, and waits to hear how it went
	j.session.consumer.counts.addReceived()
	j.session.consumer.counts.addSettled(fate)
	j.emitFate()
	d.owner.queue.retryLater(d.owner, retry)
	return true
}

// releaseKey lets the next message of the key run, once this one is settled. d is nil without StrictOrder.
func (d *attemptDelivery) releaseKey(fate broker.Fate) {
	if d == nil {
		return
	}
	s := d.owner.queue.session
	if fate == broker.FateRelease { // the broker has taken it back
		s.consumer.retries.save(d.owner)
		if s.caps.Order == broker.OrderQueue {
			// The later messages are here already, and this one would arrive behind them. So keep the key blocked.
			s.fail(fmt.Errorf("holdfast: the broker took a message back, and only a new session restores the order: %w", broker.ErrClosed))
			return
		}
	}
	d.owner.queue.finish(d.owner)
}

// retryMemory keeps the counts of messages that went back to the broker between two attempts. Without it, a message
// that waits for longer than the broker's consumer timeout would come back as new each time, and never be parked.
type retryMemory struct {
	mu       sync.Mutex
	states   map[messageDigest]*retryState
	prunedAt time.Time
}

// retryMemoryTime is how long a message is remembered after its next attempt was due. By then, another consumer has
// probably got it.
const retryMemoryTime = time.Hour

// messageDigest recognizes a message when it is delivered again. Its id alone would not do, because it may be empty.
type messageDigest struct {
	key, id string
	body    [sha256.Size]byte
}

func (m *strictMessage) digest() messageDigest {
	message := m.received.delivery.Message()
	return messageDigest{m.key, message.ID, sha256.Sum256(message.Body)}
}

func (r *retryMemory) save(m *strictMessage) {
	if m.retry == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.states == nil {
		r.states = map[messageDigest]*retryState{}
	}
	r.states[m.digest()] = m.retry
}

// take returns what was saved for the message, or nil. A message that an operator has just replayed gets nil, and so
// starts afresh. take also forgets the message, and those that are long overdue.
func (r *retryMemory) take(m *strictMessage) *retryState {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.states) == 0 {
		return nil
	}
	digest := m.digest()
	state := r.states[digest]
	delete(r.states, digest)
	if time.Since(r.prunedAt) > time.Minute { // not at every call, because it visits all entries
		r.prunedAt = time.Now()
		maps.DeleteFunc(r.states, func(_ messageDigest, s *retryState) bool { return time.Since(s.due) > retryMemoryTime })
	}
	// The header stays on the message, so only its first delivery is the replay itself.
	_, replayed := m.received.delivery.Message().Headers[broker.HeaderReplayID]
	if replayed && !m.received.driverFacts.Redelivered {
		return nil
	}
	return state
}

// trackHold adds m to the held messages if its last attempt ended in a hold, and otherwise removes it. The lock is held.
func (q *strictQueue) trackHold(m *strictMessage) {
	if m.retry == nil || !m.retry.held {
		delete(q.held, m)
		return
	}
	if _, known := q.held[m]; !known {
		q.held[m] = struct{}{}
		m.lastCall = cmp.Or(m.lastCall, m.retry.capture.FailedAt) // it may have failed before this delivery
		m.heldSince = m.lastCall
	}
}

// EachHeld implements optional.HeldInPlace.
func (q *strictQueue) EachHeld(visit func(optional.Held) (runEarly bool)) {
	q.mu.Lock()
	hasChosen := false
	for m := range q.held {
		_, isIdle := q.idle[m]
		if visit(optional.Held{
			Since: m.heldSince, LastCall: m.lastCall, MayRunEarly: m.timer != nil, IsChosen: m.isEarly && isIdle, IsOutage: m.retry.outage,
		}) {
			m.isEarly, hasChosen = true, true
			q.makeReady(m)
		}
	}
	if hasChosen {
		q.unlockAndSignal()
	} else {
		q.mu.Unlock()
	}
}

// isStalled reports whether the held messages keep all others from running.
func (q *strictQueue) isStalled() bool {
	limit := q.session.maxUnsettled() // with this many blocked, the broker delivers no other message
	q.mu.Lock()
	defer q.mu.Unlock()
	blocked := 0
	for m := range q.held {
		blocked += max(len(q.byKey[m.key]), 1) // m and the messages behind it; one without a key blocks only itself
	}
	// If the whole queue is ordered, all messages have one key, so a single held one stalls it.
	return blocked > 0 && (blocked >= limit || q.session.ordersWholeQueue())
}

// holdsForOutage reports whether a message is held because a dependency seems to be down, and not by a plain holdfast.Hold or
// for a busy service. q is nil without StrictOrder.
func (q *strictQueue) holdsForOutage() bool {
	if q == nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for m := range q.held {
		if m.retry.outage {
			return true
		}
	}
	return false
}
