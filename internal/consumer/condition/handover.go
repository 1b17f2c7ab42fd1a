package condition

// On Kafka, a consumer that cannot work blocks its partitions. So it hands them over: it leaves its group, stays away
// for some time (its absence), and then joins again. If all members fail, that helps nobody and causes endless
// rebalances, so these rules also watch whether the other members, its peers, make progress.
//
// The states that count as unable to work are Outage (the health check fails), Waiting (messages wait inside the
// consumer for a dependency), Failing (the handler's calls fail or hang), and Braked (the circuit breaker is on).
//
// The consumer calls HandoverDue, ShouldLeave, Left and ConsiderReturn, in that order.

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// A consumer leaves once it has been unable to work for handoverAfter plus a jitter. The sum is below
	// stepAsideEvery (30 s), after which a message that waits for a dependency would be postponed, and lose its
	// position. The jitter lets consumers that fail together leave one by one, so that the last sees no peer and stays.
	handoverAfter  = 24 * time.Second
	handoverJitter = 4 * time.Second

	// PeerCheckInterval is how often a consumer polls its group while it considers leaving or returning.
	PeerCheckInterval = 5 * time.Second

	// The first absence lasts at least firstAbsence, and each further one in a row twice as long, up to maxAbsence.
	// After that time the consumer returns if another try is worthwhile (see ConsiderReturn). After idleAbsence it
	// returns in any case.
	firstAbsence = time.Minute
	maxAbsence   = 10 * time.Minute
	idleAbsence  = time.Hour

	// maxKeptPlaces bounds the memory of KeepsPlace, which forgets all ids at this size.
	maxKeptPlaces = 10_000
)

// Peers describes the other members of the group. Progress and Taken have no fixed origin, so compare two readings.
type Peers struct {
	Members  int
	Progress int64 // grows by one for each success
	Taken    int64 // grows by one for each new message
}

// workedSince reports whether the peers have finished over a third of the messages that they have taken since before.
// Mere progress proves nothing, because a broken service still succeeds on the events that it ignores.
func (p Peers) workedSince(before Peers) bool {
	taken := p.Taken - before.Taken
	return p.Progress > before.Progress && 3*(p.Progress-before.Progress) > taken
}

// handover is what the machine remembers about leaving the group and returning.
type handover struct {
	dueAt      time.Time       // when to call ShouldLeave; zero while the consumer works
	inRow      int             // absences without a success in between
	peers      Peers           // as read at the last handover
	othersWork bool            // the peers have worked since then, and this consumer has had no success
	cause      State           // the state for which the consumer last left
	absence    absence         // zero unless the next join has to wait
	returnedAt time.Time       // only later failures are a reason to leave again
	keptPlaces map[string]bool // the ids for which KeepsPlace has returned true
}

type absence struct {
	since   time.Time
	atLeast time.Duration
}

// succeeded cancels a scheduled handover after a successful call, and forgets the earlier ones.
func (h *handover) succeeded() {
	h.dueAt = time.Time{}
	h.inRow = 0
	h.othersWork = false
}

// reasonToLeave returns the state for which the consumer would hand over, or "". A pause is no reason, because a person
// or the program has chosen it.
func (m *Machine) reasonToLeave() State {
	hardlySucceeds := m.failures.failing || m.share.mostly        // no call succeeds, or most new messages fail
	failedLately := m.tickedAt.Sub(m.lastFailure) < evidenceLasts // tickedAt is the machine's latest time
	switch state := m.State(); {
	case state == Outage, state == Waiting:
		return state
	case state == Failing && hardlySucceeds && failedLately:
		return state
	case m.halts.BrakedBy != "": // also during a pause, which hides the brake from State
		return Braked
	}
	return ""
}

// HandoverDue schedules or cancels a handover. It returns when to call ShouldLeave, or zero if there is no reason to
// leave. joined says whether the consumer is in its group, and jitter is between 0 and 1.
func (m *Machine) HandoverDue(joined bool, jitter float64, now time.Time) time.Time {
	h := &m.handover
	switch reason := m.reasonToLeave(); {
	case reason == "", !joined, reason == Failing && !m.lastFailure.After(h.returnedAt):
		// It has no reason to leave, is not in the group, or is Failing only by failures from before its return.
		h.dueAt = time.Time{}
	case !h.dueAt.IsZero(): // it is already scheduled
	case reason == Failing && h.othersWork: // the last handover has helped, so leave sooner
		h.dueAt = now.Add(failingAfter) // a few seconds
	default:
		h.dueAt = now.Add(handoverAfter + time.Duration(jitter*float64(handoverJitter)))
	}
	return h.dueAt
}

// ShouldLeave decides on a handover that is due, and schedules the next check. The last member stays, which also keeps
// the group's offsets from expiring. A failing consumer leaves a second time only if its first handover has helped, so
// a group in which all members fail stops rebalancing.
func (m *Machine) ShouldLeave(peers Peers, now time.Time) bool {
	h := &m.handover
	reason := m.reasonToLeave()
	if h.dueAt.IsZero() || reason == "" { // the reason for the handover has gone since it was scheduled
		return false
	}
	h.dueAt = now.Add(PeerCheckInterval)
	if peers.Members == 0 { // this is the last member
		h.othersWork = false
		return false
	}
	if reason == Failing && h.inRow > 0 && !peers.workedSince(h.peers) { // the last handover has not helped
		h.othersWork = false
		return false
	}
	if reason == Failing && now.Sub(m.lastFailure) > handoverAfter {
		return false // the state Failing outlasts its failures on an idle queue, and none is recent
	}
	h.cause = reason
	h.peers = peers
	return true
}

// Left records that the consumer has left its group, and begins its absence. It also forgets an outage that only the
// handler has reported, since without messages no call could show its end.
func (m *Machine) Left(now time.Time) {
	h := &m.handover
	h.dueAt = time.Time{}
	h.othersWork = false
	m.inPlace.outage = declaredOutage{}
	healthCheckDecides := m.State() == Outage || h.cause == Outage // it returns when the check passes, with no absence
	if !healthCheckDecides {
		h.absence = absence{now, wait.Backoff(h.inRow, firstAbsence, maxAbsence)}
		h.inRow++
	}
}

// IsAbsent reports whether the consumer must stay out of its group.
func (m *Machine) IsAbsent() bool { return !m.handover.absence.since.IsZero() }

// ConsiderReturn ends the absence if another try is worth a rebalance, or if no peer is left. It also updates the
// answer of PeersSucceed.
func (m *Machine) ConsiderReturn(peers Peers, now time.Time) {
	h := &m.handover
	h.othersWork = h.inRow > 0 && peers.Members > 0 && peers.workedSince(h.peers) // a success of its own resets inRow
	away := now.Sub(h.absence.since)
	// Another try makes sense if the peers make progress, since a shared dependency then works. It also does after
	// Failing, since only a call can show whether the handler works again. It makes none while a call still hangs.
	worthTrying := !m.stuckOnCall && (peers.Progress > h.peers.Progress || h.cause == Failing)
	tryIsDue := worthTrying && away >= h.absence.atLeast
	if peers.Members == 0 || tryIsDue || away >= idleAbsence {
		h.absence = absence{}
		h.returnedAt = now
	}
}

// ReturnedAt is when the last absence ended, or zero.
func (m *Machine) ReturnedAt() time.Time { return m.handover.returnedAt }

// PeersSucceed reports whether the group has done the work that this consumer handed over. Until this consumer has a
// success of its own, its failures then say nothing about the messages.
func (m *Machine) PeersSucceed() bool { return m.handover.othersWork }

// KeepsPlace reports whether a message that has met an outage may go back to its position in the partition at no cost.
// It remembers the id, and agrees only once: a message that meets a second outage here may itself bring the dependency
// down. So it must then spend one of the holds that it may have (Config.Laps) before it is given up.
func (m *Machine) KeepsPlace(id string) bool {
	h := &m.handover
	if h.keptPlaces == nil || len(h.keptPlaces) >= maxKeptPlaces {
		h.keptPlaces = map[string]bool{}
	}
	first := !h.keptPlaces[id]
	h.keptPlaces[id] = true
	return first
}
