package queuestate

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This file keeps a queue's history for the console's charts: one [Point] and the longest wait for each minute.

// turnMinute starts a new minute of the history if the current one is over, and returns the one that has ended. It also
// moves RecentWaits on, in which a minute without a poll stays unknown.
func (t *Track) turnMinute(now time.Time) (ended Point) {
	minute := now.Truncate(time.Minute)
	if !minute.After(t.Minute.At) {
		return Point{}
	}
	ended = t.Minute
	t.Minute = Point{At: minute}
	newMinutes := int(min(minute.Sub(ended.At)/time.Minute, recentMinutes))
	t.RecentWaits = append(t.RecentWaits, slices.Repeat([]int64{incident.Unknown}, newMinutes)...)
	surplus := max(len(t.RecentWaits)-recentMinutes, 0)
	t.RecentWaits = t.RecentWaits[surplus:]
	return ended
}

// addToMinute adds a poll to the current minute of the history. counted is the work by the broker's counters, and
// reported that by the consumers' reports. The reports are exact, and so are preferred unless the queue has other
// consumers too.
func (q *Queue) addToMinute(counted, reported step, now time.Time) {
	t := &q.Track
	work := counted
	if q.reportsAreBetterCount() {
		work = reported
	}
	t.Minute.Done += work.Done
	t.Minute.Failed += work.Failed
	if t.fresh(now) {
		t.Minute.Backlog = t.backlog()
		if last := len(t.RecentWaits) - 1; last >= 0 {
			t.RecentWaits[last] = max(t.RecentWaits[last], int64(t.Waits.longest().Seconds()))
		}
	}
	q.noteReleases(now)
}

// noteReleases records the releases that the consumers report, and marks a new one in the history.
func (q *Queue) noteReleases(now time.Time) {
	t := &q.Track
	running := q.Replicas.reporting().releases()
	if len(running) == 0 {
		return
	}
	isNew := func(release string) bool { return !slices.Contains(t.Releases, release) }
	if i := slices.IndexFunc(running, isNew); i >= 0 {
		t.Minute.Release = running[i]
		t.Habit.noteHelp(now) // the deploy may be a fix, so the current wait must not be learnt as normal
	}
	t.Releases = running
}

// IsEmpty reports whether the point has nothing but its time, and so is not worth keeping.
func (p Point) IsEmpty() bool { return p == Point{At: p.At} }
