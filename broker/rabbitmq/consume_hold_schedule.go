package rabbitmq

import "time"

const (
	// maxHoldPollInterval is the longest time between two looks at the hold queue. It is shorter than the
	// 30 s of earlier releases, so a message is renewed between two of their polls.
	maxHoldPollInterval = 20 * time.Second

	// hiddenPollInterval applies while another reader may have the messages.
	hiddenPollInterval = 2 * time.Second

	// Each message adds intervalPerMessage to the time between two sweeps, and so does each bytesPerMessage of its body.
	intervalPerMessage = 10 * time.Millisecond
	bytesPerMessage    = 16 << 10

	// maxIntervalPercent of the hold bounds that time, and so how late a message can be. It is a little over a
	// quarter, so that the fourth read finds a message due even if the first came early.
	maxIntervalPercent = 27
)

// holdSchedule decides how far a sweep goes, and when the next begins.
//
// Each message should be read once in an interval. It says when it was enqueued, so a sweep ends at the
// first recent one: those behind it came later still. Replicas thus share the work without a lock, and
// a restart does not repeat it.
type holdSchedule struct {
	hold time.Duration

	nextDue  time.Time // the earliest end of a hold that is known, or zero
	bodySize int       // a moving average

	// These are of the current or last sweep.
	began     time.Time
	depth     int
	urgent    bool      // a message was known to be due
	hasWork   bool      // a message was not recent
	readSince time.Time // every message was read or enqueued since then
}

func (h *holdSchedule) begin(depth int, now time.Time) {
	h.began = now
	h.readSince = now
	h.depth = depth
	h.hasWork = false
	h.urgent = !h.nextDue.IsZero() && !h.nextDue.After(now)
	if h.urgent {
		h.nextDue = time.Time{}
	}
}

// noteWaiting records a message that is not due yet.
func (h *holdSchedule) noteWaiting(due time.Time, bodySize int) {
	if h.nextDue.IsZero() || due.Before(h.nextDue) {
		h.nextDue = due
	}
	h.bodySize += (bodySize - h.bodySize) / min(h.depth, holdWindow)
}

// interval is the time between two reads of a message.
func (h *holdSchedule) interval(urgent bool) time.Duration {
	interval := time.Duration(h.depth) * time.Duration(1+h.bodySize/bytesPerMessage) * intervalPerMessage
	if !urgent {
		interval = max(interval, maxHoldPollInterval)
	}
	return min(interval, h.hold/100*maxIntervalPercent)
}

// noteEnqueued reports whether a message that was enqueued at that time is too recent to need this sweep.
// A sweep that has work also takes those that would need one soon, or sweeps would be tiny and never pause.
func (h *holdSchedule) noteEnqueued(at, now time.Time) (recent bool) {
	interval := h.interval(h.urgent)
	early := interval / 20
	if h.hasWork {
		early = interval / 8
	}
	if at.Sub(now) > 2*clockTolerance || h.began.Sub(at) >= interval-early {
		h.hasWork = true
		return false
	}
	if at.Before(h.readSince) {
		h.readSince = at
	}
	return true
}

// untilNextSweep is the time until a message needs to be read.
func (h *holdSchedule) untilNextSweep(now time.Time) time.Duration {
	passed := now.Sub(h.readSince)
	pause := h.interval(false) - passed
	if h.nextDue.IsZero() {
		return pause
	}
	return min(pause, max(h.nextDue.Sub(now), h.interval(true)-passed))
}

// pauseAfterSweep may end before a sweep is needed. That look costs one delivery, and shows whether
// somebody else has spent some.
func (h *holdSchedule) pauseAfterSweep(now time.Time) time.Duration {
	return min(h.untilNextSweep(now), maxHoldPollInterval)
}

// pauseWithoutSweep is short if the queue had messages lately: its depth leaves out those that a reader has.
func (h *holdSchedule) pauseWithoutSweep(now time.Time) time.Duration {
	if now.Sub(h.began) < h.hold {
		return min(h.hold, hiddenPollInterval)
	}
	return h.idlePause()
}

func (h *holdSchedule) idlePause() time.Duration { return min(h.hold, maxHoldPollInterval) }
