package queuestate

import (
	"slices"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// These are the state rules for messages that wait. A queue is late once a message has waited for its max wait.
// [waitTimer] says whether that is so, and the rules here say why. A rule that does not apply returns the zero finding.

// withoutConsumer is the rule for work that nobody consumes.
func (r *stateRules) withoutConsumer() finding {
	if r.status.Consumers != 0 || r.mayHaveUncountedConsumer(r.timer.mostLate()) {
		return finding{}
	}
	return r.unconsumed()
}

// suspectedDeparture is for a queue whose last consumer has just left. Its recent successes say nothing of the work that
// waits now.
func (r *stateRules) suspectedDeparture() finding {
	// A braked consumer leaves its queue too, and acknowledges what it gives back.
	mayHaveLeft := r.consumerHasJustLeft() || r.track.putOff().failed > 0
	if r.status.Consumers != 0 || !mayHaveLeft || r.track.sample().Clients.Unlisted {
		return finding{}
	}
	f := r.unconsumed()
	f.certainty = Possible
	return f
}

func (r *stateRules) consumerHasJustLeft() bool {
	return r.now.Sub(r.track.ConsumedAt) < settleTime+r.track.Every
}

// unconsumed returns the finding for a queue without a consumer, if work waits.
func (r *stateRules) unconsumed() finding {
	mostLate := r.timer.mostLate()
	if max(r.status.Backlog, 0)+r.track.putOff().all()+r.uncommitted() == 0 {
		return finding{}
	}
	f := finding{
		state: NoConsumer, kind: incident.Stalled, problem: Unconsumed, since: mostLate.since(), hasFigures: true, due: r.timer.isLate(), mayBeNormal: true,
		reason: "Nobody consumes the queue, which has " + r.status.backlogText(),
		advice: "Start the service that consumes it. If it is already running, see its log, and restart it", alike: periodicJobIsAlike,
	}
	if r.status.Backlog <= 0 {
		f.reason = "Nobody consumes the queue, which has " + r.describeWaitingWork()
	} else if !r.track.isBrief { // a watch has seen only the last seconds of the wait
		f.reason += r.status.oldestWaitSentence()
	}
	sample := r.track.sample()
	hasJustLeft := r.consumerHasJustLeft() // so the service may be restarting
	mayBeUnlisted := sample.Clients.Unlisted && r.timer.oldestAge() < longestBatch
	f.certainty = certainIf(Certain, !hasJustLeft && !mayBeUnlisted)
	isNew := !r.track.AppearedAt.IsZero()
	switch {
	case isNew && r.track.ConsumedAt.IsZero() && r.status.LastSuccess.IsZero():
		f.advice = "The queue is new, and serve has not seen a consumer yet: check that its service has started"
	case r.track.Unsuccessful.Failed > 0:
		f.advice = "See the service's log: its last attempts have failed, so it may crash, or exit when a call hangs. More consumers do not help"
	case len(r.track.Waits.Partitions) > 0:
		f.steps = append([]string{"If it runs, it may keep leaving its group. " + whyMembersLeave + "."}, r.stepsToPark("If it crashes on a record, see that one and park it:")...)
	}
	return f
}

// uncommitted counts the records that a group without members has no commit for. It may have skipped them, so they raise no
// alarm. But it may also have died on its first batch. Serve leaves them out once the group has committed anywhere,
// because a quiet partition stays like that for ever.
func (r *stateRules) uncommitted() int64 {
	hasCommit := slices.ContainsFunc(r.track.Waits.Partitions, func(p partition) bool { return p.Finished.Known() })
	if r.status.Consumers != 0 || hasCommit && !r.track.isBrief {
		return 0
	}
	return r.track.Passed
}

// mayHaveUncountedConsumer reports whether something suggests a consumer, although the broker counts none.
func (r *stateRules) mayHaveUncountedConsumer(p queuePart) bool {
	// The broker does not count a worker that polls for messages.
	messagesLeave := p.MovedAt > 0 && !lasted(p.stillSince(), stuckAfter, r.now)

	// Nor does it count a consumer that has paused itself after many failures, and tries a message now and then.
	messagesFail := r.track.Progress.Run.Failed >= minFailures && !lasted(r.track.MovedAfter, maxPollGap, r.now)

	// After a pause, consumers need a moment to come back.
	justResumed := r.now.Sub(r.control.ResumedAt) < settleTime
	if messagesLeave || messagesFail || justResumed {
		return true
	}
	// If other partitions move, a client commits offsets without being a member of the group.
	return r.timer.standsStill(p) && r.timer.standsStillAlone(p)
}

// delayed is the rule for a backlog that stands still, or that moves but has reached the max wait.
func (r *stateRules) delayed() finding {
	if r.status.Backlog <= 0 {
		return finding{}
	}
	standing, someStands := r.timer.mostLateOf(r.timer.standsStill)
	switch {
	case someStands && (r.timer.isLateIn(standing) || !r.timer.isLate()):
		return r.stuck(standing)
	case r.status.Wait() >= r.timer.limit:
		return r.fallingBehind(r.timer.mostLate())
	}
	return finding{}
}
