package queuestate

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// These are the state rules for messages that wait. A queue is late once a message has waited for its max wait.
// [waitTimer] says whether that is so, and the rules here say why. A rule that does not apply returns the zero finding.

// withoutConsumer is the rule for a backlog that nobody consumes.
func (r *stateRules) withoutConsumer() finding {
	mostLate := r.timer.mostLate()
	if r.status.Consumers != 0 || r.status.Backlog <= 0 || r.mayHaveUncountedConsumer(mostLate) {
		return finding{}
	}
	reason := "Nobody consumes the queue, which has " + r.status.backlogText() + r.status.oldestWaitSentence()
	f := finding{
		state: NoConsumer, kind: incident.Stalled, since: mostLate.since(), reason: reason,
		hasFigures: true, due: r.timer.isLate(), mayBeNormal: true,
	}
	isNew := !r.track.AppearedAt.IsZero()
	if isNew && r.track.ConsumedAt.IsZero() && r.status.LastSuccess.IsZero() {
		f.advice = "The queue is new, and serve has not seen a consumer yet: check that its service has started"
	}
	return f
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

// requeued is the rule for messages that consumers reject and get again without end. It applies only if no consumer
// sends reports to serve, the monitoring server.
func (r *stateRules) requeued() finding {
	loop := queuePart{backlog: &r.track.Waits.Requeued}
	if len(r.reporting) > 0 || loop.size() == 0 {
		return finding{}
	}
	isPersistent := r.timer.standsStill(loop) || r.track.Progress.Run.Failed >= minFailures
	if !isPersistent {
		return finding{}
	}
	reason := "Messages are requeued again and again"
	if rate := r.status.FailedPerMinute; rate > 1 {
		reason += ": " + textfmt.Number(rate) + " times a minute"
	}
	return finding{
		state: Failing, kind: incident.Failing, since: loop.since(), reason: reason,
		due:    r.timer.isLate() || r.track.Progress.Run.hasLasted(),
		advice: "Find the message that the consumer rejects with holdfast park: a restart does not remove it",
	}
}

// delayed is the rule for a backlog that stands still, or that moves but has reached the max wait.
func (r *stateRules) delayed() finding {
	if r.status.Backlog <= 0 {
		return finding{}
	}
	mostLate := r.timer.mostLate()
	switch {
	case r.timer.standsStill(mostLate):
		return r.stuck(mostLate)
	case r.status.Wait() >= r.timer.limit:
		return r.fallingBehind(mostLate)
	}
	return finding{}
}

// fallingBehind returns the finding for a backlog that moves too slowly.
func (r *stateRules) fallingBehind(p queuePart) finding {
	f := finding{state: FallingBehind, kind: incident.FallingBehind, since: p.since(), due: r.timer.isLate(), mayBeNormal: true}
	f.reason = "It has " + r.status.backlogText() + r.status.oldestWaitSentence() + ", and the limit is " + formatWait(r.timer.limit)
	f.hasFigures = true
	countedAt := r.track.Waits.CountedAt
	partitions := r.track.Waits.Partitions
	isInTime := func(part partition) bool { return part.wait(countedAt) < r.timer.limit/2 }
	late := slices.DeleteFunc(slices.Clone(partitions), isInTime)

	// The timer counts less than the whole wait while a burst is being worked off.
	isShrinkingBurst := p.DrainedAt > 0 && r.timer.lateness(p) < p.wait(countedAt)
	switch {
	case !f.due && isShrinkingBurst:
		f.remark = "A burst that shrinks may take " + formatWait(maxDrainTime)
		f.reason += ". " + f.remark
	case len(late) == 1 && len(partitions) > 1:
		f.advice = "Only partition " + late[0].Name + " is late, so more consumers do not help. Look for a hot key, or a slow member"
	case len(partitions) > 0 && r.status.Consumers >= int64(len(partitions)):
		f.advice = "Each partition has a consumer already, so find what slows them"
	case r.status.DonePerMinute == incident.Unknown:
		f.advice = "Check that its consumers work, and that there are enough: the broker counts neither"
	}
	return f
}

// stuck returns the finding for a backlog that stands still. The cases that can name a cause come first.
func (r *stateRules) stuck(p queuePart) finding {
	f := finding{state: Stuck, kind: incident.Stuck, since: r.timer.stillSince(p), due: r.timer.isLate()}
	age := formatWait(r.now.Sub(f.since))
	messages := textfmt.Amount(p.size(), "message")
	areOverdueRetries := p.backlog == &r.track.Waits.Overdue
	areMostlyBlocked := p.partition != nil && 2*p.partition.Blocked > p.size()
	switch {
	case areOverdueRetries:
		f.reason = fmt.Sprintf("The broker has not returned %s from its delay queues for %s", messages, age)
		f.advice = "Run holdfast doctor: the consumer is not at fault"
	case areMostlyBlocked:
		f.reason = fmt.Sprintf("An open transaction has kept %s of partition %s waiting for %s", messages, p.partition.Name, age)
		f.advice = "Find its producer with kafka-transactions.sh describe-producers: the consumer is not at fault"
	case r.timer.standsStillAlone(p):
		offset := p.partition.Offset.Or(p.partition.FirstEnd) // without a commit, the backlog begins there
		f.reason = fmt.Sprintf("Partition %s has stood at offset %d for %s, with %s, while others move", p.partition.Name, offset, age, messages)
		f.advice = "Check that record with holdfast park, and the member that has the partition: more consumers do not help"
	case r.status.HeldInPlace.FailedAtLeast:
		f.reason = fmt.Sprintf("Its backlog of %s has stood still for %s, with consumers that keep an order", r.status.backlogText(), age)
		f.advice = "See in the service's log whether they fail or hang. If they fail, a restart does not help"
		f.mayBeNormal = true
	case r.status.DonePerMinute == incident.Unknown:
		f.reason = fmt.Sprintf("Its backlog of %s has not shrunk for %s. Nothing says whether any are finished", r.status.backlogText(), age)
		f.hasFigures = true
		f.remark = "Nothing says whether any are finished"
		f.mayBeNormal = true
	default:
		f.reason = fmt.Sprintf("Nothing has been finished for %s, although the queue has %s", age, r.status.backlogText())
		f.hasFigures = true
		f.mayBeNormal = true
	}
	return f
}
