package queuestate

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// Serve, the monitoring server, polls the broker for each queue, and adds the result to the record with
// [Queue.Observe]. A replica is a consumer that sends reports to serve.

// Observe adds one poll of the broker to the queue's record. inStore is the number of the queue's messages that the
// failure store has. If the poll begins a new minute, Observe returns the one that has ended, for the queue's history.
func (q *Queue) Observe(seen incident.Queue, inStore int64, now time.Time) (endedMinute Point) {
	t := &q.Track

	// These need the record as it was before this poll. Earlier polls do not count if they took the queue for a
	// dead-letter queue.
	mayHaveNoService := t.mayHaveNoService(seen)
	isFirstAnswer := t.AnsweredAt.IsZero() || t.KeepsDeadLetters
	sizeBefore := t.backlog()

	// Take the numbers of the poll.
	seen.Trouble = q.classifyMissingQueue(seen, now)
	t.takeSettings(seen, now)
	newDeadLetters, deadLetterPlaces := t.DeadLetterHistory.takeCounts(seen.DeadLetters, now)
	t.setDeadLetterTotal(inStore+t.DeadLetterHistory.OnBroker, now)
	q.upgradeRecord()
	q.Glance(seen, now)                // copies the backlog, the consumers and the held messages
	if t.Trouble == incident.Deleted { // old reports would keep serve watching the queue
		t.ReportedAt = time.Time{}
	}

	// Work out what the consumers have done since the last poll, by their reports and by the broker's counters.
	endedMinute = t.turnMinute(now)
	byReports := q.takeReportedWork(now)
	var byCounters step
	switch {
	case seen.Ready != incident.Unknown:
		byCounters = q.advanceCounters(seen, t.DeadLetters, sizeBefore, byReports)
		hadTraffic := byCounters.Done+byCounters.Arrived+byReports.Done > 0
		q.notePresence(hadTraffic, now)
	case t.Trouble == incident.Uncounted: // the broker cannot count messages
		q.updateWaitByReplicas(now)
	}
	if isFirstAnswer && t.AppearedAt.IsZero() { // the queue was there before serve
		t.FirstBacklog = t.backlog()
	}
	showsConsumer := seen.Consumers > 0 || byCounters.Done != 0
	t.NeverConsumed = mayHaveNoService && !showsConsumer && !t.suggestsService(sizeBefore)
	if q.pauseIsEffective(now) { // the rates and failures from before a pause say nothing about the time after it
		t.Progress = progress{}
	}
	newDeadLetters += t.uncountedDeadLetters(byCounters, now)
	if newDeadLetters > 0 || t.pollCountedDeadLetters(seen) {
		t.DeadLetterHistory.follow(newDeadLetters, deadLetterPlaces, q.successesSinceLastPoll(byCounters, byReports), now)
		q.endRepairedWave(seen.DeadLetters, now)
	}

	// Judge the queue, and record the result.
	t.Alarm.countPollWithWork(byCounters.Done)
	q.recordJudgement(now)
	t.noteAbandoned(byCounters.abandoned)
	q.addToMinute(byCounters, byReports, now)
	return endedMinute
}

// upgradeRecord converts the fields that earlier releases of Holdfast have stored.
func (q *Queue) upgradeRecord() {
	t := &q.Track
	oldWaitSince := t.Progress.takeLegacyWaitStart()
	t.Waits.Inherited = cmp.Or(t.Waits.Inherited, oldWaitSince)
	q.freezeLegacyAcceptance()
	t.inheritHold()
}

// mayHaveNoService reports whether serve only guesses that the queue has a service, and no earlier poll has shown one.
func (t *Track) mayHaveNoService(seen incident.Queue) bool {
	isFirstPoll := t.AskedAt.IsZero() || t.KeepsDeadLetters
	return seen.Guessed && (t.NeverConsumed || isFirstPoll)
}

// uncountedDeadLetters returns the rejected deliveries that stand in for dead letters which cannot be counted. That
// happens if a dead-letter queue is gone, or loses messages as fast as they come. They keep an alarm about new dead
// letters (a wave) on, and begin none.
func (t *Track) uncountedDeadLetters(counted step, now time.Time) int64 {
	countHasStopped := now.Sub(t.DeadLetterAt) > maxPollGap
	if t.DeadLetterHistory.Wave.isOn() && countHasStopped && t.Progress.rejectsSteadily() {
		return counted.Unexplained
	}
	return 0
}

func (t *Track) pollCountedDeadLetters(seen incident.Queue) bool {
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
	t.DelayQueues = seen.DelayQueues
	t.Unrouted = seen.Unrouted
	t.Findings = seen.Findings
	t.MayHoldDelayedTasks = seen.MayHoldDelayedTasks
	t.Limits = cmp.Or(seen.Limits, t.Limits)
}

// noteAbandoned counts the messages that the broker has given up on. It starts again if this poll has found the queue
// well.
func (t *Track) noteAbandoned(n int64) {
	t.Abandoned += n
	if t.WellAt.Equal(t.AskedAt) {
		t.Abandoned = 0
	}
}

func (t *Track) setDeadLetterTotal(total int64, now time.Time) {
	if total > t.DeadLetters && !t.AnsweredAt.IsZero() { // those of the first answer are not new
		t.DeadLetterAt = now
	}
	t.DeadLetters = total
}
