package queuestate

import (
	"cmp"
	"slices"
	"time"
)

const (
	// leastLimit outlasts a deploy, and a commit interval of a minute.
	leastLimit = 2 * time.Minute

	// peakLifetime outlasts a weekly rhythm.
	peakLifetime = 8 * 24 * time.Hour

	// acceptedWait is how long a wait may go on once a person has accepted it. It outlasts a nightly consumer.
	acceptedWait = 25 * time.Hour

	// After maxRepeats alarms with less than repeatGap between them, the incident stays open between the next ones.
	maxRepeats = 3
	repeatGap  = time.Hour
)

// habit is what serve has learnt of a queue's waits. It learns a wait when that has ended, unless it was an incident.
type habit struct {
	Peaks   []peak        `json:",omitempty"` // the two longest, in that order
	Current time.Duration `json:",omitempty"` // the peak of the wait that has not ended
	Tainted bool          `json:",omitempty"` // that wait must not be learnt

	// Accepted is the longest wait that a person has called normal. With Accepting, that goes for the current one.
	Accepted   time.Duration `json:",omitempty"`
	Accepting  bool          `json:",omitempty"`
	AcceptedAt time.Time     `json:",omitzero"` // as in the control that was last obeyed
}

type peak struct {
	At   time.Time
	Wait time.Duration
}

// limit is generous only where a person has said that waits are normal. Elsewhere, one slow deploy must not delay the next alarm.
func (h *habit) limit() time.Duration {
	limit := max(leastLimit, h.Accepted+min(2*h.Accepted, max(time.Hour, h.Accepted/4)))
	switch {
	case h.Accepting:
		return max(limit, acceptedWait)
	case h.Accepted > 0 && len(h.Peaks) > 0:
		longest := h.Peaks[0].Wait
		return max(limit, longest+min(longest, max(time.Hour, longest/4)))
	case len(h.Peaks) > 1:
		return max(limit, h.Peaks[1].Wait*3/2)
	}
	return limit
}

func (h *habit) observe(wait time.Duration, abnormal bool, now time.Time) {
	h.Peaks = slices.DeleteFunc(h.Peaks, func(p peak) bool { return now.Sub(p.At) > peakLifetime })
	h.Current = max(h.Current, wait)
	h.Tainted = h.Tainted || abnormal
	if abnormal || wait > min(h.Current/2, max(leastLimit/2, h.Current/4)) || h.Tainted && wait > leastLimit/2 && !h.Accepting {
		return
	}
	switch {
	case h.Tainted:
	case h.Accepting:
		h.Accepted = max(h.Accepted, h.Current)
	case h.Current > leastLimit/2:
		h.learn(peak{now, h.Current})
	}
	h.Current = wait
	h.Tainted = false
	h.Accepting = false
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

// alarm is the current incident of a queue, or else the last.
type alarm struct {
	Since, DueAt time.Time     `json:",omitzero"`
	EndedAt      time.Time     `json:",omitzero"`
	Peak, Limit  time.Duration `json:",omitempty"`
	Repeats      int           `json:",omitempty"`
}

func (a *alarm) isOn() bool { return !a.Since.IsZero() && a.EndedAt.IsZero() }

func (a *alarm) repeats(now time.Time) bool {
	return a.Repeats >= maxRepeats && now.Sub(a.EndedAt) < repeatGap
}

func (a *alarm) raise(now time.Time) {
	if !a.isOn() {
		if now.Sub(a.EndedAt) >= repeatGap {
			*a = alarm{}
		}
		a.Repeats++
		a.Since = now
		a.EndedAt = time.Time{}
	}
	a.DueAt = now
}

func (a *alarm) end(now time.Time) {
	if a.isOn() {
		a.EndedAt = now
	}
}

// obeyAcceptance learns the wait of the last alarm, once. A control without an acceptance undoes all learning.
func (q *Queue) obeyAcceptance() {
	t, at := &q.Track, q.Control.AcceptedAt
	switch h := &t.Habit; {
	case at.Equal(h.AcceptedAt):
	case at.IsZero():
		*h = habit{Tainted: true}
	default:
		h.AcceptedAt = at
		h.Accepted = max(h.Accepted, t.Alarm.Peak)
		h.Accepting = t.Alarm.isOn()
		h.Tainted = false
		t.Alarm = alarm{}
	}
}

// limit returns how long a message may wait, and who says so.
func (q *Queue) limit() (time.Duration, LimitOrigin) {
	switch {
	case q.Control.MaxWaitSeconds > 0:
		return time.Duration(q.Control.MaxWaitSeconds) * time.Second, SetOnPage
	case q.Track.MaxWait > 0:
		return q.Track.MaxWait, SetInFile
	}
	limit := max(q.Track.Habit.limit(), 2*q.Track.Every)
	for _, r := range q.Replicas.reporting() {
		limit = max(limit, time.Duration(r.TimeoutSeconds)*time.Second)
	}
	return limit, Learnt
}

// follow keeps the alarm and the habit up to date with a look.
func (q *Queue) follow(now time.Time) {
	t := &q.Track
	j := q.newJudge(nil, now)
	f := j.find()
	wait := t.Waits.longest()
	excused := f.state == Paused || j.isSilenced(f)
	switch {
	case t.NeverConsumed: // its wait counts if it turns out to have a service
	case excused:
		t.ExcusedAt = now
		t.Alarm.end(now)
		t.Alarm.Repeats = 0
	case f.due:
		t.Alarm.raise(now)
		t.Alarm.Limit = j.limit
	case j.hasCaughtUp(f):
		t.Alarm.end(now)
	}
	if j.untilCaughtUp(f).state.Well() {
		t.WellAt = now
	}
	if t.Alarm.isOn() {
		t.Alarm.Peak = max(t.Alarm.Peak, wait)
	}
	t.Habit.observe(wait, excused || t.Alarm.isOn() || wait >= j.limit, now)
}
