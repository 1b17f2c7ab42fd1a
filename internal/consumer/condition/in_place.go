package condition

// An outage without a probe is only a handler's word. Its messages are tried again in their slots, which keeps their order. But
// a few bad messages can look the same, so now and then one steps aside. If the next succeeds, the outage is partial.

import "time"

const (
	// stepAsideEvery is how often one does. After rotateAfter, messages without an order do so at each rotateEvery.
	stepAsideEvery = 30 * time.Second
	rotateAfter    = 2 * time.Minute
	rotateEvery    = time.Second

	// Ordered ones follow after rotateOrderedAfter, in time before RabbitMQ takes prefetched messages back.
	rotateOrderedAfter = 15 * time.Minute

	// partialLasts is how long nothing waits in place after the last sign that an outage is partial.
	partialLasts = 10 * time.Minute
)

type inPlaceWait struct {
	messages   int
	since      time.Time // of messages
	strictHold bool

	outage       declaredOutage
	partialSince time.Time
	lastAside    string // the key of the last message that stepped aside
}

// declaredOutage is zero while there is none, or only a partial one.
type declaredOutage struct {
	began, lastError time.Time
	nextStepAside    time.Time
	steppedAside     bool
	overdue          bool
}

// OutageError describes a message whose handler says that a dependency is down.
type OutageError struct {
	Key       string
	Ordered   bool
	RefusedAt time.Time // when it last failed, if it has had a turn or a hold
}

// StepAsideTime is how long messages wait in place before one steps aside, and how long that one stays away.
func (m *Machine) StepAsideTime() time.Duration { return min(stepAsideEvery, m.cfg.Hold) }

// MayRetryInPlace reports whether the message is tried again in its slot.
func (m *Machine) MayRetryInPlace(e OutageError, now time.Time) bool {
	w, lastSuccess := &m.inPlace, m.successes.last
	if !e.RefusedAt.IsZero() && lastSuccess.After(e.RefusedAt) {
		return false
	}
	if now.Sub(w.partialSince) < partialLasts {
		w.partialSince = lastSuccess
		return false
	}
	o, every := &w.outage, m.StepAsideTime()
	if o.began.IsZero() {
		o.began = now
		o.nextStepAside = now.Add(every)
	}
	o.lastError = now
	if now.Before(o.nextStepAside) && !o.overdue {
		return true
	}
	w.lastAside = e.Key
	if now.Sub(lastSuccess) < every/2 { // earlier successes may have been under way when it began
		w.turnPartial(now)
		return false
	}
	if lasted := now.Sub(o.began); lasted >= rotateOrderedAfter || !e.Ordered && lasted >= rotateAfter {
		every = min(every, rotateEvery)
	}
	o.steppedAside = true
	o.nextStepAside = now.Add(every)
	return false
}

// BrokerTookBack ends the waiting in place, which the broker's timeout does not allow. It reports whether there was any.
func (m *Machine) BrokerTookBack() bool {
	o := &m.inPlace.outage
	o.overdue = !o.began.IsZero()
	return o.overdue || m.inPlace.messages > 0
}

func (w *inPlaceWait) turnPartial(now time.Time) {
	w.outage = declaredOutage{}
	w.partialSince = now
}

func (w *inPlaceWait) succeeded(call Call, now time.Time) {
	switch {
	case call.Waited, call.HadTurn && call.Key == w.lastAside:
		w.outage = declaredOutage{}
		w.partialSince = time.Time{}
	case w.outage.steppedAside && call.HadTurn:
		w.outage = declaredOutage{}
	case w.outage.steppedAside:
		w.turnPartial(now)
	}
}

func (w *inPlaceWait) tick(strictHold bool, now time.Time) {
	w.strictHold = strictHold
	if w.messages == 0 && now.Sub(w.outage.lastError) >= evidenceLasts {
		w.outage = declaredOutage{}
	}
}

func (w *inPlaceWait) active() bool { return w.messages > 0 || w.outage.steppedAside || w.strictHold }

// BeginWait counts a message that waits in place, with or without a probe.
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
