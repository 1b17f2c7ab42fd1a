package queuestate

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

const (
	// The broker's last answer stays fresh for freshFor, or only for troubledFor if a later poll has failed.
	freshFor    = 75 * time.Second
	troubledFor = 20 * time.Second

	// maxGap is the longest time between two polls whose counters are compared.
	maxGap = 2 * time.Minute

	// minStep is the shortest such time. Several servers may poll the same queue, one just after another.
	minStep = 5 * time.Second

	// recentMinutes is the length of [Track.RecentWaits].
	recentMinutes = 60
)

// Track is what serve, the monitoring server, remembers of a queue from one poll of its broker to the next.
// [Queue.Observe] updates it. All servers of a failure store share it as JSON, so its fields cannot be renamed.
type Track struct {
	AskedAt time.Time // the last poll, even if that has failed

	// These are copied from the polls. See [incident.Queue].
	Trouble incident.Trouble `json:",omitempty"`
	Every   time.Duration    `json:",omitempty"` // the extra time between two polls, if queues must take turns
	Limits  *queues.Rules    `json:",omitempty"`
	MaxWait time.Duration    `json:",omitempty"`
	Ignored bool             `json:",omitempty"`

	// NeverConsumed is true until a queue that may have no service shows a sign of one. Its wait does not alarm
	// meanwhile.
	NeverConsumed bool  `json:",omitempty"`
	FirstBacklog  int64 `json:",omitempty"` // at the first poll; 0 if the queue was created while serve watched
	presence

	// KeepsDeadLetters is true for a dead-letter queue that belongs to no single watched queue, and so has its own
	// state.
	KeepsDeadLetters bool `json:",omitempty"`

	// These are copied from the polls too.
	HasOtherGroups bool                    `json:",omitempty"`
	Unrouted       string                  `json:",omitempty"`
	Findings       []incident.ShortFinding `json:",omitempty"`

	// MayHoldDelayedTasks says that the queue's library, such as Celery, keeps a delayed task unacknowledged until it
	// is due. Prompt is true once a task of such a queue was done as soon as it came.
	MayHoldDelayedTasks bool `json:",omitempty"`
	Prompt              bool `json:",omitempty"`

	// These are the broker's last answer. Held counts the messages that are still retried after their last attempt, or
	// that a handler has postponed.
	AnsweredAt             time.Time `json:",omitzero"`
	Ready, Consumers, Held int64
	HeldIsGuess            bool      `json:",omitempty"` // they may all be ordinary retries
	Passed                 int64     `json:",omitempty"` // the part of Ready that a Kafka group may never read
	Baseline               *baseline `json:",omitempty"` // the broker's counters, or nil

	HeldFailed heldCount `json:",omitzero"` // the part of Held that has had its last attempt

	DeadLetters       int64             `json:",omitempty"` // a running total, in the store and on the broker
	DeadLetterAt      time.Time         `json:",omitzero"`  // when that total last grew
	DeadLetterHistory deadLetterHistory `json:"Letters,omitzero"`
	Abandoned         int64             `json:",omitempty"` // messages that the broker has given up on since WellAt

	Progress   progress
	MovedAfter time.Time `json:",omitzero"` // the last poll after which a delivery has ended, in success or failure

	Waits     waits     `json:",omitzero"`
	Habit     habit     `json:",omitzero"`
	Hold      hold      `json:",omitzero"`
	Alarm     alarm     `json:",omitzero"`
	WellAt    time.Time `json:",omitzero"` // the last poll at which the queue was flowing or idle
	ExcusedAt time.Time `json:",omitzero"` // when it was last paused or muted; the wait until then does not count

	// These come from replicas, which are the consumers that send reports to serve.
	Reported   map[string][2]int64 `json:",omitempty"` // the totals of done and of failed attempts, by instance
	ReportedAt time.Time           `json:",omitzero"`  // the last poll at which a replica was reporting
	Releases   []string            `json:",omitempty"`

	Minute      Point   `json:",omitzero"`  // the current minute of the queue's history
	RecentWaits []int64 `json:",omitempty"` // the longest wait in each recent minute, in seconds, the oldest first

	// The failure store compares the status with these, to know when the console's open pages need an update.
	Shown       State `json:",omitempty"`
	ShownFailed int64 `json:",omitempty"`

	Unwell bool `json:",omitempty"` // the queue may alarm, so serve should look up its Limits
}

// Queue is all that is stored of one source queue, which is a queue that a service consumes.
type Queue struct {
	incident.Source
	Track    Track
	Control  Control
	Replicas replicas
}

// fresh reports whether the broker's last answer is recent enough to judge the queue by.
func (t *Track) fresh(now time.Time) bool {
	age := now.Sub(t.AnsweredAt).Abs() - t.Every
	if t.Trouble != "" {
		return age <= troubledFor
	}
	return age <= freshFor
}

// maxCountAge is how long a count stays current: serve's interval for the queue, plus the longest gap that is tolerated.
func (t *Track) maxCountAge() time.Duration { return maxGap + t.Every }

func (t *Track) isRecent(countedAt, now time.Time) bool { return now.Sub(countedAt) <= t.maxCountAge() }

// backlog counts the messages that are ready or unacknowledged, and the retries that should have returned by now.
func (t *Track) backlog() int64 {
	n := max(t.Ready-t.Passed, 0)
	if t.Baseline != nil {
		n += t.Baseline.Unsettled + t.Baseline.Overdue
	}
	return n
}

// countsAcknowledgements reports whether the broker counts the queue's acknowledgements. If not, progress shows mainly
// in a shrinking backlog.
func (t *Track) countsAcknowledgements() bool {
	return t.Baseline != nil && t.Baseline.Finished.Known()
}

// Glance takes the broker's current numbers, but does not update the waits, the progress or the alarm.
func (q *Queue) Glance(seen incident.Queue, now time.Time) {
	t := &q.Track
	t.noteHeld(seen, now)
	if seen.Ready == incident.Unknown {
		t.Trouble = cmp.Or(seen.Trouble, t.Trouble)
		return
	}
	if !t.isRecent(t.AnsweredAt, now) {
		t.forgetCounters()
	}
	t.Trouble = ""
	t.AnsweredAt = now
	t.Ready = seen.Ready
	t.Consumers = seen.Consumers
	t.Held = seen.Held
	t.HeldIsGuess = seen.HeldIsGuess
}

// forgetCounters drops what cannot be compared across a long gap between polls. It keeps a very long wait, and what an
// open alarm rests on, because a gap is no recovery.
func (t *Track) forgetCounters() {
	w := &t.Waits
	last := t.Baseline
	t.Baseline = nil
	t.Progress.Steps = nil
	if t.Alarm.isOn() {
		return
	}
	t.Progress = progress{}
	w.Overdue = backlog{}
	w.Requeued = backlog{}
	if w.Queue.wait(w.CountedAt) >= maxDrainTime {
		return
	}
	if last != nil && w.Queue.size() > 0 { // the wait will go on if nothing was finished during the gap
		w.BeforeGap = beforeGap{Since: w.Queue.since(), Finished: last.Finished}
	}
	w.Queue = backlog{}
}

// Observe adds one poll of the broker to the queue's record. stored is the number of the queue's messages that the
// failure store has. If the poll begins a new minute, Observe returns the one that has ended, for the queue's history.
func (q *Queue) Observe(seen incident.Queue, stored int64, now time.Time) (ended Point) {
	t := &q.Track

	// These need the record as it was before this poll. A queue that has passed for a dead-letter queue starts anew.
	mayHaveNoService := t.mayHaveNoService(seen)
	isFirstAnswer := t.AnsweredAt.IsZero() || t.KeepsDeadLetters
	sizeBefore := t.backlog()

	// Take the numbers of the poll.
	seen.Trouble = q.decideIfMissed(seen, now)
	t.takeSettings(seen, now)
	newDeadLetters, deadLetterPlaces := t.DeadLetterHistory.count(seen.DeadLetters, now)
	t.noteDeadLetters(stored+t.DeadLetterHistory.OnBroker, now)
	q.upgradeRecord()
	q.Glance(seen, now)
	if t.Trouble == incident.Deleted { // old reports would keep serve watching the queue
		t.ReportedAt = time.Time{}
	}

	// Work out what the consumers have done since the last poll, by their reports and by the broker's counters.
	ended = t.turnMinute(now)
	reported := q.takeReported(now)
	var counted step
	switch {
	case seen.Ready != incident.Unknown:
		counted = q.advance(seen, t.DeadLetters, reported)
		hadTraffic := counted.Done+counted.Arrived+reported.Done > 0
		q.notePresence(hadTraffic, now)
	case t.Trouble == incident.Uncounted:
		q.updateWaitByReplicas(now)
	}
	if isFirstAnswer && t.AppearedAt.IsZero() {
		t.FirstBacklog = t.backlog()
	}
	showsConsumer := seen.Consumers > 0 || counted.Done != 0
	t.NeverConsumed = mayHaveNoService && !showsConsumer && !t.suggestsService(sizeBefore)
	if q.pauseIsEffective(now) {
		t.Progress = progress{}
	}
	newDeadLetters += t.uncountedDeadLetters(counted, now)
	if newDeadLetters > 0 || t.hasCountedDeadLetters(seen) {
		t.DeadLetterHistory.follow(newDeadLetters, deadLetterPlaces, q.doneIn(counted, reported), now)
	}

	// Judge the queue, and record the result.
	t.Alarm.noteDone(counted.Done)
	q.recordJudgement(now)
	t.noteAbandoned(counted.abandoned)
	q.addToMinute(counted, reported, now)
	return ended
}

// upgradeRecord converts the fields that earlier releases of Holdfast have stored.
func (q *Queue) upgradeRecord() {
	t := &q.Track
	oldWaitSince := t.Progress.takeOldClocks()
	t.Waits.Inherited = cmp.Or(t.Waits.Inherited, oldWaitSince)
	q.freezeLegacyAcceptance()
	t.inheritHold()
}

// mayHaveNoService reports whether serve only guesses that the queue has a service, and no earlier poll has shown one.
func (t *Track) mayHaveNoService(seen incident.Queue) bool {
	isFirstPoll := t.AskedAt.IsZero() || t.KeepsDeadLetters
	return seen.Guessed && (t.NeverConsumed || isFirstPoll)
}

// uncountedDeadLetters returns the rejected deliveries that count as dead letters during a wave (a run of new dead
// letters that alarms). They keep the wave on if its dead-letter queue is gone, or loses messages as fast as they come.
func (t *Track) uncountedDeadLetters(counted step, now time.Time) int64 {
	countHasStopped := now.Sub(t.DeadLetterAt) > maxGap
	if t.DeadLetterHistory.Wave.isOn() && countHasStopped && t.Progress.rejectsSteadily() {
		return counted.Unexplained
	}
	return 0
}

func (t *Track) hasCountedDeadLetters(seen incident.Queue) bool {
	return seen.DeadLetters.AreCounted() && t.Trouble != incident.Unreachable
}

// takeSettings copies what a poll says about the queue in addition to its numbers.
func (t *Track) takeSettings(seen incident.Queue, now time.Time) {
	if seen.IsNew && t.AskedAt.IsZero() {
		t.AppearedAt = now
	}
	t.AskedAt = now
	t.Every = seen.Every
	t.MaxWait = seen.MaxWait
	t.Ignored = seen.Ignored
	t.KeepsDeadLetters = seen.KeepsDeadLetters
	t.HasOtherGroups = seen.HasOtherGroups
	t.Unrouted = seen.Unrouted
	t.Findings = seen.Findings
	t.MayHoldDelayedTasks = seen.MayHoldDelayedTasks
	t.Limits = cmp.Or(seen.Limits, t.Limits)
}

// holdsOnlyDelayedTasks reports whether the queue's unacknowledged messages are taken for tasks that are not due yet.
// That ends once a task has run at once: if such tasks begin to wait, they may be retries.
func (t *Track) holdsOnlyDelayedTasks() bool { return t.MayHoldDelayedTasks && !t.Prompt }

// doneIn returns the successes since the last poll, from the replicas' reports or else from the broker's counters. It
// returns [incident.Unknown] if neither counts them.
func (q *Queue) doneIn(counted, reported step) int64 {
	switch {
	case q.reportsCover():
		return reported.Done
	case q.Track.countsAcknowledgements():
		return counted.Done
	}
	return incident.Unknown
}

// noteAbandoned adds to Abandoned, or clears it if this poll has found the queue well.
func (t *Track) noteAbandoned(n int64) {
	t.Abandoned += n
	if t.WellAt.Equal(t.AskedAt) {
		t.Abandoned = 0
	}
}

func (t *Track) noteDeadLetters(total int64, now time.Time) {
	if total > t.DeadLetters && !t.AnsweredAt.IsZero() {
		t.DeadLetterAt = now
	}
	t.DeadLetters = total
}

// turnMinute starts a new minute of the history if now lies in one, and returns the minute that has ended. It also
// moves RecentWaits on.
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
	if q.reportsCover() {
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

// reportsCover reports whether the replicas' reports are the better count of the queue's work: as many replicas report
// as the broker has consumers, or some report and the broker counts no acknowledgements.
func (q *Queue) reportsCover() bool {
	n := int64(len(q.Replicas.reporting()))
	return n > 0 && (n >= q.Track.Consumers || !q.Track.countsAcknowledgements())
}

// takeReported returns what the replicas have done since the last call. Of a new replica, only the last minute counts.
func (q *Queue) takeReported(now time.Time) step {
	const done, failed = 0, 1 // the indexes in [Track.Reported]
	sum := step{At: now}
	totals := map[string][2]int64{}
	for _, r := range q.Replicas {
		last, known := q.Track.Reported[r.Instance]
		if !known {
			last = [2]int64{done: r.Done - r.RecentDone, failed: r.Failed - r.RecentFailed}
		}
		sum.Done += max(r.Done-last[done], 0)
		sum.Failed += max(r.Failed-last[failed], 0)
		totals[r.Instance] = [2]int64{done: r.Done, failed: r.Failed}
	}
	q.Track.Reported = totals
	if len(q.Replicas.reporting()) > 0 {
		q.Track.ReportedAt = now
	}
	return sum
}

// IsEmpty reports whether the point has nothing but its time, and so is not worth keeping.
func (p Point) IsEmpty() bool { return p == Point{At: p.At} }
