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

	// maxGap is the longest time between two looks that the clocks outlast.
	maxGap = 2 * time.Minute

	// minStep skips a look that another server has just made.
	minStep = 5 * time.Second
)

// Track is what the servers of a store remember of a queue. Its fields are stored as JSON.
type Track struct {
	AskedAt time.Time
	Trouble incident.Trouble `json:",omitempty"`
	Every   time.Duration    `json:",omitempty"`
	Limits  *queues.Rules    `json:",omitempty"`

	// These are the broker's last answer. Ready has had its value since SteadySince.
	AnsweredAt             time.Time `json:",omitzero"`
	Ready, Consumers, Held int64
	SteadySince            time.Time `json:",omitzero"`
	Baseline               *baseline `json:",omitempty"`

	Progress   progress
	MovedAfter time.Time     `json:",omitzero"`  // a consumer has had a message after then
	UsualGap   time.Duration `json:",omitempty"` // between two successes, if its jobs are long

	Reported  map[string][2]int64 `json:",omitempty"` // done and failed, by instance
	Releases  []string            `json:",omitempty"`
	Minute    Point               `json:",omitzero"`
	MinuteLow int64               `json:",omitempty"`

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
	if t.Baseline == nil {
		return t.Ready
	}
	return t.Ready + t.Baseline.Unsettled
}

// Glance takes current numbers from somebody who has not followed the queue, and so leaves its clocks alone.
func (q *Queue) Glance(seen incident.Queue, now time.Time) {
	t := &q.Track
	if seen.Ready == incident.Unknown {
		t.Trouble = cmp.Or(seen.Trouble, t.Trouble)
		return
	}
	if now.Sub(t.AnsweredAt) > maxGap+t.Every {
		t.Progress = progress{}
		t.Baseline = nil
		t.SteadySince = now
	}
	if seen.Ready != t.Ready {
		t.SteadySince = now
	}
	if p := &t.Progress; seen.Consumers != 0 && !p.UnattendedSince.IsZero() && now.Sub(p.UnattendedSince) > time.Minute {
		*p = progress{} // a consumer that has just started is not stuck
	}
	t.Trouble = ""
	t.AnsweredAt = now
	t.Ready = seen.Ready
	t.Consumers = seen.Consumers
	t.Held = seen.Held
}

// Observe takes a server's look. deadLetters counts the queue's failed messages so far. It returns a minute that has ended.
func (q *Queue) Observe(seen incident.Queue, deadLetters int64, now time.Time) (ended Point) {
	t := &q.Track
	t.AskedAt = now
	t.Every = seen.Every
	t.Limits = cmp.Or(seen.Limits, t.Limits)
	before := *t
	q.Glance(seen, now)
	ended = t.turnMinute(now)
	var counted step
	if seen.Ready != incident.Unknown {
		counted = t.advance(&before, seen, deadLetters, now)
		if q.pauseHolds(now) {
			t.Progress = progress{}
		}
	}
	q.addToMinute(counted, now)
	return ended
}

func (t *Track) advance(before *Track, seen incident.Queue, deadLetters int64, now time.Time) (counted step) {
	p := &t.Progress
	shrunk := before.fresh(now) && t.Ready < before.Ready
	if seen.Totals != nil {
		counted = t.count(&baseline{Totals: *seen.Totals, At: now.Add(-seen.TotalsAge), DeadLetters: deadLetters})
	} else if t.Baseline == nil || now.Sub(t.Baseline.At) > maxGap {
		t.Baseline = nil
		t.estimate(before, now)
	}
	if shrunk && before.Consumers == 0 && t.Consumers == 0 && t.Baseline == nil {
		p.PolledAt = now
	}
	p.UnattendedSince = sinceWhen(t.Consumers == 0 && t.Ready > 0, p.UnattendedSince, now)
	since := now
	if counted.Done > 0 {
		since = counted.At
	}
	p.OccupiedSince = sinceWhen(t.backlog() > 0, p.OccupiedSince, since)
	p.QueuedSince = sinceWhen(t.backlog() > max(t.Consumers, 1), p.QueuedSince, since)
	return counted
}

// estimate is for a broker without counters, on which only a shrinking backlog shows progress.
func (t *Track) estimate(before *Track, now time.Time) {
	if before.fresh(now) {
		t.addStep(step{At: now, Took: now.Sub(before.AnsweredAt), Done: max(before.Ready-t.Ready, 0)})
	}
}

func (t *Track) count(next *baseline) (s step) {
	last := t.Baseline
	if last != nil && next.At.Sub(last.At) < minStep {
		return s
	}
	t.Baseline = next
	if last == nil {
		return s
	}
	if t.Progress.Run.Failed == 0 {
		last.Owed = 0
	}
	s = last.stepTo(next)
	if next.LastTaken > 0 {
		t.MovedAfter = last.At
	}
	t.addStep(s)
	return s
}

// addStep also learns how long jobs take. A long job ends alone, while the end of a hang finishes many messages.
func (t *Track) addStep(s step) {
	p := &t.Progress
	switch {
	case s.Done >= fastStep*max(t.Consumers, 1):
		t.UsualGap = 0
	case s.Done > 0 && !p.OccupiedSince.IsZero() && p.Run.Failed == 0:
		t.UsualGap = min(max(s.At.Sub(p.OccupiedSince)-s.Took/2, t.UsualGap*9/10), maxUsualGap)
	}
	s.Backlog = t.backlog()
	p.addStep(s)
}

func (t *Track) turnMinute(now time.Time) (ended Point) {
	minute := now.Truncate(time.Minute)
	if !minute.After(t.Minute.At) {
		return ended
	}
	ended = t.Minute
	t.Progress.addLow(t.MinuteLow, now)
	t.Minute = Point{At: minute}
	t.MinuteLow = t.backlog()
	return ended
}

// addToMinute prefers the reports, which are exact, unless the queue has other consumers too.
func (q *Queue) addToMinute(counted step, now time.Time) {
	t := &q.Track
	reported := q.takeReported(now)
	if q.reportsCover() {
		counted = reported
	}
	t.Minute.Done += counted.Done
	t.Minute.Failed += counted.Failed
	if t.fresh(now) {
		t.Minute.Backlog = t.backlog()
		t.MinuteLow = min(t.MinuteLow, t.backlog())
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
	return n > 0 && (n >= q.Track.Consumers || q.Track.Baseline == nil)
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
	return sum
}

// IsEmpty reports whether the minute is not worth keeping.
func (p Point) IsEmpty() bool { return p == Point{At: p.At} }
