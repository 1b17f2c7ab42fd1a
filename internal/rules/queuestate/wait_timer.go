package queuestate

import (
	"cmp"
	"slices"
	"time"
)

// stuckAfter is how long a backlog must make no progress before it usually counts as standing still. It is longer than
// a minute, because a Kafka consumer that commits once a minute shows no progress in between.
const stuckAfter = 75 * time.Second

const (
	// minWatch is how long a backlog must have been watched before a standstill is worth a word.
	minWatch = 3 * time.Second

	// commitTime is just below two of Kafka's default commit intervals. A younger record may only wait for the next commit.
	commitTime = 9 * time.Second
)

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
	p, _ := w.mostLateOf(func(queuePart) bool { return true })
	return p
}

// mostLateOf is mostLate among the backlogs that are chosen.
func (w *waitTimer) mostLateOf(isChosen func(queuePart) bool) (most queuePart, found bool) {
	at := w.track.Waits.CountedAt
	for _, p := range w.track.Waits.parts() {
		if isChosen(p) && (!found || cmp.Or(cmp.Compare(w.lateness(p), w.lateness(most)), cmp.Compare(p.wait(at), most.wait(at))) > 0) {
			most, found = p, true
		}
	}
	return most, found
}

func (w *waitTimer) isLate() bool { return w.isLateIn(w.mostLate()) }

func (w *waitTimer) isLateIn(p queuePart) bool { return w.isCurrent && w.lateness(p) >= w.limit }

// stoodFor is how long p has made no progress. The broker may remember more of that than the record has.
func (w *waitTimer) stoodFor(p queuePart) time.Duration {
	seen := w.track.Waits.CountedAt.Sub(w.stillSince(p))
	if past := w.track.sample().Past; p.backlog == &w.track.Waits.Queue {
		return max(seen, min(past.SinceFinished, past.OldestAge))
	}
	return seen
}

// oldestAge is how long the broker says that work has waited without progress, or 0.
func (w *waitTimer) oldestAge() time.Duration {
	past := w.track.sample().Past
	age := min(past.SinceFinished, past.OldestAge)
	for _, p := range w.track.Waits.Partitions {
		age = max(age, p.age)
	}
	return age
}

// hasNeverMoved reports whether p has stood still ever since its oldest message was first seen, and for some seconds.
// A command need not wait that long for an open transaction, which the broker shows at once.
func (w *waitTimer) hasNeverMoved(p queuePart) bool {
	if !w.isCurrent || p.size() == 0 || p.backlog == &w.track.Waits.Requeued || w.stillSince(p).After(p.since()) || w.waitsItsTurn(p) {
		return false
	}
	stoodFor := w.stoodFor(p)
	mayAwaitCommit := p.partition != nil && max(stoodFor, p.partition.age) < commitTime
	return w.track.isBrief && p.isBehindTransaction() || stoodFor >= minWatch && !mayAwaitCommit
}

// standsStill reports whether p has messages, and none has left it for two thirds of the max wait. That time is at
// least stuckAfter, unless the whole max wait is shorter.
func (w *waitTimer) standsStill(p queuePart) bool {
	if !w.isCurrent || p.size() <= 0 || w.waitsItsTurn(p) {
		return false
	}
	stoodFor := w.track.Waits.CountedAt.Sub(w.stillSince(p))
	usualBreak := max(stuckAfter, w.limit*2/3)
	return stoodFor >= min(usualBreak, w.limit)
}

// waitsItsTurn reports whether p is a partition whose owner is working off the backlog of another. A slow member takes a
// whole batch from one partition after the other.
func (w *waitTimer) waitsItsTurn(p queuePart) bool {
	if p.partition == nil || p.partition.Owner == "" || w.stoodFor(p) > longestCall {
		return false
	}
	at := w.track.Waits.CountedAt
	return slices.ContainsFunc(w.track.Waits.Partitions, func(other partition) bool {
		part := queuePart{&other.backlog, &other}
		isBehind := other.wait(at) >= max(w.stoodFor(p)/2, commitTime)
		return other.Owner == p.partition.Owner && isBehind && other.MovedAt > 0 && w.stoodFor(part) < min(w.stoodFor(p), stuckAfter)
	})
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
	if p.partition == nil {
		return false
	}
	return w.lastSuccess.After(w.stillSince(p).Add(min(settleTime, w.stoodFor(p)/2)))
}
