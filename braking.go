package holdfast

import (
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
)

// brakeState is the brake of one consumer, over all its sessions.
type brakeState struct {
	cfg            brake.Config
	mu             sync.Mutex
	window         *brake.Counter
	trippedBy      string        // the fingerprint; empty while the brake is released
	since          time.Time     // when the brake tripped
	probe          *Message      // the one that was let in
	wakeDispatcher func()        // makes the dispatcher look again
	released       chan struct{} // closed at the release
	probeDone      chan struct{} // has a token once the probe has a fate

	history brakeHistory // outlasts a release, as the retries do
}

func newBrakeState(cfg brake.Config, nudge func()) *brakeState {
	return &brakeState{cfg: cfg, window: brake.NewCounter(cfg), history: newBrakeHistory(), wakeDispatcher: nudge, probeDone: make(chan struct{}, 1)}
}

// brakeDecision is the brake's decision about a fate.
type brakeDecision struct {
	withheld    bool // the message is released and not parked
	tripped     bool
	released    bool
	fingerprint string
}

// record counts the fate of m. While the brake is on, it withholds any message but the probe that would be parked.
// began is the time of m's first attempt, or zero if this is the first.
func (b *brakeState) record(m *Message, fate broker.Fate, fingerprint string, began, now time.Time) (r brakeDecision) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.trippedBy != "" {
		return b.recordWhileTripped(m, fate)
	}
	b.history.add(fate, began, now)
	switch fate {
	case broker.FateDone, broker.FateDiscard:
	case broker.FatePark:
		if !began.IsZero() && b.history.healthySince(began, b.cfg.Share) {
			return r
		}
	default:
		return r // it comes back
	}
	if !b.window.Add(now, fingerprint) {
		return r
	}
	b.trippedBy, b.since, b.released = b.window.MostFrequent(), now, make(chan struct{})
	b.wakeDispatcher()
	return brakeDecision{withheld: true, tripped: true, fingerprint: b.trippedBy}
}

func (b *brakeState) recordWhileTripped(m *Message, fate broker.Fate) (r brakeDecision) {
	r.fingerprint = b.trippedBy
	if m != b.probe {
		r.withheld = fate == broker.FatePark
		return r
	}
	b.probe = nil
	if r.released = fate == broker.FateDone; r.released {
		b.release()
	}
	b.probeDone <- struct{}{}
	return r
}

// release resets the counts: failures from before a fix say nothing about the time after it.
func (b *brakeState) release() {
	b.trippedBy, b.since, b.probe = "", time.Time{}, nil
	b.window = brake.NewCounter(b.cfg)
	close(b.released)
	b.wakeDispatcher()
}

// releaseManually releases the brake. It returns the fingerprint that tripped it, or "" if it was off.
func (b *brakeState) releaseManually() (fingerprint string) {
	if b == nil {
		return ""
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if fingerprint = b.trippedBy; fingerprint != "" {
		b.release()
	}
	return fingerprint
}

// active returns a channel that is closed at the release, or nil while the brake is
// not on.
func (b *brakeState) active() <-chan struct{} {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.trippedBy == "" {
		return nil
	}
	return b.released
}

// state returns the fingerprint that tripped the brake, and when it did.
func (b *brakeState) state() (fingerprint string, since time.Time) {
	if b == nil {
		return "", time.Time{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.trippedBy, b.since
}

// setProbe makes m the probe.
func (b *brakeState) setProbe(m *Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-b.probeDone: // left over from an earlier session
	default:
	}
	b.probe = m
}

// applyBrake lets the brake have its say on a fate that was decided.
func (j *job) applyBrake() {
	b := j.session.consumer.brake
	if b == nil || j.brakeCounted {
		return
	}
	j.brakeCounted = true
	fingerprint := ""
	if j.decision.fate == broker.FatePark {
		fingerprint = fingerprintOf(j.cause)
	}
	now := time.Now()
	r := b.record(j.delivery.Message(), j.decision.fate, fingerprint, j.firstAttemptAt(now), now)
	if r.tripped {
		ev := j.newEvent(EventBraked, b.cfg.Probe, j.cause)
		ev.Fingerprint = r.fingerprint
		ev.Text = "most messages would be parked, most often with this fingerprint: the consumer takes no more messages; fix the cause, then resume it"
		j.session.consumer.emit(ev)
	}
	if r.withheld {
		j.decision = j.decision.withhold(j.input)
	}
	if r.released {
		j.session.consumer.emitUnbraked(r.fingerprint, "a probe succeeded")
	}
}

func (c *Consumer) emitUnbraked(fingerprint, text string) {
	c.emit(Event{Kind: EventUnbraked, Fingerprint: fingerprint, Text: text})
}
