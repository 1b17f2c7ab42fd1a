package holdfast

import (
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
)

// Books are a consumer's counts since it was made. They balance at any time:
//
//	Received = Done + Delayed + Held + Parked + Discarded + Released + InFlight
type Books struct {
	Received  int64 `json:"received"`  // deliveries from the broker
	Done      int64 `json:"done"`      // the handler succeeded
	Delayed   int64 `json:"delayed"`   // copies waiting on a rung
	Held      int64 `json:"held"`      // copies waiting in a hold
	Parked    int64 `json:"parked"`    // copies kept for a person
	Discarded int64 `json:"discarded"` // dropped on purpose
	Released  int64 `json:"released"`  // given back to the broker
	InFlight  int64 `json:"in_flight"` // not settled yet
}

// Balanced reports whether the books balance. Books that a consumer returned
// always do.
func (b Books) Balanced() bool {
	return b.Received == b.Done+b.Delayed+b.Held+b.Parked+b.Discarded+b.Released+b.InFlight
}

// deliveryCounts keeps the books. It uses one lock instead of an atomic per count, so that readers always see them balance.
type deliveryCounts struct {
	mu     sync.Mutex
	counts Books

	// stuckCopies counts the deliveries in flight that only wait for the broker to accept their copies. Waiters ignore them.
	stuckCopies func() int

	waiters []inFlightWaiter
}

// inFlightWaiter waits until the number of deliveries in flight is down to most.
type inFlightWaiter struct {
	limit   int64
	reached chan struct{}
}

func (l *deliveryCounts) addReceived() {
	l.mu.Lock()
	l.counts.Received++
	l.counts.InFlight++
	l.mu.Unlock()
}

func (l *deliveryCounts) addSettled(f broker.Fate) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts.InFlight--
	*l.counts.counterFor(f)++
	l.wakeLocked()
}

// recheckWaiters checks the waiters again. Call it when aside may have grown.
func (l *deliveryCounts) recheckWaiters() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wakeLocked()
}

func (l *deliveryCounts) wakeLocked() {
	if len(l.waiters) == 0 {
		return
	}
	awaited := l.counts.InFlight - int64(l.stuckCopies())
	l.waiters = slices.DeleteFunc(l.waiters, func(w inFlightWaiter) bool {
		if awaited > w.limit {
			return false
		}
		close(w.reached)
		return true
	})
}

func (b *Books) counterFor(f broker.Fate) *int64 {
	switch f {
	case broker.FateDone:
		return &b.Done
	case broker.FateDelay:
		return &b.Delayed
	case broker.FateHold:
		return &b.Held
	case broker.FatePark:
		return &b.Parked
	case broker.FateDiscard:
		return &b.Discarded
	default:
		return &b.Released
	}
}

func (l *deliveryCounts) snapshot() Books {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts
}

// whenInFlightAtMost returns a channel that is closed when at most n deliveries are in flight, not counting those that wait for the
// broker to accept copies again.
func (l *deliveryCounts) whenInFlightAtMost(n int64) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	idle := make(chan struct{})
	l.waiters = append(l.waiters, inFlightWaiter{n, idle})
	l.wakeLocked()
	return idle
}
