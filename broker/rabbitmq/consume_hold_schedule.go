package rabbitmq

// A sweep is costly for a long queue, so this section trades the time between sweeps against how late a message may
// return.
//
// A poll asks for the queue's depth, and starts a sweep if there are messages. A sweep that finds nothing to do ends
// after its first message.

import "time"

const (
	// maxHoldPollInterval is the usual bound on the time between two polls of the hold queue. Replicas that run an
	// earlier release of Holdfast poll every 30 s and give the messages back, which can count towards a delivery limit.
	// This is shorter, so that between two of their polls a sweep replaces the messages by copies with a count of 0.
	maxHoldPollInterval = 20 * time.Second

	// hiddenPollInterval applies while the queue seems empty, but another reader may have its messages unacknowledged.
	hiddenPollInterval = 2 * time.Second

	// Each message adds intervalPerMessage to the time between two sweeps, and so does each bytesPerMessage of its body.
	intervalPerMessage = 10 * time.Millisecond
	bytesPerMessage    = 16 << 10

	// maxIntervalPercent bounds the time between two sweeps, and so how late a message can be, in percent of the hold.
	// It is a little over a quarter, so that four such intervals cover a hold even if one of them was cut a little
	// short. The fourth read then finds the message due, instead of leaving it for a fifth.
	maxIntervalPercent = 27

	// These divide the interval to give the margins of [holdSchedule.noteEnqueued].
	narrowMarginDivisor = 20
	wideMarginDivisor   = 8

	// The arguments of [holdSchedule.interval].
	whenDue    = true
	whenNotDue = false
)

// holdSchedule decides how far a sweep goes, and when the next begins.
//
// Each message should be read once in an interval. Its headers say when it was enqueued, so a sweep ends at the first
// recent one: those behind it came later still. Replicas thus share the work without a lock, and a restart does not
// repeat it.
type holdSchedule struct {
	hold time.Duration

	nextDue  time.Time // the earliest end of a hold that is known, or zero
	bodySize int       // the moving average of the messages' sizes

	// These describe the current or last sweep.
	began     time.Time
	depth     int
	urgent    bool      // a message was known to be due when it began, so the shorter interval applies
	hasWork   bool      // it has met a message that was too old to skip
	readSince time.Time // every message was read or enqueued since then
}

// begin starts a sweep of a queue with this depth.
func (h *holdSchedule) begin(depth int, now time.Time) {
	h.began = now
	h.readSince = now
	h.depth = depth
	h.hasWork = false
	h.urgent = !h.nextDue.IsZero() && !h.nextDue.After(now)
	if h.urgent {
		h.nextDue = time.Time{} // that time is past; noteWaiting learns the next one
	}
}

// noteWaiting records a message that is not due yet.
func (h *holdSchedule) noteWaiting(due time.Time, bodySize int) {
	if h.nextDue.IsZero() || due.Before(h.nextDue) {
		h.nextDue = due
	}
	h.bodySize += (bodySize - h.bodySize) / min(h.depth, holdWindow) // an average over about one batch
}

// interval returns the time between two reads of a message. It grows with the queue's depth and the size of its
// messages. Unless a message is due (urgent), it is at least maxHoldPollInterval. In any case it is at most
// maxIntervalPercent of the hold.
func (h *holdSchedule) interval(urgent bool) time.Duration {
	weight := 1 + h.bodySize/bytesPerMessage // of an average message
	interval := time.Duration(h.depth) * time.Duration(weight) * intervalPerMessage
	if !urgent {
		interval = max(interval, maxHoldPollInterval)
	}
	return min(interval, h.hold/100*maxIntervalPercent)
}

// noteEnqueued reports whether a message that was enqueued at that time is too recent to need this sweep. If so, it
// moves readSince back to that time, and otherwise it sets hasWork.
//
// A message counts as old a margin before its interval is over. The margin is wider once the sweep has work, so that it
// also takes the messages that would need a sweep soon. Otherwise sweeps would be tiny, and never pause.
func (h *holdSchedule) noteEnqueued(at, now time.Time) (recent bool) {
	interval := h.interval(h.urgent)
	margin := interval / narrowMarginDivisor
	if h.hasWork {
		margin = interval / wideMarginDivisor
	}
	// Each host's clock is within clockTolerance of the broker's. A time further ahead than twice that is wrong, and
	// must not end the sweep.
	isInFuture := at.Sub(now) > 2*clockTolerance
	isOld := h.began.Sub(at) >= interval-margin
	if isInFuture || isOld {
		h.hasWork = true
		return false
	}
	if at.Before(h.readSince) {
		h.readSince = at
	}
	return true
}

// untilNextSweep returns the time until a message needs to be read: after the usual interval, or earlier if one is due
// and the shorter, urgent interval has passed.
func (h *holdSchedule) untilNextSweep(now time.Time) time.Duration {
	passed := now.Sub(h.readSince)
	pause := h.interval(whenNotDue) - passed
	if h.nextDue.IsZero() {
		return pause
	}
	urgentPause := max(h.nextDue.Sub(now), h.interval(whenDue)-passed)
	return min(pause, urgentPause)
}

// pauseAfterSweep returns the pause until the next poll, which may come before a sweep is needed. Such an early poll
// usually reads just one message. If another reader has given messages back, which can raise their delivery counts,
// that one is marked as redelivered, and the sweep goes on.
func (h *holdSchedule) pauseAfterSweep(now time.Time) time.Duration {
	return min(h.untilNextSweep(now), maxHoldPollInterval)
}

// pauseWithoutSweep returns the pause after a poll that made no sweep, or found fewer messages than expected. It is
// short if the queue had messages lately, because its depth leaves out those that another reader has at the moment.
func (h *holdSchedule) pauseWithoutSweep(now time.Time) time.Duration {
	if now.Sub(h.began) < h.hold { // a sweep begins only if there are messages, and those may still be held
		return min(h.hold, hiddenPollInterval)
	}
	return h.idlePause()
}

// idlePause returns the pause when there is no reason to poll sooner.
func (h *holdSchedule) idlePause() time.Duration { return min(h.hold, maxHoldPollInterval) }
