package queuestate

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

const (
	// Numbers are outdated after freshFor, or after troubledFor if a later question has failed.
	freshFor    = 75 * time.Second
	troubledFor = 20 * time.Second

	// maxGap is the longest time between two looks whose counters are compared.
	maxGap = 2 * time.Minute

	// minStep skips a look that another server has just made.
	minStep = 5 * time.Second

	recentMinutes = 60
)

// Track is what the servers of a store remember of a queue. Its fields are stored as JSON.
type Track struct {
	AskedAt time.Time
	Trouble incident.Trouble `json:",omitempty"`
	Every   time.Duration    `json:",omitempty"`
	Limits  *queues.Rules    `json:",omitempty"`
	MaxWait time.Duration    `json:",omitempty"` // from serve's file
	Ignored bool             `json:",omitempty"` // likewise

	// NeverConsumed is true until a queue that may have no service is seen to have one.
	NeverConsumed bool  `json:",omitempty"`
	FirstBacklog  int64 `json:",omitempty"`

	// These are the broker's last answer. Nobody waits for Passed of Ready.
	AnsweredAt             time.Time `json:",omitzero"`
	Ready, Consumers, Held int64
	Passed                 int64     `json:",omitempty"`
	Baseline               *baseline `json:",omitempty"`

	DeadLetters  int64     `json:",omitempty"`
	DeadLetterAt time.Time `json:",omitzero"`

	Progress   progress
	MovedAfter time.Time `json:",omitzero"` // a consumer has had a message after then

	Waits     waits     `json:",omitzero"`
	Habit     habit     `json:",omitzero"`
	Alarm     alarm     `json:",omitzero"`
	WellAt    time.Time `json:",omitzero"` // its last incident has ended by then
	ExcusedAt time.Time `json:",omitzero"` // it was last paused or muted, so the wait until then does not count

	Reported    map[string][2]int64 `json:",omitempty"` // done and failed, by instance
	ReportedAt  time.Time           `json:",omitzero"`
	Releases    []string            `json:",omitempty"`
	Minute      Point               `json:",omitzero"`
	RecentWaits []int64             `json:",omitempty"` // see [Status]

	Shown State `json:",omitempty"` // open pages are updated when it changes
}

// Queue is all that is stored of one source queue.
type Queue struct {
	incident.Source
	Track    Track
	Control  Control
	Replicas replicas
}

func (t *Track) fresh(now time.Time) bool {
	age := now.Sub(t.AnsweredAt).Abs() - t.Every
	return age <= troubledFor || age <= freshFor && t.Trouble == ""
}

func (t *Track) backlog() int64 {
	n := grown(t.Passed, t.Ready)
	if t.Baseline != nil {
		n += t.Baseline.Unsettled + t.Baseline.Overdue
	}
	return n
}

// countsAcknowledgements is false if only the size of the backlog tells of progress.
func (t *Track) countsAcknowledgements() bool {
	return t.Baseline != nil && t.Baseline.Finished.Known()
}

// Glance takes current numbers from somebody who has not followed the queue, and so leaves its waits alone.
func (q *Queue) Glance(seen incident.Queue, now time.Time) {
	t := &q.Track
	if seen.Ready == incident.Unknown {
		t.Trouble = cmp.Or(seen.Trouble, t.Trouble)
		return
	}
	if now.Sub(t.AnsweredAt) > maxGap+t.Every {
		t.forgetCounters()
	}
	t.Trouble = ""
	t.AnsweredAt = now
	t.Ready = seen.Ready
	t.Consumers = seen.Consumers
	t.Held = seen.Held
}

// forgetCounters keeps a long wait, and what an alarm rests on: a gap is no recovery.
func (t *Track) forgetCounters() {
	w := &t.Waits
	t.Baseline = nil
	t.Progress.Steps = nil
	if t.Alarm.isOn() {
		return
	}
	t.Progress = progress{}
	w.Overdue = backlog{}
	w.Requeued = backlog{}
	if w.Queue.wait(w.CountedAt) < maxDrainTime && !t.Habit.Accepting {
		w.Queue = backlog{}
	}
}

// Observe takes a server's look. deadLetters counts the queue's failed messages so far. It returns a minute that has ended.
func (q *Queue) Observe(seen incident.Queue, deadLetters int64, now time.Time) (ended Point) {
	t := &q.Track
	mayHaveNoService := seen.Guessed && (t.NeverConsumed || t.AskedAt.IsZero())
	t.AskedAt = now
	t.Every = seen.Every
	t.MaxWait = seen.MaxWait
	t.Ignored = seen.Ignored
	t.Limits = cmp.Or(seen.Limits, t.Limits)
	sizeBefore := t.backlog()
	isFirstAnswer := t.AnsweredAt.IsZero()
	t.noteDeadLetters(deadLetters, now)
	t.Waits.Inherited = cmp.Or(t.Waits.Inherited, t.Progress.takeOldClocks())
	q.obeyAcceptance()
	q.Glance(seen, now)
	if t.Trouble == incident.Deleted {
		t.ReportedAt = time.Time{}
	}
	ended = t.turnMinute(now)
	reported := q.takeReported(now)
	var counted step
	switch {
	case seen.Ready != incident.Unknown:
		counted = q.advance(seen, deadLetters, reported)
	case t.Trouble == incident.Uncounted:
		q.waitForReplicas(now)
	}
	if isFirstAnswer {
		t.FirstBacklog = t.backlog()
	}
	t.NeverConsumed = mayHaveNoService && seen.Consumers <= 0 && counted.Done == 0 && !t.suggestsService(sizeBefore)
	if q.pauseHolds(now) {
		t.Progress = progress{}
	}
	q.follow(now)
	q.addToMinute(counted, reported, now)
	return ended
}

func (t *Track) noteDeadLetters(n int64, now time.Time) {
	if n > t.DeadLetters && !t.AnsweredAt.IsZero() {
		t.DeadLetterAt = now
	}
	t.DeadLetters = n
}

// suggestsService is for a queue on which no consumer shows. If its backlog doubles soon, somebody has emptied it lately.
func (t *Track) suggestsService(sizeBefore int64) bool {
	blind := t.Consumers == incident.Unknown
	wasConsumed := t.Baseline != nil && t.Baseline.Finished.Or(0) > t.Baseline.Redelivered
	doubled := t.backlog() > 2*t.FirstBacklog && t.Waits.longest() < time.Hour
	return blind && t.backlog() < sizeBefore || (blind || wasConsumed) && doubled
}

func (t *Track) turnMinute(now time.Time) (ended Point) {
	minute := now.Truncate(time.Minute)
	if !minute.After(t.Minute.At) {
		return ended
	}
	ended = t.Minute
	t.Minute = Point{At: minute}
	passed := int(min(minute.Sub(ended.At)/time.Minute, recentMinutes))
	t.RecentWaits = append(t.RecentWaits, slices.Repeat([]int64{incident.Unknown}, passed)...)
	t.RecentWaits = t.RecentWaits[max(len(t.RecentWaits)-recentMinutes, 0):]
	return ended
}

// addToMinute prefers the reports, which are exact, unless the queue has other consumers too.
func (q *Queue) addToMinute(counted, reported step, now time.Time) {
	t := &q.Track
	if q.reportsCover() {
		counted = reported
	}
	t.Minute.Done += counted.Done
	t.Minute.Failed += counted.Failed
	if t.fresh(now) {
		t.Minute.Backlog = t.backlog()
		if last := len(t.RecentWaits) - 1; last >= 0 {
			t.RecentWaits[last] = max(t.RecentWaits[last], int64(t.Waits.longest().Seconds()))
		}
	}
	if running := q.Replicas.reporting().releases(); len(running) > 0 {
		if i := slices.IndexFunc(running, func(name string) bool { return !slices.Contains(t.Releases, name) }); i >= 0 {
			t.Minute.Release = running[i]
		}
		t.Releases = running
	}
}

func (q *Queue) reportsCover() bool {
	n := int64(len(q.Replicas.reporting()))
	return n > 0 && (n >= q.Track.Consumers || !q.Track.countsAcknowledgements())
}

// takeReported returns what the replicas have done since the last call. Of a new one, only its last minute counts.
func (q *Queue) takeReported(now time.Time) step {
	sum := step{At: now}
	totals := map[string][2]int64{}
	for _, r := range q.Replicas {
		last, known := q.Track.Reported[r.Instance]
		if !known {
			last = [2]int64{r.Done - r.RecentDone, r.Failed - r.RecentFailed}
		}
		sum.Done += max(r.Done-last[0], 0)
		sum.Failed += max(r.Failed-last[1], 0)
		totals[r.Instance] = [2]int64{r.Done, r.Failed}
	}
	q.Track.Reported = totals
	if len(q.Replicas.reporting()) > 0 {
		q.Track.ReportedAt = now
	}
	return sum
}

// IsEmpty reports whether the minute is not worth keeping.
func (p Point) IsEmpty() bool { return p == Point{At: p.At} }
