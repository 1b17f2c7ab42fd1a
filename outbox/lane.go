package outbox

import (
	"iter"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// lane is a lane that this relay has leased. Only the dispatcher uses its fields, except for publishUntil.
type lane struct {
	lease store.Lease

	// publishUntil is when publishing must end, by the relay's own clock. That is before any other relay can presume this one
	// dead and take the lease.
	publishUntil atomic.Int64

	lapsed        bool // the lease was renewed too late and must be taken again
	excess        bool // to be given up when nobody works on it
	activeBatches int  // batches that work on it

	// orphansSettled is set once a poll has settled the rows claimed under earlier leases. Before that, a claim would
	// overtake the earlier rows of its ordering keys.
	orphansSettled bool
}

func (l *lane) mayPublish(now time.Duration) bool { return int64(now) < l.publishUntil.Load() }

// pendingLanes holds the lanes in which a destination may have rows to claim: rows that it has never refused, and
// rows that it has.
type pendingLanes struct{ fresh, refused laneSet }

func (w *pendingLanes) of(refused bool) *laneSet {
	if refused {
		return &w.refused
	}
	return &w.fresh
}

func (w *pendingLanes) merge(other pendingLanes) {
	w.fresh |= other.fresh
	w.refused |= other.refused
}

// laneSet is a bit set of lanes.
type laneSet uint64

var _ [0]struct{} = [store.Lanes - 64]struct{}{} // as many as there are bits

func (s *laneSet) add(n int)     { *s |= 1 << n }
func (s laneSet) has(n int) bool { return s&(1<<n) != 0 }

// from yields all lanes of the set, starting at n and wrapping around.
func (s laneSet) from(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for left := bits.RotateLeft64(uint64(s), -n); left != 0; left &= left - 1 {
			if !yield((n + bits.TrailingZeros64(left)) % store.Lanes) {
				return
			}
		}
	}
}
