package holdfast

import (
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
)

// braking is the brake of one consumer, over all its sessions.
type braking struct {
	cfg    brake.Config
	mu     sync.Mutex
	window *brake.Counter
	braked string        // the fingerprint; empty while the brake is released
	since  time.Time     // when the brake tripped
	probe  *Message      // the one that was let in
	nudge  func()        // makes the dispatcher look again
	open   chan struct{} // closed at the release
	probed chan struct{} // has a token once the probe has a fate

	history brakeHistory // outlasts a release, as the retries do
}

func newBraking(cfg brake.Config, nudge func()) *braking {
	return &braking{cfg: cfg, window: brake.NewCounter(cfg), history: newBrakeHistory(), nudge: nudge, probed: make(chan struct{}, 1)}
}

// ruled is the brake's decision about a fate.
type ruled struct {
	withheld    bool // the message is released and not parked
	tripped     bool
	released    bool
	fingerprint string
}

// rule counts the fate of m. While the brake is on, it withholds any message but the probe that would be parked.
// began is the time of m's first attempt, or zero if this is the first.
func (b *braking) rule(m *Message, fate broker.Fate, fingerprint string, began, now time.Time) (r ruled) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.braked != "" {
		return b.ruleBraked(m, fate)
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
	b.braked, b.since, b.open = b.window.MostFrequent(), now, make(chan struct{})
	b.nudge()
	return ruled{withheld: true, tripped: true, fingerprint: b.braked}
}

func (b *braking) ruleBraked(m *Message, fate broker.Fate) (r ruled) {
	r.fingerprint = b.braked
	if m != b.probe {
		r.withheld = fate == broker.FatePark
		return r
	}
	b.probe = nil
	if r.released = fate == broker.FateDone; r.released {
		b.release()
	}
	b.probed <- struct{}{}
	return r
}

// release resets the counts: failures from before a fix say nothing about the time after it.
func (b *braking) release() {
	b.braked, b.since, b.probe = "", time.Time{}, nil
	b.window = brake.NewCounter(b.cfg)
	close(b.open)
	b.nudge()
}

// releaseByHand releases the brake. It returns the fingerprint that tripped it, or "" if it was off.
func (b *braking) releaseByHand() (fingerprint string) {
	if b == nil {
		return ""
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if fingerprint = b.braked; fingerprint != "" {
		b.release()
	}
	return fingerprint
}

// on returns a channel that is closed at the release, or nil while the brake is
// not on.
func (b *braking) on() <-chan struct{} {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.braked == "" {
		return nil
	}
	return b.open
}

// state returns the fingerprint that tripped the brake, and when it did.
func (b *braking) state() (fingerprint string, since time.Time) {
	if b == nil {
		return "", time.Time{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.braked, b.since
}

// letIn makes m the probe.
func (b *braking) letIn(m *Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-b.probed: // left over from an earlier session
	default:
	}
	b.probe = m
}

// askBrake lets the brake have its say on a fate that was decided.
func (j *job) askBrake() {
	b := j.stint.consumer.brake
	if b == nil || j.ruled {
		return
	}
	j.ruled = true
	fingerprint := ""
	if j.decision.fate == broker.FatePark {
		fingerprint = fingerprintOf(j.cause)
	}
	now := time.Now()
	r := b.rule(j.d.Message(), j.decision.fate, fingerprint, j.firstAttemptAt(now), now)
	if r.tripped {
		ev := j.event(EventBraked, b.cfg.Probe, j.cause)
		ev.Fingerprint = r.fingerprint
		ev.Text = "most messages would be parked, most often with this fingerprint: the consumer takes no more messages; fix the cause, then resume it"
		j.stint.consumer.event(ev)
	}
	if r.withheld {
		j.decision = j.decision.withhold(j.facts)
	}
	if r.released {
		j.stint.consumer.tellUnbraked(r.fingerprint, "a probe succeeded")
	}
}

func (c *Consumer) tellUnbraked(fingerprint, text string) {
	c.event(Event{Kind: EventUnbraked, Fingerprint: fingerprint, Text: text})
}
