package condition

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// A consumer that needs a message to find out whether it works again stays away for firstAbsence, then twice as long,
	// up to maxAbsence. While its peers make no progress either, it waits for idleAbsence.
	firstAbsence = time.Minute
	maxAbsence   = 10 * time.Minute
	idleAbsence  = time.Hour

	maxKeptPlaces = 10_000
)

type handover struct {
	inRow      int             // handovers without a success in between
	absence    absence         // zero unless the next join has to wait
	keptPlaces map[string]bool // the ids of messages that went back without spending a lap
}

type absence struct {
	since   time.Time
	atLeast time.Duration
}

// Succeeded records that the consumer works.
func (m *Machine) Succeeded() { m.handover.inRow = 0 }

// IsSick reports whether an outage or the brake keeps the consumer from working. A pause is its owner's choice.
func (m *Machine) IsSick() bool {
	return m.inPlace.messages > 0 || m.State() == Outage || m.halts.BrakedBy != ""
}

// Left records a handover.
func (m *Machine) Left(now time.Time) {
	m.inPlace.began = time.Time{}
	if m.State() != Outage { // an outage has a probe that says when it is over
		m.handover.absence = absence{now, wait.Backoff(m.handover.inRow, firstAbsence, maxAbsence)}
		m.handover.inRow++
	}
}

// IsAbsent reports whether the consumer must stay out of its group.
func (m *Machine) IsAbsent() bool { return !m.handover.absence.since.IsZero() }

// ConsiderReturn ends the absence if a try is worth a rebalance.
func (m *Machine) ConsiderReturn(members int, peersWork bool, now time.Time) {
	away := now.Sub(m.handover.absence.since)
	if members == 0 || peersWork && away >= m.handover.absence.atLeast || away >= idleAbsence {
		m.handover.absence = absence{}
	}
}

// KeepsPlace is true only once for a message. One that meets a second outage here may bring the dependency down, and must spend laps.
func (m *Machine) KeepsPlace(id string) bool {
	h := &m.handover
	if h.keptPlaces == nil || len(h.keptPlaces) >= maxKeptPlaces {
		h.keptPlaces = map[string]bool{}
	}
	first := !h.keptPlaces[id]
	h.keptPlaces[id] = true
	return first
}
