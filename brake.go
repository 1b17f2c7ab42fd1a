package holdfast

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
)

// brakeCounter counts the fates that trip and release the brake of one consumer, across its sessions.
type brakeCounter struct {
	cfg       brake.Config
	window    *brake.Counter
	probe     *Message      // the message that was admitted as a probe
	probeDone chan struct{} // has a token once the probe has a fate

	history brakeHistory // outlasts a release, as the retries do
}

func newBrakeCounter(cfg brake.Config) *brakeCounter {
	return &brakeCounter{cfg: cfg, window: brake.NewCounter(cfg), history: newBrakeHistory(), probeDone: make(chan struct{}, 1)}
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
func (b *brakeCounter) record(machine *condition.Machine, m *Message, fate broker.Fate, fingerprint string, began, now time.Time) (r brakeDecision) {
	if machine.Halts().BrakedBy != "" {
		return b.recordWhileTripped(machine, m, fate)
	}
	if machine.PassesBrake(now) {
		return r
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
	trippedBy := b.window.MostFrequent()
	machine.TripBrake(trippedBy, now)
	b.probe = nil
	b.window = brake.NewCounter(b.cfg) // failures from before a fix say nothing about the time after it
	return brakeDecision{withheld: true, tripped: true, fingerprint: trippedBy}
}

func (b *brakeCounter) recordWhileTripped(machine *condition.Machine, m *Message, fate broker.Fate) (r brakeDecision) {
	if m != b.probe {
		r.withheld = fate == broker.FatePark
		return r
	}
	b.probe = nil
	r.released = fate == broker.FateDone
	if r.released {
		r.fingerprint = machine.ReleaseBrake()
	}
	b.probeDone <- struct{}{}
	return r
}

// brakeSign returns what a message that is parked now says about the brake: see [broker.Capture].
func (c *Consumer) brakeSign() string {
	return askCondition(c, func(m *condition.Machine, now time.Time) string {
		switch {
		case m.PassesBrake(now):
		case m.Halts().BrakedBy != "":
			return broker.BrakeOn
		case c.brake != nil && c.brake.window.Near():
			return broker.BrakeNear
		}
		return ""
	})
}

func (j *job) becomeBrakeProbe() {
	j.brakeProbe = true
	c := j.session.consumer
	c.withCondition(func(*condition.Machine, time.Time) {
		select {
		case <-c.brake.probeDone: // left over from an earlier session
		default:
		}
		c.brake.probe = j.delivery.Message()
	})
}

// applyBrake reports the decided fate to the brake, which may turn a park into a release.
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
	r := askCondition(j.session.consumer, func(m *condition.Machine, now time.Time) brakeDecision {
		return b.record(m, j.delivery.Message(), j.decision.fate, fingerprint, j.firstAttemptAt(now), now)
	})
	if r.tripped {
		ev := j.newEvent(EventBraked, b.cfg.Probe, j.cause)
		ev.Fingerprint = r.fingerprint
		ev.Text = "most messages would be parked, most often with this fingerprint: the consumer takes no more messages; deploy a fix, or park the rest with holdfast queue pass-brake or a restart without the brake"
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

const (
	maxHistoryBuckets = 256
	minBucketWidth    = time.Second
)

// brakeHistory counts fates by the time of each message's first attempt. The brake's window alone
// misjudges a batch: its successes have left the window when its failures run out of retries.
type brakeHistory struct {
	buckets []historyBucket // oldest first; idle times have none
}

// historyBucket counts the messages whose first attempt was between from and to.
type historyBucket struct {
	from, to                   time.Time
	started, succeeded, parked int64
}

func newBrakeHistory() brakeHistory {
	return brakeHistory{buckets: make([]historyBucket, 0, maxHistoryBuckets)}
}

// add counts a fate. began is zero on a first attempt.
func (h *brakeHistory) add(fate broker.Fate, began, now time.Time) {
	if fate == broker.FateRelease {
		return // the same attempt comes again
	}
	p := h.current(now)
	if began.IsZero() {
		p.started++
	} else if since := h.since(began); len(since) > 0 {
		p = &since[0]
	}
	switch fate {
	case broker.FateDone, broker.FateDiscard:
		p.succeeded++
	case broker.FatePark:
		p.parked++
	default:
	}
}

// healthySince reports whether at most share of the messages that began at t or later have failed.
// Those that are still retried count as failed, so a bad deploy shows before its first message is parked.
func (h *brakeHistory) healthySince(t time.Time, share float64) bool {
	var sum historyBucket
	for _, p := range h.since(t) {
		sum.extend(p)
	}
	failed := max(sum.started-sum.succeeded, sum.parked) // a parked message may have begun in another process
	return sum.succeeded > 0 && float64(failed) <= share*float64(failed+sum.succeeded)
}

func (h *brakeHistory) since(t time.Time) []historyBucket {
	return h.buckets[sort.Search(len(h.buckets), func(i int) bool { return h.buckets[i].to.After(t) }):]
}

func (h *brakeHistory) current(now time.Time) *historyBucket {
	if n := len(h.buckets); n == 0 || !now.Before(h.buckets[n-1].to) {
		if n == maxHistoryBuckets {
			h.merge(now)
		}
		h.buckets = append(h.buckets, historyBucket{from: now, to: now.Add(minBucketWidth)})
	}
	return &h.buckets[len(h.buckets)-1]
}

// merge joins the two neighbours that are shortest for their age, so the same memory serves a backoff schedule of
// any length.
func (h *brakeHistory) merge(now time.Time) {
	best, least := 0, math.Inf(1)
	for i := range len(h.buckets) - 1 {
		from := h.buckets[i].from
		if length := float64(h.buckets[i+1].to.Sub(from)) / float64(now.Sub(from)); length < least {
			best = i
			least = length
		}
	}
	h.buckets[best].extend(h.buckets[best+1])
	h.buckets = slices.Delete(h.buckets, best+1, best+2)
}

func (p *historyBucket) extend(next historyBucket) {
	p.to = next.to
	p.started += next.started
	p.succeeded += next.succeeded
	p.parked += next.parked
}

// firstAttemptAt returns about when the message first ran, or zero if this is its first attempt.
func (j *job) firstAttemptAt(now time.Time) time.Time {
	f, policy := j.input, j.session.policy
	if f.attempt <= 1 && f.lap == 0 && !j.hadTurn() {
		return time.Time{}
	}
	_, replayed := j.delivery.Message().Headers[broker.HeaderReplayID]
	if c := j.driverFacts.Capture; c != nil && !c.FirstFailedAt.IsZero() && !f.brokerCounts && !replayed {
		return c.FirstFailedAt.Add(-j.took)
	}
	// A broker that counts attempts records no time, and a replay keeps the time of its original.
	age := j.took + time.Duration(min(f.lap, policy.Laps))*policy.Hold
	for _, wait := range policy.Ladder[:min(f.attempt-1, len(policy.Ladder))] {
		age += wait + j.took
	}
	return now.Add(-age - age/10) // retries come back a little late
}
