package queuestate

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuerole"
)

// A broker often has queues that nobody misses: abandoned ones, and those that belonged to one process. They should not
// alarm when they lack a consumer or vanish. This file tells them from the queues of a real service.

const (
	// A queue is in use if it has had traffic over at least minUse, the last of it within recentUse.
	minUse    = time.Minute
	recentUse = 5 * time.Minute

	// missedFor is how long a queue that has vanished stays an incident.
	missedFor = 24 * time.Hour

	// A backlog counts as abandoned if, at its current pace, it has taken abandonedAfter to pile up. burstTime is added
	// to the time over which that pace is measured, so that a short burst does not pass for it.
	abandonedAfter = 24 * time.Hour
	burstTime      = 10 * time.Minute

	// deployTime is how long a process may go on running after its replacement has started.
	deployTime = 10 * time.Minute
)

// presence is the part of a [Track] that says whether the queue is in use.
type presence struct {
	AppearedAt time.Time `json:",omitzero"` // zero if the queue was already there when its broker was first listed
	ConsumedAt time.Time `json:",omitzero"` // when it last had a consumer

	UsedSince, UsedAt time.Time `json:",omitzero"` // the first and the last poll that saw traffic

	Expected bool `json:",omitempty"` // it would be missed if it vanished
	Replaced bool `json:",omitempty"` // it belonged to a process that has a successor
}

// notePresence records whether the queue has consumers and traffic, and so whether it would be missed. It runs at each
// poll at which the broker gives a count.
func (q *Queue) notePresence(hadTraffic bool, now time.Time) {
	t := &q.Track
	if t.Consumers > 0 {
		t.ConsumedAt = now
		t.Replaced = false
	}
	if hadTraffic {
		t.UsedSince = earlier(t.UsedSince, now)
		t.UsedAt = now
	}
	inUse := t.UsedAt.Sub(t.UsedSince) >= minUse && now.Sub(t.UsedAt) < recentUse
	hasStableName := queuerole.Family(q.Queue) == ""                          // it has no UUID or pod's suffix
	expiresWhenIdle := t.sample().Setup.Expires > 0 && !t.ConsumedAt.IsZero() // so it vanishes only when it has no traffic
	t.Expected = (inUse || expiresWhenIdle) && !t.NeverConsumed && hasStableName
}

// classifyMissingQueue returns the Trouble to record for a poll, and updates Expected. A deleted queue is no incident,
// but a missing one is. If a deleted queue was in use, its producers may not have noticed that it is gone. So it counts
// as missing for missedFor, or until somebody stops watching it.
func (q *Queue) classifyMissingQueue(seen incident.Queue, now time.Time) incident.Trouble {
	t := &q.Track
	if seen.Trouble != incident.Deleted {
		return seen.Trouble
	}
	t.Expected = t.Expected && !q.Control.Unwatched && now.Sub(t.AnsweredAt) < missedFor
	if t.Expected {
		return incident.Missing
	}
	return incident.Deleted
}

// suggestsService reports whether a queue seems to have a service, although no consumer shows. Either its backlog has
// shrunk while the number of consumers is unknown, or the backlog is too young to be abandoned.
func (t *Track) suggestsService(sizeBefore int64) bool {
	shrinksWithUncountedConsumers := t.Consumers == incident.Unknown && t.backlog() < sizeBefore
	return shrinksWithUncountedConsumers || t.backlogIsYoung()
}

// backlogIsYoung reports whether the backlog of the first poll has piled up in less than abandonedAfter, judging by the
// pace at which it has grown since.
func (t *Track) backlogIsYoung() bool {
	grownBy := float64(t.backlog() - t.FirstBacklog)
	grownFor := t.Waits.longest() + burstTime

	// This is grownBy/grownFor > FirstBacklog/abandonedAfter, without divisions.
	return grownBy*abandonedAfter.Seconds() > float64(t.FirstBacklog)*grownFor.Seconds()
}

// MarkReplaced sets Replaced for the queues of single processes that a deploy has left behind. Such a queue has a
// generated name and has lost its consumer, while a newer queue of the same family (see [queuerole.Family]) has one.
//
// A generated name alone proves nothing, since a service may have such a queue for each tenant. For the same reason, a
// newer queue ends no alarm that is already on.
func MarkReplaced(all map[incident.Source]*Queue) {
	familyOf := func(source incident.Source) incident.Source {
		return incident.Source{Broker: source.Broker, Queue: queuerole.Family(source.Queue)}
	}
	newest := map[incident.Source]time.Time{} // by family: when its newest queue with a consumer appeared
	for source, q := range all {
		if !q.Track.AppearedAt.IsZero() && q.Track.Consumers > 0 {
			family := familyOf(source)
			newest[family] = later(newest[family], q.Track.AppearedAt)
		}
	}
	if len(newest) == 0 {
		return
	}
	for source, q := range all {
		t := &q.Track
		hasLostConsumer := t.Consumers == 0 && !t.ConsumedAt.IsZero()
		if !hasLostConsumer || t.Alarm.isOn() {
			continue
		}
		family := familyOf(source)
		successorAt := newest[family]
		hasSuccessor := successorAt.After(t.AppearedAt) && successorAt.After(t.ConsumedAt.Add(-deployTime))
		if family.Queue != "" && hasSuccessor {
			t.Replaced = true
		}
	}
}
