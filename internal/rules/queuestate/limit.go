package queuestate

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/queuerole"
)

const (
	// leastLimit outlasts a deploy, and a commit interval of a minute.
	leastLimit = 2 * time.Minute

	// peakLifetime outlasts a weekly rhythm.
	peakLifetime = 8 * 24 * time.Hour

	// aftermath is how long after an alarm the waits may still belong to its cause.
	aftermath = 30 * time.Minute
)

// habit is what serve has learnt of a queue's waits. It learns a wait when that has ended, unless it was an incident.
type habit struct {
	Peaks   []peak        `json:",omitempty"` // the two longest, in that order
	Current time.Duration `json:",omitempty"` // the peak of the wait that has not ended
	Tainted bool          `json:",omitempty"` // that wait must not be learnt

	releasedAcceptance
}

type peak struct {
	At   time.Time
	Wait time.Duration
}

// limit takes the second longest wait, so that one slow deploy does not delay the next alarm.
func (h *habit) limit() time.Duration {
	if len(h.Peaks) < 2 {
		return leastLimit
	}
	return max(leastLimit, h.Peaks[1].Wait*3/2)
}

func (h *habit) observe(wait time.Duration, abnormal bool, now time.Time) {
	h.Peaks = slices.DeleteFunc(h.Peaks, func(p peak) bool { return now.Sub(p.At) > peakLifetime })
	h.Current = max(h.Current, wait)
	h.Tainted = h.Tainted || abnormal
	if abnormal || wait > min(h.Current/2, max(leastLimit/2, h.Current/4)) || h.Tainted && wait > leastLimit/2 {
		return
	}
	if !h.Tainted && h.Current > leastLimit/2 {
		h.learn(peak{now, h.Current})
	}
	h.Current = wait
	h.Tainted = false
}

// learn lets a wait that is nearly as long keep a peak from expiring.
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

// limit returns how long a message may wait, and who says so.
func (q *Queue) limit() (time.Duration, LimitOrigin) {
	t := &q.Track
	switch {
	case q.Control.MaxWaitSeconds > 0:
		return time.Duration(q.Control.MaxWaitSeconds) * time.Second, SetOnPage
	case t.MaxWait > 0:
		return t.MaxWait, SetInFile
	}
	if accepted := q.releasedLimit(); accepted > 0 {
		return accepted, SetOnPage
	}
	limit := max(t.Habit.limit(), 2*t.Every, q.limitByRole())
	for _, r := range q.Replicas.reporting() {
		limit = max(limit, time.Duration(r.TimeoutSeconds)*time.Second)
	}
	return limit, Learnt
}

// limitByRole allows for a delay by design, but only while a consumer is there to keep it.
func (q *Queue) limitByRole() time.Duration {
	t := &q.Track
	if t.Consumers == 0 {
		return 0
	}
	if t.holdsOnlyDelayedTasks() {
		return queuerole.UnknownDelay
	}
	if delay := queuerole.RetryDelay(q.Queue); delay > 0 {
		return min(delay+leastLimit, MostMaxWait)
	}
	return 0
}

// roundLimits are easy to read, and have room for a rhythm of an hour, half a day, a day and a week.
var roundLimits = []time.Duration{
	10 * time.Minute, 15 * time.Minute, 30 * time.Minute, 45 * time.Minute, 90 * time.Minute, 3 * time.Hour, 6 * time.Hour,
	13 * time.Hour, 26 * time.Hour, 3 * 24 * time.Hour, 8 * 24 * time.Hour, MostMaxWait,
}

// limitAbove leaves room, since a wait that somebody calls normal has seldom ended yet.
func limitAbove(wait time.Duration) time.Duration {
	wanted := wait + min(2*wait, max(time.Hour, wait/4))
	i, _ := slices.BinarySearch(roundLimits, wanted)
	return roundLimits[min(i, len(roundLimits)-1)]
}

// suggestedLimit is 0 unless the last alarm was about a wait, and the limit is still below that.
func (q *Queue) suggestedLimit() time.Duration {
	if limit, _ := q.limit(); q.Track.Alarm.Peak < limit {
		return 0
	}
	return limitAbove(q.Track.Alarm.Peak)
}

// releasedAcceptance is what release 0.0.6 has stored of "This wait is normal". Nothing writes it but [Queue.keepReleasedAcceptance].
type releasedAcceptance struct {
	Accepted   time.Duration `json:",omitempty"` // the longest wait that a person has called normal
	Accepting  bool          `json:",omitempty"` // that goes for the current wait too
	AcceptedAt time.Time     `json:",omitzero"`  // as in the control that was last obeyed

	AcceptedLimit time.Duration `json:",omitempty"`
}

// releasedLimit turns such an acceptance into a max wait, which shows and ends like any other.
func (q *Queue) releasedLimit() time.Duration {
	h, at := &q.Track.Habit, q.Control.AcceptedAt
	if at.IsZero() || q.Control.MaxWaitSeconds > 0 {
		return 0
	}
	if h.AcceptedLimit > 0 && at.Equal(h.AcceptedAt) {
		return h.AcceptedLimit
	}
	longest := h.Accepted
	if h.Accepting {
		longest = max(longest, h.Current)
	}
	if !at.Equal(h.AcceptedAt) {
		longest = max(longest, q.Track.Alarm.Peak)
	}
	if longest == 0 {
		return 0
	}
	for _, p := range h.Peaks {
		longest = max(longest, p.Wait)
	}
	return limitAbove(longest)
}

// keepReleasedAcceptance fixes that max wait, so that later waits do not raise it.
func (q *Queue) keepReleasedAcceptance() {
	h := &q.Track.Habit
	limit := q.releasedLimit()
	h.releasedAcceptance = releasedAcceptance{AcceptedAt: q.Control.AcceptedAt, AcceptedLimit: limit, Accepted: h.Accepted}
	if limit == 0 {
		h.Accepted = 0
	}
}
