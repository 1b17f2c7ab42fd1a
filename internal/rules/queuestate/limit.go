package queuestate

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuerole"
)

// This file works out a queue's max wait, here called its limit: how long a message may wait before the queue is late.
// A person can set it. Otherwise it is learnt from the queue's long waits (limit_habit.go), and raised for rare polls,
// for delays by design, and for the handlers' timeouts.

const (
	// defaultLimit is the max wait until something raises it. It outlasts a deploy, and a commit interval of a minute.
	defaultLimit = 2 * time.Minute

	// peakLifetime is how long a learnt wait counts. It outlasts a weekly rhythm.
	peakLifetime = 8 * 24 * time.Hour

	// maxLearntLimit bounds a learnt max wait. Two outages can pass for a rhythm, and a third must still alarm soon.
	maxLearntLimit = 10 * time.Minute
)

// habit is what has been learnt of a queue's waits. It is stored as JSON.
type habit struct {
	Peaks   []peak        `json:",omitempty"` // the two longest waits that have ended without help, the longest first
	Current time.Duration `json:",omitempty"` // the peak of the wait that has not ended

	// HelpedAt is when somebody last acted on the queue, or when it failed. A wait that began before then is not
	// learnt.
	HelpedAt time.Time `json:",omitzero"`

	releasedAcceptance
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

// forget drops the waits that have expired, and those from before a person asked to forget them.
func (h *habit) forget(askedAt, now time.Time) {
	h.Peaks = slices.DeleteFunc(slices.Clone(h.Peaks), func(p peak) bool { return now.Sub(p.At) > peakLifetime || !p.At.After(askedAt) })
}

// observe takes the wait at one poll. Once a wait has ended, it learns its peak, unless that was very short or too
// long, or somebody has helped. If mayEnd is false, the wait does not count as ended.
func (h *habit) observe(wait time.Duration, mayEnd bool, now time.Time) {
	h.Current = max(h.Current, wait)
	if began := now.Add(-wait); !began.After(h.HelpedAt) {
		h.Current = 0
	}
	// The wait must have become short. Otherwise the tail of one outage would be learnt as a second long wait.
	hasEnded := mayEnd && wait <= min(h.Current/2, defaultLimit/2)
	if !hasEnded {
		return
	}
	if h.Current > defaultLimit/2 && h.Current < max(maxLearntLimit, h.limit()) {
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

// learntRhythm returns the rhythm if that is what has raised the max wait, and if such waits used to alarm. Otherwise
// it returns 0.
func (b *statusBuilder) learntRhythm() time.Duration {
	h := b.habit()
	if b.status.MaxWaitOrigin != Learnt || h.rhythm() < defaultLimit || h.limit() != b.limit {
		return 0
	}
	return h.rhythm()
}

// habit returns a copy of the habit without the waits that have expired, or that a person has asked to forget. So such
// a request shows at once, though only the next poll stores its result.
func (q *Queue) habit() *habit {
	h := q.Track.Habit
	h.forget(q.Control.ForgottenAt, q.Track.AskedAt)
	return &h
}

// learn adds a peak, and keeps the two longest. A wait that is nearly as long as an older peak keeps that from
// expiring.
func (h *habit) learn(p peak) {
	for i, old := range h.Peaks {
		if p.Wait >= old.Wait*3/4 {
			h.Peaks[i].At = p.At
		}
	}
	h.Peaks = append(h.Peaks, p)
	slices.SortStableFunc(h.Peaks, func(a, b peak) int { return cmp.Compare(b.Wait, a.Wait) })
	h.Peaks = h.Peaks[:min(len(h.Peaks), 2)]
}

// limit returns how long a message may wait, and where that value comes from.
func (q *Queue) limit() (time.Duration, LimitOrigin) {
	t := &q.Track
	switch {
	case q.Control.MaxWaitSeconds > 0:
		return time.Duration(q.Control.MaxWaitSeconds) * time.Second, SetOnPage
	case t.MaxWait > 0:
		return t.MaxWait, SetInFile
	}
	if accepted := q.legacyAcceptedLimit(); accepted > 0 {
		return accepted, SetOnPage
	}
	twoPolls := 2 * t.Every // 0 unless the queue is polled unusually seldom
	limit := max(q.habit().limit(), twoPolls, q.limitByRole())
	for _, r := range q.Replicas.reporting() {
		limit = max(limit, time.Duration(r.TimeoutSeconds)*time.Second)
	}
	return limit, Learnt
}

// limitByRole returns the max wait of a queue whose consumer delays messages on purpose, such as a retry topic. It is 0
// for other queues, and while there is no consumer.
func (q *Queue) limitByRole() time.Duration {
	t := &q.Track
	if t.Consumers == 0 {
		return 0
	}
	if t.holdsOnlyDelayedTasks() {
		return queuerole.UnknownDelay
	}
	if delay := queuerole.RetryDelay(q.Queue); delay > 0 {
		return min(delay+defaultLimit, MostMaxWait)
	}
	return 0
}

// roundLimits are easy to read, and have room for a rhythm of an hour, half a day, a day and a week.
var roundLimits = []time.Duration{
	10 * time.Minute, 15 * time.Minute, 30 * time.Minute, 45 * time.Minute, 90 * time.Minute, 3 * time.Hour, 6 * time.Hour,
	13 * time.Hour, 26 * time.Hour, 3 * 24 * time.Hour, 8 * 24 * time.Hour, MostMaxWait,
}

// roundLimitAbove returns a round max wait for a wait that somebody calls normal. That wait has seldom ended yet, so it
// leaves room: twice a short wait, an hour for a longer one, and a quarter of a very long one.
func roundLimitAbove(wait time.Duration) time.Duration {
	room := min(2*wait, max(time.Hour, wait/4))
	i, _ := slices.BinarySearch(roundLimits, wait+room)
	return roundLimits[min(i, len(roundLimits)-1)]
}

// suggestedLimit returns the max wait that would allow the longest wait of the last alarm. It is 0 if the limit is
// above that wait already.
func (q *Queue) suggestedLimit() time.Duration {
	if limit, _ := q.limit(); q.Track.Alarm.Peak < limit {
		return 0
	}
	return roundLimitAbove(q.Track.Alarm.Peak)
}

// releasedAcceptance is what release 0.0.6 stored when a person accepted a long wait as normal. Today that sets a max
// wait instead. Only [Queue.freezeLegacyAcceptance] still writes these fields.
type releasedAcceptance struct {
	Accepted   time.Duration `json:",omitempty"` // the longest wait that a person has called normal
	Accepting  bool          `json:",omitempty"` // the current wait is accepted too
	AcceptedAt time.Time     `json:",omitzero"`  // the [Control.AcceptedAt] that these fields reflect

	AcceptedLimit time.Duration `json:",omitempty"` // the max wait that the acceptance was converted to
}

// legacyAcceptedLimit converts an acceptance of release 0.0.6 into a max wait, which shows and can be removed like any
// other. It returns 0 if there is none.
func (q *Queue) legacyAcceptedLimit() time.Duration {
	h := &q.Track.Habit
	acceptedAt := q.Control.AcceptedAt
	if acceptedAt.IsZero() || q.Control.MaxWaitSeconds > 0 {
		return 0
	}
	wasApplied := acceptedAt.Equal(h.AcceptedAt) // a poll has run since the acceptance
	if h.AcceptedLimit > 0 && wasApplied {
		return h.AcceptedLimit
	}
	longest := h.Accepted
	if h.Accepting {
		longest = max(longest, h.Current)
	}
	if !wasApplied {
		longest = max(longest, q.Track.Alarm.Peak)
	}
	if longest == 0 {
		return 0
	}
	for _, p := range h.Peaks {
		longest = max(longest, p.Wait)
	}
	return roundLimitAbove(longest)
}

// freezeLegacyAcceptance stores the converted max wait, so that later waits do not raise it.
func (q *Queue) freezeLegacyAcceptance() {
	h := &q.Track.Habit
	limit := q.legacyAcceptedLimit()
	h.releasedAcceptance = releasedAcceptance{AcceptedAt: q.Control.AcceptedAt, AcceptedLimit: limit, Accepted: h.Accepted}
	if limit == 0 {
		h.Accepted = 0
	}
}
