package demo

import (
	"context"
	"errors"
	"sync"
	"time"
)

// errDown is returned while billing is down.
var errDown = errors.New("billing is down")

// billing simulates the payment system that the demo's service depends on. It has one outage, which begins after a
// number of charges.
type billing struct {
	failAfter int             // how many charges succeed before the outage
	downFor   time.Duration   // counted from the first charge that fails, so that the service cannot miss the outage
	onChange  func(down bool) // is called when the outage begins, and when it ends

	mu        sync.Mutex
	charges   int
	downUntil time.Time // zero before the outage
	recovered bool
}

// charge fails while billing is down.
func (b *billing) charge(now time.Time) error {
	down, changed := b.advance(now)
	if changed {
		b.onChange(down)
	}
	if down {
		return errDown
	}
	return nil
}

// ping is the service's health check. It can notice that the outage is over, but only a real charge begins the outage.
func (b *billing) ping(context.Context) error {
	b.mu.Lock()
	hasBegun := !b.downUntil.IsZero()
	b.mu.Unlock()
	if !hasBegun {
		return nil
	}
	return b.charge(time.Now()) // a trial charge, which ends the outage if its time is up
}

// advance counts a charge. It reports whether billing is down, and whether that has just changed.
func (b *billing) advance(now time.Time) (down, changed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.charges < b.failAfter, b.recovered:
		b.charges++
		return false, false
	case b.downUntil.IsZero():
		b.downUntil = now.Add(b.downFor)
		return true, true
	case now.Before(b.downUntil):
		return true, false
	default:
		b.recovered = true
		return false, true
	}
}
