package queuestate

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/queuerole"
)

// This file works out a queue's max wait, here called its limit: how long a message may wait before the queue is late.
// A person can set it. Otherwise it is learnt from the queue's long waits (limit_habit.go), and raised for rare polls,
// for delays by design, and for the handlers' timeouts.

const (
	// defaultLimit is the max wait until something raises it. It outlasts a deploy, and a commit interval of a minute.
	defaultLimit = 2 * time.Minute

	// peakLifetime is how long a learnt wait counts. It outlasts the break of a weekly job.
	peakLifetime = 8 * 24 * time.Hour

	// maxLearntLimit bounds a learnt max wait. Two outages can pass for a periodic job, and a third must still alarm
	// soon.
	maxLearntLimit = 10 * time.Minute
)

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
	limit := max(q.currentHabit().limit(), twoPolls, q.limitForPlannedDelays())
	for _, r := range q.Replicas.reporting() { // the consumers that report their handler's timeout
		limit = max(limit, time.Duration(r.TimeoutSeconds)*time.Second)
	}
	return limit, Learnt
}

// limitForPlannedDelays returns the max wait of a queue whose consumer delays messages on purpose, such as a retry
// topic. It is 0 for other queues, and while there is no consumer.
func (q *Queue) limitForPlannedDelays() time.Duration {
	t := &q.Track
	if t.Consumers == 0 {
		return 0
	}
	if t.holdsOnlyDelayedTasks() { // as Celery does, the consumer keeps tasks unacknowledged until they are due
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

// roundLimitAbove returns a round max wait for a wait that somebody calls normal. That wait is usually still growing,
// so the result leaves room above it: twice a short wait, an hour for a longer one, and a quarter of a very long one.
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
