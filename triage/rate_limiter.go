package triage

import (
	"context"
	"time"
)

// rateLimiter spaces out the moves of an operation evenly, so that even a long run has no bursts.
type rateLimiter struct {
	interval time.Duration
	next     time.Time

	began, first bool // a move was made; the first one has only just ended
}

func newRateLimiter(perSecond float64) *rateLimiter {
	if perSecond <= 0 {
		return &rateLimiter{}
	}
	return &rateLimiter{interval: time.Duration(float64(time.Second) / perSecond)}
}

// recordMove uses up the time slot that wait has waited for.
func (p *rateLimiter) recordMove() { p.next, p.first, p.began = p.next.Add(p.interval), !p.began, true }

// wait returns when the next move may begin.
func (p *rateLimiter) wait(ctx context.Context) error {
	now := time.Now()
	if p.first { // it may have spent its time slot on connecting
		p.next, p.first = now.Add(p.interval), false
	}
	pause := p.next.Sub(now)
	if pause <= 0 {
		// No catching up: a stall would be followed by a burst.
		p.next = now
		return ctx.Err()
	}
	t := time.NewTimer(pause)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
