package queuestate

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This file takes the broker's counters at one poll, and updates a queue's waits and progress from them. A baseline is
// the counters at one poll, and a step is the work between two polls: see progress_step.go. A zero [optional.Count] is
// an unknown number.

// advanceCounters replaces the baseline, updates the waits and the progress, and returns the step. deadLetters is the
// queue's running total of dead letters. reported is the work since the last poll by the consumers' own reports, and
// its At is the time of this poll. sizeBefore is the backlog at the last one.
func (q *Queue) advanceCounters(seen incident.Queue, deadLetters, sizeBefore int64, reported step) step {
	t := &q.Track
	now := reported.At
	last := t.Baseline
	countedAt := now.Add(-seen.TotalsAge)
	if last != nil {
		missingBriefly := seen.Totals == nil && now.Sub(last.At) <= maxPollGap
		hardlyNewer := countedAt.Sub(last.At) < minPollGap && !t.isBrief
		if missingBriefly || hardlyNewer {
			last.lowerGauges(seen)
			return step{} // a later poll is compared with last
		}
	}
	t.Baseline = nil
	if seen.Totals != nil {
		t.Baseline = &baseline{Sample: *seen.Totals, At: countedAt, DeadLetters: deadLetters}
		t.Waits.bridgeGap(seen.Totals.Finished)
	}

	limit, _ := q.limit()
	poll := pollInfo{now: now, took: now.Sub(t.Waits.CountedAt), limit: limit, alarmed: t.Alarm.isOn()}
	s, finished := t.stepSince(last, poll)
	finished = q.correctByReports(&s, finished, reported)
	isFirst := !t.isRecent(t.Waits.CountedAt, now)
	t.updateWaits(s, finished, poll)
	t.noteMark(last, now)
	t.Waits.applyInherited() // such as the wait that bridgeGap has carried over
	s.Backlog = t.backlog()
	s.Arrived = t.arrivedIn(s, last)
	if !isFirst {
		s.Grown = s.Backlog - sizeBefore
	} else if !finished.Known() {
		s.Took = 0
	}
	s.noteInFlight(last, t.Baseline)
	if t.isUsableStep(finished) {
		t.Progress.addStep(s)
	}
	t.followSuccesses(s, isFirst || q.pauseIsEffective(now), now)
	return s
}

// correctByReports lets the consumers' reports decide what the counters cannot. It returns the new count of the messages
// that have left the queue for good.
func (q *Queue) correctByReports(s *step, finished optional.Count, reported step) optional.Count {
	switch {
	case !finished.Known() && len(q.Replicas.reporting()) > 0 && reported.Done > 0: // only the reports show work
		s.Done = reported.Done
		return optional.Counted(reported.Done)
	case finished.Known() && q.reportsShowOnlyFailures(): // the acknowledgements were for retries
		s.Done, s.Failed = 0, s.Failed+s.Done
		return optional.Counted(s.deadLetters)
	}
	return finished
}

// noteMark takes a mark that has changed as progress, on a broker that counts no acknowledgements.
func (t *Track) noteMark(last *baseline, now time.Time) {
	hasMarks := last != nil && last.Mark.Known() && t.sample().Mark.Known()
	if hasMarks && !t.countsAcknowledgements() && last.Mark != t.sample().Mark && t.Waits.Queue.size() > 0 {
		t.Waits.Queue.MovedAt = now.Unix()
	}
}

// isUsableStep is false if the broker counts acknowledgements, but this poll could not tell how many there were. Such a
// step would look as if no work was done.
func (t *Track) isUsableStep(finished optional.Count) bool {
	return finished.Known() || !t.countsAcknowledgements()
}

// arrivedIn estimates how many messages have arrived during s: the growth of the backlog, plus the messages that have
// left it for good or for a retry.
func (t *Track) arrivedIn(s step, last *baseline) int64 {
	arrived := s.Done + s.deadLetters
	if steps := t.Progress.Steps; len(steps) > 0 {
		arrived += s.Backlog - steps[len(steps)-1].Backlog
	}
	if last != nil && t.Baseline != nil {
		arrived += t.Baseline.awaitingRetry() - last.awaitingRetry()
	}
	return arrived
}

// stepSince returns the step from last to the current baseline, and how many messages have left the queue for good.
// That count is unknown if the two baselines cannot be compared. It also updates t.Prompt, t.MovedAfter and the
// detection of a retry loop.
func (t *Track) stepSince(last *baseline, poll pollInfo) (s step, finished optional.Count) {
	next := t.Baseline
	noWork := step{At: poll.now, Took: min(poll.took, maxPollGap)}
	if last == nil || next == nil {
		return noWork, optional.Count{}
	}
	// RabbitMQ has no count of acknowledgements before the first delivery. Assume 0, so that the first work counts.
	if last.awaitsFirstDelivery() && next.Delivered > 0 {
		last.Finished = optional.Counted(0)
	}
	if !next.Finished.Since(last.Finished).Known() {
		return noWork, optional.Count{}
	}
	if t.Progress.Run.Failed == 0 { // the last poll's failures offset new successes only while most attempts fail
		last.Owed = 0
	}
	s = last.stepTo(next)

	// If more tasks were done than were waiting at the last poll, some have run as soon as they came.
	steps := t.Progress.Steps
	ranTasksAtOnce := t.MayHoldDelayedTasks && len(steps) > 0 && s.Done > steps[len(steps)-1].Backlog
	if ranTasksAtOnce {
		t.Prompt = true // from now on, tasks that wait here may be retries: see holdsOnlyDelayedTasks
	}
	if next.LastTaken > 0 {
		t.MovedAfter = last.At
	}

	// Circle is the detector of a [retryLoop].
	inRetryLoop := t.Progress.Circle.add(s, growth(last.Delayed, next.Delayed), growth(last.Published, next.Published))
	if inRetryLoop { // another library acknowledges each failure, and retries it through its delay queue
		s.Failed += s.Done
		s.Done = 0
	}
	return s, optional.Counted(s.Done + s.deadLetters)
}

// updateWaits gives the queue's backlogs their new sizes. A queue with partitions has one backlog for each, and uses no
// others.
func (t *Track) updateWaits(s step, finished optional.Count, poll pollInfo) {
	w := &t.Waits
	totals := cmp.Or(t.Baseline, &baseline{}) // all zero if the broker gives no counters
	if w.CountedAt.IsZero() {                 // the first poll
		w.UnsettledAtSuccess = totals.Unsettled
		w.UsualInFlight = totals.Unsettled
	}
	w.CountedAt = poll.now
	t.Passed = w.updatePartitions(totals.Partitions, poll)
	if len(w.Partitions) > 0 {
		w.Queue = backlog{}
		return
	}

	// Messages that consumers keep while they finish later ones, such as scheduled tasks, do not count as waiting.
	w.noteOvertaken(t.Ready, totals.Unsettled, s, poll.alarmed)
	if t.holdsOnlyDelayedTasks() && s.Done > 0 {
		w.Overtaken = totals.Unsettled // the consumer works, so what it keeps is not due yet
	}
	size := t.Ready + totals.Unsettled - w.Overtaken

	// Without a count of acknowledgements, guess whether the messages in flight are others than at the last poll.
	if !t.countsAcknowledgements() && t.Ready == 0 {
		guess := w.guessTurnover(size, poll.alarmed)
		finished = cmp.Or(guess, finished) // the guess wins, if there is one
	}
	w.Queue.update(size, finished, poll)
	w.Overdue.update(totals.Overdue, optional.Count{}, poll) // retries that should have returned by now
	if t.isUsableStep(finished) {
		w.noteRequeues(s, poll)
	}
}
