package queuestate

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// newNormalAfter is how long waits must stay short before a backlog that has grown counts as the usual one.
const newNormalAfter = 15 * time.Minute

// recoveryRules decide when a queue's alarm ends. It is not enough that its cause has gone. The queue must also have
// caught up, and its messages must not just have vanished unprocessed.
type recoveryRules struct {
	alarm   *alarm
	rules   *stateRules
	status  *Status
	silence silence
	now     time.Time
	fresh   bool          // the broker's last answer is recent enough to judge by
	limit   time.Duration // the max wait: how long a message may wait before the queue is late

	// These help to tell finished messages from vanished ones.
	consumedAt             time.Time // when the queue last had a consumer
	hasPartitions          bool
	countsAcknowledgements bool
	onlyFailuresShow       bool // see [Queue.onlyFailuresShow]
}

// follow ends the open alarm if the queue has caught up, and notes in it how far the recovery has got. f is what the
// state rules have found at this poll.
func (r *recoveryRules) follow(f finding) {
	a := r.alarm
	if !r.hasShortWaits(f) {
		a.ShortWaitsSince = time.Time{}
		return
	}
	a.ShortWaitsSince = earlier(a.ShortWaitsSince, r.now)
	switch {
	case r.hasCaughtUp(f):
		a.end(r.now)
	case !r.backlogIsTooLarge(): // only held messages, which wait for a later try, keep the alarm on
		a.OnlyHeldSince = earlier(a.OnlyHeldSince, r.now)
	}
}

func (r *recoveryRules) hasCaughtUp(f finding) bool {
	return r.hasShortWaits(f) && !r.backlogIsTooLarge() && r.status.Held <= 0
}

// hasShortWaits reports whether the wait is short enough to end the alarm, and can be trusted: the queue is not
// failing, and its messages have not just vanished.
func (r *recoveryRules) hasShortWaits(f finding) bool {
	if r.lacksNumbers(f) || f.state == Failing || r.messagesHaveVanished() || r.lacksSuccess() {
		return false
	}
	return r.status.Wait() <= r.limit/2 || r.isWithinRaisedLimit()
}

// lacksSuccess reports whether work still waits, and none has succeeded since the alarm's cause was last seen. A wait
// also ends when its messages fail, and go into their backoff.
func (r *recoveryRules) lacksSuccess() bool {
	workWaits := r.status.Backlog+r.rules.track.putOff().all() > 0
	noSuccess := r.rules.seesSuccesses() && r.status.LastSuccess.Before(r.alarm.DueAt.Add(-settleTime))
	return workWaits && noSuccess && !r.limitRoseSinceAlarm()
}

func (r *recoveryRules) lacksNumbers(f finding) bool { return f.state == Unknown && !r.fresh }

// isWithinRaisedLimit reports whether a person has set a max wait above the one at which the alarm was last due, and
// the wait is below it.
func (r *recoveryRules) isWithinRaisedLimit() bool {
	return r.status.MaxWaitOrigin != Learnt && r.limitRoseSinceAlarm() && r.status.Wait() < r.limit
}

func (r *recoveryRules) limitRoseSinceAlarm() bool { return r.limit > r.alarm.Limit }

// backlogIsTooLarge reports whether the backlog is still too large for a recovery. A short wait alone proves none,
// because a library that retries by publishing again acknowledges each failure.
func (r *recoveryRules) backlogIsTooLarge() bool {
	s, a := r.status, r.alarm
	if r.isWithinRaisedLimit() || lasted(a.ShortWaitsSince, newNormalAfter, r.now) {
		return false
	}
	// It must have shrunk by a quarter since the alarm began, or be at most half a minute's work, which may just be in
	// flight.
	return s.Backlog > max(a.Backlog*3/4, s.DonePerMinute/2)
}

// keepDueUntilCaughtUp keeps an open alarm on after its cause has gone, by making the finding due. If the finding names
// no problem, or only a backlog that shrinks, it returns one that says why the queue has not caught up.
func (r *recoveryRules) keepDueUntilCaughtUp(f finding) finding {
	isExcused := f.state == Paused || r.silence.covers(f)
	if f.due || isExcused || r.lacksNumbers(f) {
		return f
	}
	if !r.alarm.isOn() || r.hasCaughtUp(f) {
		return f
	}
	isShrinking := f.state == FallingBehind && r.status.EmptyInSeconds > 0
	if f.kind == "" || isShrinking {
		f = r.catchingUp()
	}
	f.due = true
	f.lingers = true
	return f
}

func (r *recoveryRules) messagesHaveVanished() bool { return r.findingIfVanished().state != "" }

// findingIfVanished returns a finding if the messages seem to have left the queue without being processed. Otherwise
// its result has no state.
func (r *recoveryRules) findingIfVanished() finding {
	since := r.alarm.Since
	switch {
	case r.wentUnacknowledged():
		return finding{state: NoConsumer, kind: incident.Stalled, since: since, reason: "Its messages have gone unfinished, and still nobody consumes it"}
	case r.offsetsWereReset():
		return finding{state: NoConsumer, kind: incident.Stalled, since: since, reason: "Its offsets have moved, and still nobody consumes it"}
	case r.onlyFailuresShow:
		return finding{state: Failing, kind: incident.Failing, since: since, reason: onlyFailuresText}
	}
	return finding{}
}

// wentUnacknowledged reports whether the queue has no consumer, and the broker has counted no success since settleTime
// before the alarm. It is false once the max wait has been raised, so that raising it can end the alarm.
func (r *recoveryRules) wentUnacknowledged() bool {
	noSuccess := r.countsAcknowledgements && r.status.LastSuccess.Before(r.alarm.Since.Add(-settleTime))
	return r.status.Consumers == 0 && noSuccess && !r.limitRoseSinceAlarm()
}

// offsetsWereReset reports whether a Kafka group has had no member since before the alarm, and its offsets have moved
// at one poll at most. A worker that only joins briefly, between polls, would move them again. It too is false once the
// max wait has been raised.
func (r *recoveryRules) offsetsWereReset() bool {
	membersLeft := r.status.Consumers == 0 && !r.consumedAt.IsZero() && r.consumedAt.Before(r.alarm.Since)
	movedAtMostOnce := r.hasPartitions && r.alarm.Moves < 2
	return membersLeft && movedAtMostOnce && !r.limitRoseSinceAlarm()
}

const onlyFailuresText = "Messages become dead letters. Nothing says whether others succeed"

// onlyFailuresShow reports whether dead letters have come lately, while neither the broker nor a consumer's report
// counts successes.
func (q *Queue) onlyFailuresShow(now time.Time) bool {
	t := &q.Track
	countersLackSuccesses := t.Baseline != nil && !t.countsAcknowledgements()
	hasRecentDeadLetters := now.Sub(t.DeadLetterAt) < recentActivity && !t.DeadLetterHistory.isRepaired()
	return countersLackSuccesses && len(q.Replicas.reporting()) == 0 && hasRecentDeadLetters
}

// catchingUp returns the finding for a queue whose alarm stays on only because it has not caught up.
func (r *recoveryRules) catchingUp() finding {
	if f := r.findingIfVanished(); f.state != "" {
		return f
	}
	s := r.status
	if r.lacksSuccess() {
		f := finding{state: Stuck, kind: incident.Stuck, problem: Waiting, since: r.alarm.Since}
		f.reason = "It has " + r.rules.describeWaitingWork() + ". None has succeeded since the alarm"
		if r.rules.track.putOff().behindKey > 0 {
			f.advice, f.steps = r.rules.adviseOnKeys()
		}
		return f
	}
	f := finding{state: FallingBehind, kind: incident.FallingBehind, problem: Slow, since: r.alarm.Since, advice: "Wait until it has caught up", hasFigures: true}
	switch {
	case !r.rules.hasRecentSuccess():
		f.reason = "It still has " + r.status.backlogText() + r.status.oldestWaitSentence()
		f.advice = "Check that its consumers work again"
	case s.Backlog > r.alarm.Backlog && s.EmptyInSeconds == 0:
		f.reason = "Its backlog has grown to " + r.status.backlogText() + " since the alarm" + r.status.oldestWaitSentence()
		f.remark = "Its backlog has grown since the alarm"
		f.advice = "Check the service: a library that retries a message also acknowledges it"
	default:
		f.reason = "It works again, and still has " + r.status.backlogText() + r.status.oldestWaitSentence()
		f.remark = "It works again"
	}
	return f
}
