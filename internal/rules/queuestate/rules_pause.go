package queuestate

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// paused is the rule for a queue that an operator has paused. It becomes due when people should be reminded of the
// pause.
func (r *stateRules) paused() finding {
	c := r.control
	if !r.pauseIsEffective {
		return finding{}
	}
	pausedFor := r.now.Sub(c.PausedAt)
	reason := fmt.Sprintf("It was paused by %s %s ago", c.PausedBy, formatWait(pausedFor))
	reminders := r.remindersDue(pausedFor)
	f := finding{
		state: Paused, kind: incident.Paused, since: c.PausedAt, reason: reason,
		due: reminders > 0, reminder: fmt.Sprint("/", c.PausedAt.Unix(), "/", reminders),
	}
	if r.fresh {
		f.reason += ", and has " + r.status.backlogText()
		f.hasFigures = true
		f.remark = reason // for a list of queues, which has a column for the backlog
	}
	return f
}

// remindersDue returns how many reminders of a pause have become due. If messages expire, the first comes after half
// their TTL at the latest, but not within the first minute. Each later one comes when the pause is four times as old,
// or after a day if that is sooner.
func (r *stateRules) remindersDue(pausedFor time.Duration) (n int) {
	nextReminderAge := firstReminder
	if l := r.track.Limits; l != nil && l.TTL != nil {
		nextReminderAge = max(min(nextReminderAge, *l.TTL/2), time.Minute)
	}
	for ; nextReminderAge <= pausedFor; n++ {
		nextReminderAge += min(3*nextReminderAge, 24*time.Hour)
	}
	return n
}

// pauseIsEffective reports whether the queue is paused, and really stands still. Serve has a confirmation only from the
// consumers that report. If others may go on working, the queue is judged as usual, so that the pause does not hide
// their failures.
func (q *Queue) pauseIsEffective(now time.Time) bool {
	if !q.Control.Paused() {
		return false
	}
	t := &q.Track
	if nobodyObeys := len(q.Replicas.reporting()) == 0 && t.Consumers != 0; nobodyObeys {
		return false
	}

	// MovedAfter dates the last delivery that has ended. The consumers get settleTime to obey the pause.
	stillMoves := t.MovedAfter.After(q.Control.PausedAt.Add(settleTime)) && now.Sub(t.MovedAfter) < maxPollGap

	// A broker may delete a queue that is unused for a while. To prevent that, paused consumers take a message now and
	// then and give it back. That is no work.
	keptAlive := t.Limits != nil && t.Limits.Expires != nil && t.Consumers == 0
	return !stillMoves || keptAlive
}
