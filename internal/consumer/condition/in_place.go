package condition

import "time"

// failoverTime is how long messages are tried again in place, if an error looks like an outage and has no probe.
const failoverTime = 30 * time.Second

type inPlaceWait struct {
	messages int
	since    time.Time // of messages
	began    time.Time // of the last outage without a probe; zero if a message has outlasted it
}

// MayRetryInPlace reports whether an outage without a probe is still short.
func (m *Machine) MayRetryInPlace(now time.Time) bool {
	limit := min(failoverTime, m.cfg.Hold)
	if now.Sub(m.inPlace.began) > limit+max(m.cfg.Hold, 10*time.Minute) {
		m.inPlace.began = now
	}
	return now.Sub(m.inPlace.began) < limit
}

// BeginWait counts a message that waits in place.
func (m *Machine) BeginWait(now time.Time) {
	if m.inPlace.messages == 0 {
		m.inPlace.since = now
	}
	m.inPlace.messages++
}

// EndWait undoes BeginWait.
func (m *Machine) EndWait(succeeded bool) {
	m.inPlace.messages--
	if m.inPlace.messages == 0 {
		m.inPlace.since = time.Time{}
	}
	if succeeded {
		m.inPlace.began = time.Time{}
	}
}

// Waiters returns how many messages wait in place, and since when some do.
func (m *Machine) Waiters() (messages int, since time.Time) {
	return m.inPlace.messages, m.inPlace.since
}
