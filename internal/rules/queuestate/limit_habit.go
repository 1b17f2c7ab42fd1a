package queuestate

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// A queue alarms when a message has waited for its max wait, here called its limit. But messages wait that long by
// design between the runs of a periodic job. So long waits that come again and end without help are learnt as the
// queue's rhythm, and raise its limit. Help is anything that may have ended a wait, such as a deploy or a person who
// takes the incident. Start with [Queue.followHabit].

// habit is what has been learnt of a queue's waits. It is stored as JSON.
type habit struct {
	Peaks   []peak        `json:",omitempty"` // the two longest waits that have ended without help, the longest first
	Current time.Duration `json:",omitempty"` // the peak of the wait that has not ended

	// HelpedAt is when the queue last got help, or had a worse problem than a wait. A wait that began before then is
	// not learnt.
	HelpedAt time.Time `json:",omitzero"`

	legacyAcceptance // the fields of release 0.0.6
}

// peak is the length of one long wait, and when it or a similar one last ended.
type peak struct {
	At   time.Time
	Wait time.Duration
}

// rhythm is the wait that the queue has reached twice, or 0. It is the second longest, so that one slow deploy does not
// delay the next alarm.
func (h *habit) rhythm() time.Duration {
	if len(h.Peaks) < 2 {
		return 0
	}
	return h.Peaks[1].Wait
}

// limit returns the max wait that leaves room for the rhythm.
func (h *habit) limit() time.Duration {
	limit := max(defaultLimit, h.rhythm()*3/2)
	if h.rhythm() >= maxLearntLimit { // releases up to 0.0.7 learnt such long waits, and their limit stays
		return limit
	}
	if h.rhythm() >= defaultLimit { // round up: the polls may miss both ends of a wait, and people see whole minutes
		limit = limit.Truncate(time.Minute) + time.Minute
	}
	return min(limit, maxLearntLimit)
}

// forget drops the waits that have expired, and those up to forgetUpTo, which is when a person has asked to forget
// them.
func (h *habit) forget(forgetUpTo, now time.Time) {
	h.Peaks = slices.DeleteFunc(slices.Clone(h.Peaks), func(p peak) bool { return now.Sub(p.At) > peakLifetime || !p.At.After(forgetUpTo) })
}

// observe takes the wait at one poll. Once a wait has ended, it learns its peak, unless that was very short or too
// long, or somebody has helped. If mayEnd is false, the wait does not count as ended.
func (h *habit) observe(wait time.Duration, mayEnd bool, now time.Time) {
	h.Current = max(h.Current, wait)
	if began := now.Add(-wait); !began.After(h.HelpedAt) { // the queue has got help during this wait
		h.Current = 0
	}
	// A wait has ended once it is down to half its peak, and to a minute. Otherwise the tail of one outage would be
	// learnt as a second long wait.
	hasEnded := mayEnd && wait <= min(h.Current/2, defaultLimit/2)
	if !hasEnded {
		return
	}
	if h.Current > defaultLimit/2 && h.Current < max(maxLearntLimit, h.limit()) { // neither too short nor too long
		h.learn(peak{now, h.Current})
	}
	h.Current = wait
}

// followHabit updates the habit after a poll. excused is true if the queue is paused or its finding is silenced. mayEnd
// is false if the messages seem to have vanished unprocessed, from which nothing is to be learnt.
func (q *Queue) followHabit(f finding, excused, mayEnd bool, now time.Time) {
	t := &q.Track
	somebodyTookIncident := q.Control.TakenAt.After(t.Habit.HelpedAt)
	if excused || t.isMoreThanAWait(f, now) || somebodyTookIncident {
		t.Habit.noteHelp(now)
	}
	t.Habit.forget(q.Control.ForgottenAt, now)
	t.Habit.observe(t.Waits.longest(), mayEnd, now)
}

// isMoreThanAWait reports whether an alarm is on, and is about anything but a break in the work.
func (t *Track) isMoreThanAWait(f finding, now time.Time) bool {
	if !t.Alarm.isOn() {
		return false
	}
	hasFailed := f.due && (f.kind == incident.Failing || f.kind == incident.Braked)
	leftUnprocessed := t.Hold.Count > 0 || t.DeadLetterHistory.LastAt.Equal(now) || t.Waits.LostAt.Equal(now)
	return !t.Alarm.BeganAsBreak || hasFailed || leftUnprocessed
}

// noteHelp keeps the current wait from being learnt, even if it ends at this poll.
func (h *habit) noteHelp(at time.Time) {
	h.HelpedAt = at
	h.Current = 0
}

// learntRhythm returns the rhythm if that is what has raised the max wait. It returns 0 otherwise, and for a rhythm
// that is too short to alarm even at the default limit.
func (b *statusBuilder) learntRhythm() time.Duration {
	h := b.currentHabit()
	if b.status.MaxWaitOrigin != Learnt || h.rhythm() < defaultLimit || h.limit() != b.limit {
		return 0
	}
	return h.rhythm()
}

// currentHabit returns a copy of the habit without the waits that have expired, or that a person has asked to forget.
// So such a request shows at once, though only the next poll stores its result.
func (q *Queue) currentHabit() *habit {
	h := q.Track.Habit
	h.forget(q.Control.ForgottenAt, q.Track.AskedAt)
	return &h
}

// learn adds a peak, and keeps the two longest. A wait that is nearly as long as an older peak keeps that from
// expiring.
func (h *habit) learn(p peak) {
	for i, old := range h.Peaks {
		if p.Wait >= old.Wait*3/4 { // nearly as long
			h.Peaks[i].At = p.At
		}
	}
	h.Peaks = append(h.Peaks, p)
	slices.SortStableFunc(h.Peaks, func(a, b peak) int { return cmp.Compare(b.Wait, a.Wait) })
	h.Peaks = h.Peaks[:min(len(h.Peaks), 2)]
}
