package engine

// A message that waits in the consumer is in no hold queue, and no copy has its counts. On Kafka the driver makes up for
// that with a note: see [optional.NotedDelivery]. This file serves both dispatchers.

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// noteWait tells the driver that j's message waits here until due, with the failure headers c.
func (j *job) noteWait(c *broker.Capture, due time.Time) {
	if d := j.decision; j.noted != nil && d.Fate != broker.FateRelease {
		j.noted.NoteWait(broker.Settlement{Fate: d.Fate, Capture: c, MayRunEarly: j.mayEndEarly(d), FailedAlone: d.FailedAlone}, due)
	}
}

func (j *job) notedWait() (optional.NotedWait, bool) {
	if j.noted == nil {
		return optional.NotedWait{}, false
	}
	return j.noted.NotedWait()
}

// inheritedWait returns the wait that was noted before j's message was delivered.
func (j *job) inheritedWait() (optional.NotedWait, bool) {
	if j.kept != nil || j.driverFacts.Capture == nil {
		return optional.NotedWait{}, false
	}
	return j.notedWait()
}

// applyNote gives j, an attempt after a wait, what operators have asked for meanwhile. Its message is its own.
func (j *job) applyNote() {
	if j.noted != nil {
		j.delivery.Message().Headers, j.driverFacts.MustPark = j.noted.AfterWait()
		j.facts.MustPark = j.driverFacts.MustPark != nil
	}
}

// resumesWait reports whether j goes on with the wait that an earlier consumer has begun, instead of running.
func (j *job) resumesWait() bool {
	_, isInherited := j.inheritedWait()
	return isInherited && !j.place.since.IsZero() && j.place.lost == ""
}

// resumeWait makes j wait in its place if resumesWait says so, and reports whether it did.
func (j *job) resumeWait() bool {
	if !j.place.exists() || !j.resumesWait() {
		return false
	}
	w, _ := j.notedWait()
	f, policy := &j.facts, j.session.policy
	f.KeepsPlace = true
	if !w.MayRunEarly {
		f.RemainingDelay = max(time.Until(w.Due), time.Nanosecond)
	}
	d := decide.Decision{Fate: broker.FateHold, Wait: policy.Hold, Attempt: f.Attempt, Lap: f.Lap, FailedAlone: f.FailedAlone}
	if !w.IsHeld && len(policy.Ladder) > 0 {
		d.Fate, d.Wait = broker.FateDelay, policy.Ladder[0] // giveUpPlace adds the rest
	}
	j.kept = &keptMessage{session: j.session, since: j.place.since, flow: j.flow, failed: j, planned: d, due: w.Due}
	if w.IsHeld {
		j.kept.heldSince, j.kept.lastCall = f.FailedAt, f.FailedAt
	}
	j.wait()
	return true
}

// wakeAsNoted ends the waits that an operator has cut short.
func (k *keptMessages) wakeAsNoted() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, m := range k.all {
		if w, isNoted := m.failed.notedWait(); isNoted && m.timer != nil && !w.Due.After(time.Now()) {
			m.due = time.Now()
			k.makeReady(m)
		}
	}
}

// applyNotedWait gives m the counts that it has come with, unless this consumer knows later ones. The lock is held.
func (m *strictMessage) applyNotedWait() {
	known := &m.received.driverFacts
	if m.received.noted == nil || known.Capture == nil || m.retry != nil && !known.Capture.FailedAt.After(m.retry.capture.FailedAt) {
		return
	}
	m.retry = nil
	if w, isNoted := m.received.inheritedWait(); isNoted {
		m.retry = &retryState{capture: known.Capture, due: w.Due, held: w.MayRunEarly, failedAlone: known.FailedAlone, isInherited: true}
	}
}

// isDue reports whether m's wait is over, or an operator has cut it short.
func (m *strictMessage) isDue() bool {
	if m.retry == nil || !m.retry.due.After(time.Now()) {
		return true
	}
	w, isNoted := m.received.notedWait()
	return isNoted && !w.Due.After(time.Now())
}
