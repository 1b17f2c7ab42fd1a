package holdfast

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	maxPeriods     = 256
	shortestPeriod = time.Second
)

// brakeHistory counts fates by the time of each message's first attempt. The brake's window alone
// misjudges a batch: its successes have left the window when its failures reach the end of the ladder.
type brakeHistory struct {
	periods []period // oldest first; idle times have none
}

// period counts the messages whose first attempt was between from and to.
type period struct {
	from, to                 time.Time
	begun, succeeded, parked int64
}

func newBrakeHistory() brakeHistory {
	return brakeHistory{periods: make([]period, 0, maxPeriods)}
}

// add counts a fate. began is zero on a first attempt.
func (h *brakeHistory) add(fate broker.Fate, began, now time.Time) {
	if fate == broker.FateRelease {
		return // the same attempt comes again
	}
	p := h.current(now)
	if began.IsZero() {
		p.begun++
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
	var sum period
	for _, p := range h.since(t) {
		sum.extend(p)
	}
	failed := max(sum.begun-sum.succeeded, sum.parked) // a parked message may have begun in another process
	return sum.succeeded > 0 && float64(failed) <= share*float64(failed+sum.succeeded)
}

func (h *brakeHistory) since(t time.Time) []period {
	return h.periods[sort.Search(len(h.periods), func(i int) bool { return h.periods[i].to.After(t) }):]
}

func (h *brakeHistory) current(now time.Time) *period {
	if n := len(h.periods); n == 0 || !now.Before(h.periods[n-1].to) {
		if n == maxPeriods {
			h.merge(now)
		}
		h.periods = append(h.periods, period{from: now, to: now.Add(shortestPeriod)})
	}
	return &h.periods[len(h.periods)-1]
}

// merge joins the two neighbours that are shortest for their age, so the same memory serves a ladder of any length.
func (h *brakeHistory) merge(now time.Time) {
	best, least := 0, math.Inf(1)
	for i := range len(h.periods) - 1 {
		from := h.periods[i].from
		if length := float64(h.periods[i+1].to.Sub(from)) / float64(now.Sub(from)); length < least {
			best, least = i, length
		}
	}
	h.periods[best].extend(h.periods[best+1])
	h.periods = slices.Delete(h.periods, best+1, best+2)
}

func (p *period) extend(next period) {
	p.to = next.to
	p.begun += next.begun
	p.succeeded += next.succeeded
	p.parked += next.parked
}

// firstAttemptAt returns about when the message first ran, or zero if this is its first attempt.
func (j *job) firstAttemptAt(now time.Time) time.Time {
	f, policy := j.facts, j.stint.policy
	if f.attempt <= 1 && f.lap == 0 {
		return time.Time{}
	}
	_, replayed := j.d.Message().Headers[broker.HeaderReplayID]
	if c := j.known.Capture; c != nil && !c.FirstFailedAt.IsZero() && !f.counted && !replayed {
		return c.FirstFailedAt.Add(-j.took)
	}
	// A broker that counts attempts records no time, and a replay keeps the time of its original.
	age := j.took + time.Duration(min(f.lap, policy.Laps))*policy.Hold
	for _, wait := range policy.Ladder[:min(f.attempt-1, len(policy.Ladder))] {
		age += wait + j.took
	}
	return now.Add(-age - age/10) // retries come back a little late
}
