package decide

// The brake pauses a consumer when most messages fail. While it is on, the consumer lets single messages in as probes,
// and their success releases the brake.
//
// With Policy.BrakeProbesNew, which is the default, the brake prefers new messages as probes. An "old" message, one
// that has failed before, may itself be bad, and would keep a healthy service braked. Such a message is usually
// postponed, that is, held without a call: it waits in the hold queue for Policy.Hold. Its number of holds is its Lap.
// Without that setting, any message is a probe, at a fixed interval.

import (
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// successesForRelease is how many new messages must succeed in a row. One is not enough, because an event that the
	// service ignores also succeeds in an outage.
	successesForRelease = 5

	// After a new message has failed, the next probe waits for the time without a success, divided by probeWaitShare,
	// within these bounds. So a short outage ends quickly, and a long one costs few failed messages.
	minProbeWait   = time.Second
	maxProbeWait   = 30 * time.Second
	probeWaitShare = 60

	// A message that has failed before is a probe only if no new one has come for quietTime, and at most once in the
	// brake's probe interval (brake.Config.Probe).
	quietTime = 10 * time.Second

	noProbeWait = time.Millisecond // probe again at once; in ProbeWait, 0 would mean never
)

// AdmitProbe decides on a delivery before the handler sees it, while the brake is on. If the message is no probe, the
// decision settles it without a call. since is when the consumer began to wait for this probe.
func (b *Brake) AdmitProbe(p *Policy, f *Facts, since, now time.Time) (d Decision, isProbe bool) {
	d = Admit(p, f) // the checks for every delivery, which may settle it without a call
	// Early runs are rare enough, and if all keys are blocked no new message comes.
	if d.Action == Run && mayPostpone(p, f) && !f.isNew() && !f.EarlyRun {
		awaitsNew := now.Sub(since) < quietTime && !b.hasJustReturned() // a new message may still come
		tooSoon := awaitsNew || now.Sub(b.oldProbeAt) < b.cfg.Probe     // or the last old probe is too recent
		// If the last old probe proved nothing (oldIgnored), this one replaces it at once.
		if tooSoon && !b.oldIgnored {
			return postpone(p, f), false
		}
		b.oldProbeAt = now
		b.oldIgnored = false
	}
	// A message in the middle of a wait just goes on to its next delay or hold, and proves nothing.
	return d, d.Fate != broker.FateDelay && d.Fate != broker.FateHold
}

// hasJustReturned reports whether the braked consumer has rejoined its Kafka group, and has not yet probed with a
// message that had failed before. It rejoins because the other members make progress, which after an outage means that
// the held messages are returning. If it waited for a new message, it would hold all of those again within quietTime,
// and would leave the group without having made a call.
func (b *Brake) hasJustReturned() bool {
	returnedAt := b.service.ReturnedAt()
	return returnedAt.After(b.oldProbeAt) && returnedAt.After(b.service.Halts().BrakedSince)
}

// ReviewProbe takes the outcome d of a probe, and returns the decision to carry out. It schedules the next probe, and a
// success can release the brake. A new message that would be parked (moved to the queue for failed messages) is held
// instead, if possible, since the service is probably to blame. fingerprint identifies the probe's error.
func (b *Brake) ReviewProbe(p *Policy, f *Facts, d Decision, fingerprint string, now time.Time) Decision {
	if !b.isOn() { // it was released while the probe ran, so this is an ordinary outcome
		return b.Review(p, f, d, fingerprint, now)
	}
	if p.brakeIgnores(d) { // the message itself is to blame, which proves nothing, so the next takes its place
		b.probeWait = noProbeWait
		b.oldIgnored = b.oldIgnored || !f.isNew()
		return d
	}
	b.noteNewMessage(f, d) // updates b.newSuccesses and b.newestFailed
	judgedAsNew := p.BrakeProbesNew && f.isNew()
	b.probeWait = b.waitAfter(p, f, d, now)
	// One success is enough for an old message, which has failed before, and for any message without BrakeProbesNew.
	enoughSuccesses := !judgedAsNew || b.newSuccesses >= successesForRelease
	canHoldInstead := judgedAsNew && f.fitsHold() && !f.Unreadable && !f.MustPark // an unreadable one is no fault of the service
	switch {
	case d.Fate == broker.FateDone && enoughSuccesses:
		b.service.ReleaseBrake()
		b.newestFailed = false
	case d.Fate == broker.FatePark && canHoldInstead:
		return postpone(p, f)
	case d.HeldForService() && now.Sub(f.firstAttemptAt(p, now)) >= time.Duration(p.Laps)*p.Hold:
		// It has failed its last attempt, and would be held. But it is older than all its holds together, which the
		// brake's postponements do not count toward. Without the brake, they would be used up by now.
		return Park(f, broker.ReasonExhausted)
	}
	return d
}

// ProbeWait is the time until the next probe, or 0 for never. b may be nil.
func (b *Brake) ProbeWait(p *Policy) time.Duration {
	switch {
	case b == nil:
		return 0
	case p.BrakeProbesNew:
		return b.probeWait
	}
	return b.cfg.Probe
}

// waitAfter returns the time between a probe with this outcome and the next probe.
func (b *Brake) waitAfter(p *Policy, f *Facts, probe Decision, now time.Time) time.Duration {
	switch {
	case probe.Fate == broker.FateDone, probe.Fate == broker.FateDiscard: // no failure
		return noProbeWait
	case probe.Fate == broker.FatePark && f.isNew(): // it may just be bad, with healthy ones right behind it
		return minProbeWait
	case !f.isNew() && mayPostpone(p, f): // AdmitProbe already spaces out the old probes
		return minProbeWait
	}
	failingFor := min(now.Sub(b.service.Halts().BrakedSince), now.Sub(b.service.LastSuccess()))
	return min(max(failingFor/probeWaitShare, minProbeWait), maxProbeWait)
}

// noteNewMessage records the success or failure of a new message. It ignores other messages, and those that were given
// back or discarded, which are neither.
func (b *Brake) noteNewMessage(f *Facts, d Decision) {
	if !f.isNew() || d.Fate == broker.FateRelease || d.Fate == broker.FateDiscard {
		return
	}
	b.newestFailed = d.Fate != broker.FateDone
	b.newSuccesses++
	if b.newestFailed {
		b.newSuccesses = 0
	}
}

// mayPostpone reports whether the brake may hold a message without a call. A hold is a copy, so it would cost a message
// its position in its FIFO group or ordering key (InGroup), unless an earlier hold has already done so.
func mayPostpone(p *Policy, f *Facts) bool {
	keepsPlace := f.InGroup && f.Lap == 0
	return p.BrakeProbesNew && f.fitsHold() && !keepsPlace
}

// postpone holds a message. That is not the message's fault, so it normally spends none of its limited holds. A new
// message does get Lap 1, so that it is no longer new when it returns.
func postpone(p *Policy, f *Facts) Decision {
	d := settleAs(broker.FateHold, f)
	d.Wait = p.Hold
	d.Crashes = f.Crashes // settleAs resets them
	if f.isNew() {
		d.Lap = 1
	}
	return d
}
