package queuestate

import (
	"cmp"
	"slices"
	"time"
)

// stuckAfter is how long a backlog must make no progress before it usually counts as standing still. It is longer than
// a minute, because a Kafka consumer that commits once a minute shows no progress in between.
const stuckAfter = 75 * time.Second

// waitTimer compares the waits of a queue's backlogs with its max wait, which is how long a message may wait. It says
// whether the queue is late, and whether a backlog stands still. [stateRules] say why.
type waitTimer struct {
	track         *Track
	limit         time.Duration // the max wait
	limitIsLearnt bool          // no person has set the max wait
	isCurrent     bool          // a server has measured the waits lately
	lastSuccess   time.Time
}

// lateness is the part of a wait that counts against the max wait. Time in which the queue was paused or muted does not
// count.
func (w *waitTimer) lateness(p queuePart) time.Duration {
	t := w.track
	sinceExcused := t.Waits.CountedAt.Sub(t.ExcusedAt)
	wait := min(p.wait(t.Waits.CountedAt), sinceExcused)

	// A burst that is being worked off may take up to maxDrainTime, unless a person has set the max wait. Until then,
	// only the time since it last shrank fast enough counts.
	if w.limitIsLearnt && wait < maxDrainTime {
		sinceDrained := t.Waits.CountedAt.Sub(time.Unix(p.DrainedAt, 0))
		return min(wait, sinceDrained)
	}
	return wait
}

// mostLate returns the backlog with the greatest lateness. Of equally late ones, it returns that with the longest wait.
func (w *waitTimer) mostLate() queuePart {
	at := w.track.Waits.CountedAt
	return slices.MaxFunc(w.track.Waits.parts(), func(a, b queuePart) int {
		return cmp.Or(cmp.Compare(w.lateness(a), w.lateness(b)), cmp.Compare(a.wait(at), b.wait(at)))
	})
}

func (w *waitTimer) isLate() bool { return w.isCurrent && w.lateness(w.mostLate()) >= w.limit }

// standsStill reports whether p has messages, and none has left it for two thirds of the max wait. That time is at
// least stuckAfter, unless the whole max wait is shorter.
func (w *waitTimer) standsStill(p queuePart) bool {
	if !w.isCurrent || p.size() <= 0 {
		return false
	}
	stoodFor := w.track.Waits.CountedAt.Sub(w.stillSince(p))
	usualBreak := max(stuckAfter, w.limit*2/3)
	return stoodFor >= min(usualBreak, w.limit)
}

// stillSince returns when p last made progress. A Kafka consumer also commits a failed record, once it has copied that
// record for a retry. So a partition's moving offset counts as progress only up to the queue's last success.
func (w *waitTimer) stillSince(p queuePart) time.Time {
	if p.partition == nil {
		return p.stillSince()
	}
	return earlier(p.stillSince(), later(p.since(), w.lastSuccess)) // but not before its oldest record came
}

// standsStillAlone reports whether p is a partition, and others have had successes well after p has stopped.
func (w *waitTimer) standsStillAlone(p queuePart) bool {
	return p.partition != nil && w.lastSuccess.After(w.stillSince(p).Add(settleTime))
}
