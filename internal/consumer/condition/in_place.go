package condition

// A handler can say that a dependency is down when no health check exists to confirm it. The message then waits in
// place: it keeps its handler and is tried again and again, which preserves the order of the queue. But a few bad
// messages can cause the same error, and would block the queue. So now and then the waiting message steps aside: it is
// postponed, and the next one runs. If that one succeeds, the outage is partial: it concerns only some messages, which
// are then postponed at once.

import "time"

const (
	// At first, one message steps aside in each stepAsideEvery. Once the outage has lasted for rotateAfter, messages
	// without an order do so in each rotateEvery, which gets past a long run of bad messages sooner.
	stepAsideEvery = 30 * time.Second
	rotateAfter    = 2 * time.Minute
	rotateEvery    = time.Second

	// An ordered message loses its position when it steps aside, so those change to rotateEvery only after
	// rotateOrderedAfter. That is in time before RabbitMQ's consumer timeout (30 min by default) takes unacknowledged
	// messages back.
	rotateOrderedAfter = 15 * time.Minute

	// partialLasts is how long nothing waits in place after the last sign that an outage is partial.
	partialLasts = 10 * time.Minute
)

// inPlaceWait tracks the messages that wait in place, and the outage for which they wait.
type inPlaceWait struct {
	messages   int       // how many wait
	since      time.Time // when messages rose above 0
	strictHold bool      // a strictly ordered consumer keeps one waiting, which messages does not count

	outage        declaredOutage
	partialSeenAt time.Time // the last sign that the outage is partial
	lastAside     string    // the OutageError.Key of the last message that stepped aside
}

// declaredOutage is an outage that only the handler has reported. It is zero while there is none, or only a partial
// one.
type declaredOutage struct {
	began, lastError time.Time // the handler's first and latest report of it
	nextStepAside    time.Time // the first message to fail from then on steps aside
	steppedAside     bool      // at least one message has stepped aside
	overdue          bool      // the broker's consumer timeout has struck, so nothing may wait in place
}

// OutageError describes a message whose handler says that a dependency is down.
type OutageError struct {
	Key       string    // its ordering key, or else its id
	Ordered   bool      // its position among the messages with that key matters
	RefusedAt time.Time // when it last failed, if it has come back from being postponed or held; otherwise zero
}

// StepAsideTime is how long messages wait in place before one steps aside, and how long that one stays away. It is no
// longer than the hold that such a message would otherwise get.
func (m *Machine) StepAsideTime() time.Duration { return min(stepAsideEvery, m.cfg.Hold) }

// MayRetryInPlace records the error, and reports whether its message waits in place. If not, the message steps aside.
func (m *Machine) MayRetryInPlace(e OutageError, now time.Time) bool {
	w := &m.inPlace
	lastSuccess := m.successes.last
	if !e.RefusedAt.IsZero() && lastSuccess.After(e.RefusedAt) {
		return false // others have succeeded since its last failure, so it must not block them
	}
	if now.Sub(w.partialSeenAt) < partialLasts {
		// The outage is known to be partial. Each success of another message is a new sign of that, so that it stays
		// partial until nothing has succeeded for partialLasts.
		w.partialSeenAt = lastSuccess
		return false
	}
	o := &w.outage
	every := m.StepAsideTime() // the time between two messages that step aside
	if o.began.IsZero() {
		o.began = now
		o.nextStepAside = now.Add(every)
	}
	o.lastError = now
	if now.Before(o.nextStepAside) && !o.overdue {
		return true
	}
	w.lastAside = e.Key
	// This message steps aside. A success in the second half of the wait shows that the outage is partial. An earlier
	// one may be of a call that was already running when the outage began.
	if now.Sub(lastSuccess) < every/2 {
		w.becomePartial(now)
		return false
	}
	rotateFrom := rotateAfter
	if e.Ordered {
		rotateFrom = rotateOrderedAfter
	}
	if now.Sub(o.began) >= rotateFrom {
		every = min(every, rotateEvery)
	}
	o.steppedAside = true
	o.nextStepAside = now.Add(every)
	return false
}

// BrokerTookBack records that the broker's consumer timeout has taken messages back. For the rest of this outage,
// messages then step aside at once. It reports whether there was an outage or a waiting message, which explains the
// timeout.
func (m *Machine) BrokerTookBack() bool {
	o := &m.inPlace.outage
	inOutage := !o.began.IsZero()
	o.overdue = inOutage
	return inOutage || m.inPlace.messages > 0
}

func (w *inPlaceWait) becomePartial(now time.Time) {
	w.outage = declaredOutage{}
	w.partialSeenAt = now
}

// succeeded decides what a successful call says about the outage. call.Waited says that its message has waited in
// place, and call.HadTurn that it has come back from being postponed.
func (w *inPlaceWait) succeeded(call Call, now time.Time) {
	switch {
	case call.Waited, call.HadTurn && call.Key == w.lastAside: // one that has just met the outage works: it is over
		w.outage = declaredOutage{}
		w.partialSeenAt = time.Time{}
	case w.outage.steppedAside && call.HadTurn: // another postponed one works: over, rather than partial
		w.outage = declaredOutage{}
	case w.outage.steppedAside: // a message that was never postponed works, while others have not
		w.becomePartial(now)
	}
}

// tick forgets an outage for which nothing waits, and that the handler has not reported lately.
func (w *inPlaceWait) tick(strictHold bool, now time.Time) {
	w.strictHold = strictHold
	if w.messages == 0 && now.Sub(w.outage.lastError) >= evidenceLasts {
		w.outage = declaredOutage{}
	}
}

// active reports whether the consumer is in the state Waiting. After a message has stepped aside, that holds even in
// the moments in which none waits.
func (w *inPlaceWait) active() bool { return w.messages > 0 || w.outage.steppedAside || w.strictHold }

// BeginWait counts a message that waits in place, whether or not a health check watches the outage.
func (m *Machine) BeginWait(now time.Time) {
	if m.inPlace.messages == 0 {
		m.inPlace.since = now
	}
	m.inPlace.messages++
}

// EndWait undoes BeginWait.
func (m *Machine) EndWait() {
	m.inPlace.messages--
	if m.inPlace.messages == 0 {
		m.inPlace.since = time.Time{}
	}
}

// Waiters returns how many messages wait in place, and since when some do.
func (m *Machine) Waiters() (messages int, since time.Time) {
	return m.inPlace.messages, m.inPlace.since
}
