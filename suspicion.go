package holdfast

import "time"

// cleanStreakForPrefetch is how many messages in a row must never have been charged before a consumer takes its whole prefetch.
const cleanStreakForPrefetch = 100

// crashTracker judges how likely a message is to kill the process, from its charges and from what the session has seen so
// far. The dispatcher chooses its pace by it.
type crashTracker struct {
	policy      Policy
	nativeLimit int // the broker's own limit on deliveries, or 0

	cleanStreak      int           // how many messages in a row were never charged
	batchLimit       int           // how many suspects may run together
	isolationTime    time.Duration // on isolations, since enough messages in a row were never charged
	requeuedLastTime bool          // prefetched messages went to the end of the queue for their charges: see thin
}

// observe counts a message that is about to be let in. It reports whether it is charged, and whether enough in a row were not.
func (s *crashTracker) observe(j *job, prefetch int) (charged, enough bool) {
	charged = s.hasCrashed(j)
	if s.cleanStreak++; charged {
		s.cleanStreak = 0
	}
	if enough = s.cleanStreak >= min(cleanStreakForPrefetch, prefetch); enough {
		s.isolationTime = 0
	}
	return charged, enough
}

// hasCrashed reports whether a delivery of a message has ended without a settlement. Where the broker's counter is the
// attempt, that shows only once the ladder is spent. One such delivery does not count there: each deploy causes many.
func (s *crashTracker) hasCrashed(j *job) bool {
	f := &j.input
	return f.crashes > 0 || f.brokerCounts && f.unsettled(s.policy) > 0 && f.attempt-f.baseAttempt > 1
}

// isSuspect reports whether a message runs alone. One that has reached the limit does not run at all.
func (s *crashTracker) isSuspect(j *job) bool {
	return suspectThreshold(s.policy) <= j.driverFacts.Crashes && j.driverFacts.Crashes < s.policy.Crashes
}

// suspectThreshold is the number of charges that makes a suspect: two, or one if the policy's limit is lower than three.
func suspectThreshold(p Policy) int { return max(min(2, p.Crashes-1), 1) }

// nearParking reports whether two more crashes, or one more [Suspect], would park a message. One of the two may not be its
// own: a handler that is running when it arrives can end the process, too. Many messages can get this far, for example
// after two lost connections on a queue with a low delivery limit. Isolating each would stall the process for minutes, so
// after strictIsolationBudget they run like other suspects.
func (s *crashTracker) nearParking(j *job) bool {
	if s.isolationTime >= strictIsolationBudget {
		return false
	}
	return j.driverFacts.Crashes+2 >= s.policy.Crashes || j.delivery.Message().Attempt > max(len(s.policy.Ladder), 1)
}

// batchSize is how many suspects may run together, if j is the first of them.
func (s *crashTracker) batchSize(j *job) int {
	if s.nearParking(j) {
		return 1
	}
	return s.batchLimit
}

// survivesRequeue reports whether a message is charged and would still run on its next delivery, where the broker's counter is
// the attempt.
func (s *crashTracker) survivesRequeue(j *job) bool {
	next := j.input
	next.attempt++
	return s.hasCrashed(j) && admit(s.policy, next).run && (s.nativeLimit == 0 || next.attempt-next.baseAttempt < s.nativeLimit)
}

// requeueCrashed sends the charged messages behind the head of the hand to the end of the queue. They are prefetched together again
// after the backlog, and only the first would run in each round. So every other time they stay, unless they are close to
// being parked: the process has survived the one that led them.
func (s *crashTracker) requeueCrashed(h *pendingJobs) {
	again := s.requeuedLastTime
	h.requeueMatching(1, func(j *job) bool {
		switch {
		case j.driverFacts.Crashes == 0:
			return false
		case j.driverFacts.Unstamped, s.isSuspect(j) && s.nearParking(j):
			return true
		}
		j.keepPending, s.requeuedLastTime = again, !again
		return !j.keepPending
	})
}
