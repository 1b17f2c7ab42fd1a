package queuestate

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// waveDelay is how long a wave of new dead letters lasts before it alarms. That leaves time to see whether most
// attempts of the queue fail. If they do, the alarm about failures is sent in place of the wave's.
const waveDelay = time.Minute

// waveRules decide when a wave, which is a run of new dead letters, is announced in place of a queue's other problems.
// [deadLetterHistory] finds the waves.
type waveRules struct {
	history   *deadLetterHistory
	status    *Status
	hold      *holdRules // for the messages that are still retried after their last attempt
	silence   silence
	now       time.Time
	isCurrent bool // the dead letters were counted lately
}

// waveInPlaceOf takes f, which the other rules have found, and returns it or the finding about a wave. f stays if it
// raises an alarm itself, or is a pause. If new dead letters cannot be counted, as when their queue is full, the state
// is unknown instead of well.
func (r *waveRules) waveInPlaceOf(f finding) finding {
	h := r.history
	if !h.Wave.isOn() {
		if f.kind == "" && (f.state.Well() || f.isCalm) && h.firstFullQueue() != "" {
			return finding{state: Unknown, since: h.CountedAt, reason: h.describeFull()}
		}
		return f
	}
	isSilenced := r.silence.covers(f)
	switch {
	case f.state == Paused:
		return f
	case r.isCurrent && r.sharesWaveWithHold(f):
		return r.holdWithWaveFinding(f)
	case f.due && !isSilenced:
		return f
	case r.isCurrent:
		return r.waveFinding(f)
	case f.kind == "" || isSilenced:
		return finding{state: Unknown, since: h.CountedAt, reason: h.describeUnknownCount()}
	}
	return f
}

// waveFinding returns the finding for a wave, in place of f. But if most attempts have failed from the start of the
// wave, f says so, and becomes due with the wave. Otherwise one bug would alarm twice: for its dead letters, and soon
// afterwards for its failures.
func (r *waveRules) waveFinding(f finding) finding {
	h, s := r.history, r.status
	due := lasted(h.Wave.Since, waveDelay, r.now)
	if f.kind != incident.Failing || h.Wave.WasPartial || r.silence.covers(f) {
		// Untaken is the kind of incident for dead letters.
		return finding{
			state: Failing, kind: incident.Untaken, since: h.Wave.Since, advice: h.advice(), due: due,
			reason: h.describe(r.now), hasFigures: true, remark: h.describeBriefly(),
		}
	}
	// Failures that have only just begun, among many successes, may be a passing cluster.
	manySucceed := s.FailedPerMinute < failuresPerSuccess*s.DonePerMinute
	mayBeChance := manySucceed && !lasted(f.since, waveDelay, r.now)
	f.due = due && !mayBeChance
	return f
}

// follow sets [wave.WasPartial] if the wave has lasted long enough to alarm while only a part of the messages fail. If
// most fail later, [waveRules.waveFinding] does not take that for the start of the same bug.
func (r *waveRules) follow(f finding) {
	if w := &r.history.Wave; w.isOn() && lasted(w.Since, waveDelay, r.now) && f.kind != incident.Failing {
		w.WasPartial = true
	}
}

// sharesWaveWithHold reports whether the wave and the held messages seem to come from one bug. When everything fails, a
// consumer dead-letters a few samples and holds the rest, and those should get one alarm.
func (r *waveRules) sharesWaveWithHold(f finding) bool {
	holdsFailedMessages := r.hold.latestCount() > 0 && !r.hold.holdsOnlyRetries()
	nothingWorse := !f.due && f.kind != incident.Failing
	return holdsFailedMessages && (f.kind == incident.Held || nothingWorse)
}

// holdWithWaveFinding returns one finding that describes both the held messages and the wave.
func (r *waveRules) holdWithWaveFinding(f finding) finding {
	h := r.history
	both := r.hold.holdFinding(f.due || lasted(h.Wave.Since, waveDelay, r.now))
	both.since = earlier(both.since, h.Wave.Since)
	both.reason += ". " + h.describe(r.now)
	return both
}

// forIncidentList describes the wave. Its result is empty until the wave is due.
func (r *waveRules) forIncidentList() incident.Failures {
	h := r.history
	if !h.Wave.isOn() || !lasted(h.Wave.Since, waveDelay, r.now) {
		return incident.Failures{}
	}
	return incident.Failures{Since: h.Wave.Since, Count: h.Wave.Count, Text: h.describe(r.now), Advice: h.advice(), MayBeLive: h.waveMayBeLive()}
}

// waveMayBeLive reports whether the wave may be live work, because only the names of its queues suggest failures.
func (h *deadLetterHistory) waveMayBeLive() bool { return h.allMayHaveLiveWork(h.Wave.Places) }
