package queuestate

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// relapseAfter is how long a queue must have been well, but for its held messages, for a problem to count as a relapse.
const relapseAfter = outageDelay

// alarm is the stored record of a queue's current incident, or else of its last. It begins when a finding is due, which
// means that it has lasted long enough to be announced. Held messages and new dead letters have their own records,
// [hold] and [wave].
type alarm struct {
	Since   time.Time     `json:",omitzero"`
	DueAt   time.Time     `json:",omitzero"` // the last poll at which its cause was due
	EndedAt time.Time     `json:",omitzero"`
	Peak    time.Duration `json:",omitempty"` // the longest wait during the alarm
	Limit   time.Duration `json:",omitempty"` // how long a message was allowed to wait at DueAt
	Backlog int64         `json:",omitempty"` // when the alarm began

	// BeganAsBreak is true if all work had stopped, as between the runs of a periodic job. Such a wait may be learnt as
	// normal, unlike that of work which is too slow.
	BeganAsBreak bool `json:",omitempty"`

	ShortWaitsSince time.Time `json:",omitzero"`  // since when the waits have been short again
	Moves           int       `json:",omitempty"` // the number of polls during the alarm that found messages finished

	// OnlyHeldSince is set while the queue has recovered, except that it still has held messages. If the problem
	// returns after a while in that state, it counts as a relapse, and is announced again.
	OnlyHeldSince time.Time `json:",omitzero"`
	Relapses      int       `json:",omitempty"`
}

func (a *alarm) isOn() bool { return !a.Since.IsZero() && a.EndedAt.IsZero() }

// raise starts the alarm for a finding that is due, or keeps it on. Either way, a recovery must start again. limit is
// the queue's current max wait.
func (a *alarm) raise(f finding, backlog int64, limit time.Duration, now time.Time) {
	if !a.isOn() {
		*a = alarm{Since: now, Backlog: max(backlog, 0), BeganAsBreak: f.mayBeNormal && f.state != FallingBehind}
	}
	if !a.OnlyHeldSince.IsZero() && now.Sub(a.OnlyHeldSince) >= relapseAfter {
		a.Relapses++
	}
	a.DueAt = now
	a.Limit = limit
	a.ShortWaitsSince = time.Time{}
	a.OnlyHeldSince = time.Time{}
}

func (a *alarm) countPollWithWork(n int64) {
	if n > 0 && a.isOn() {
		a.Moves++
	}
}

func (a *alarm) end(now time.Time) {
	if a.isOn() {
		a.EndedAt = now
	}
}

// recordJudgement judges the queue after a poll, and writes the result to its record: the held messages, the new dead
// letters, the alarm, whether the queue is well, and the waits from which the max wait is learnt.
func (q *Queue) recordJudgement(now time.Time) {
	t := &q.Track
	var noBrakeSigns incident.Brakes // what dead letters say of paused consumers; only callers of Judge have that
	j := q.newJudge(noBrakeSigns, now)
	f := j.findByStateRules()
	j.hold.follow(f)
	j.wave.follow(f)

	isPausedOrSilenced := f.state == Paused || j.silence.covers(f)
	switch {
	case t.NeverConsumed:
		// The queue may be abandoned, and raises no alarm. But ExcusedAt stays, so the whole wait counts if the queue
		// turns out to have a service.
	case j.silence.covers(f):
		t.ExcusedAt = now
		t.Alarm.end(now)
	case f.state == Paused: // a pause mends nothing, so an alarm goes on afterwards
		t.ExcusedAt = now
		t.Alarm.ShortWaitsSince = time.Time{}
	case f.due:
		t.Alarm.raise(f, j.status.Backlog, j.limit, now)
	case t.Alarm.isOn():
		j.recovery.follow(f)
	}
	if final := j.finalFinding(); final.state.Well() || final.isCalm {
		t.WellAt = now
	}
	if t.Alarm.isOn() {
		t.Alarm.Peak = max(t.Alarm.Peak, t.Waits.longest())
	}
	t.Unwell = f.kind != "" && !isPausedOrSilenced // a finding has a kind if it is a problem, due or not

	// A wait that ends because its messages have vanished says nothing about which waits are normal.
	waitMayEnd := !t.Alarm.isOn() || !j.recovery.messagesHaveVanished()
	q.followHabit(f, isPausedOrSilenced, waitMayEnd, now)
}
