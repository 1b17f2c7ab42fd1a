package failures

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

// The drains share one memory budget and one database, and grouping follows them all. This section keeps a busy one
// from crowding out the rest.

const (
	// drainBudgetBytes is how much all drains of a server have in memory, beyond a few messages each.
	drainBudgetBytes = 64 << 20

	// maxUngroupedBatches is how far the drains may run ahead of grouping. Messages are grouped in the order of their
	// arrival. So while one queue floods the store, the first failure of another waits behind that many batches.
	maxUngroupedBatches = 4

	// maxGroupingWait is how long a drain waits for grouping, so that a message that is slow to parse cannot stop it.
	maxGroupingWait = 5 * time.Second
)

// ingestTurns wraps the database for all drains of a server. It lets them write one after the other, in the order in
// which they asked. If they waited for the database's lock instead, they would take up all connections. It also keeps
// them from running far ahead of grouping.
type ingestTurns struct {
	sqldb.DB
	turn chan struct{} // full while a drain writes
	work *workWatcher  // polls how far grouping has got

	mu     sync.Mutex
	recent [maxUngroupedBatches]int64 // the last number of each recent batch, oldest first
}

func newIngestTurns(db sqldb.DB, work *workWatcher) *ingestTurns {
	return &ingestTurns{DB: db, turn: make(chan struct{}, 1), work: work}
}

// Write implements [sqldb.DB].
func (it *ingestTurns) Write(ctx context.Context, doing, lock string, fn func(sqldb.Tx) error) error {
	select {
	case it.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-it.turn }()
	return it.DB.Write(ctx, doing, lock, fn)
}

// recordStoredBatch records a stored batch whose last message has the number last, and wakes the server to group it.
func (it *ingestTurns) recordStoredBatch(last int64) {
	it.mu.Lock()
	defer it.mu.Unlock()
	copy(it.recent[:], it.recent[1:])
	it.recent[len(it.recent)-1] = last
	it.work.pollNow()
}

// awaitGrouping holds a drain back while grouping is [maxUngroupedBatches] behind. ownLast is the last message number
// of the drain's previous batch. If that message is grouped, the drain is not the one that floods the store, and need
// not wait.
func (it *ingestTurns) awaitGrouping(ctx context.Context, ownLast int64) {
	it.mu.Lock()
	mustBeGrouped := min(ownLast, it.recent[0])
	it.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, maxGroupingWait)
	defer cancel()
	it.work.await(ctx, func(w pendingWork) bool { return w.grouped >= mustBeGrouped })
}
