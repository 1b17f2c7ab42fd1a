package failures

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/sqldb"
	"github.com/holdfast-mq/holdfast/store"
)

// queueDrainer moves the messages of one queue into the store.
type queueDrainer struct {
	Intake
	broker *Broker
	tasks  *periodicTasks
	turns  *ingestTurns

	lastStored  int64     // the number of its latest message
	unlimitedAt time.Time // when it last saw that no team has a size limit
}

func (d *queueDrainer) task() task {
	return task{name: fmt.Sprintf("taking messages out of %s on %s", d.queue, d.broker.Name), broker: d.broker.Name, queue: d.queue}
}

// run takes nothing unless the store has room. If it fills up, the batch stays unacknowledged: each requeue would
// count towards the queue's delivery limit.
func (d *queueDrainer) run(ctx context.Context) error {
	if err := d.checkTeamLimit(ctx); err != nil {
		return err
	}
	if _, err := d.broker.Driver.Depth(ctx, d.queue); err != nil && !errors.Is(err, broker.ErrUnsupported) {
		if hint := d.broker.MissingHint; hint != nil && errors.Is(err, broker.ErrMissing) {
			return fmt.Errorf("%w%s", err, hint(d.queue))
		}
		return err
	}
	if err := d.probeFreeSpace(ctx); err != nil {
		return err
	}
	// A drain of an empty queue never says that it works. It does if it has not failed for a while.
	quiet, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if wait.Sleep(quiet, heartbeatInterval) {
			d.tasks.RecordResult(d.task(), nil)
		}
	}()
	busy := func() {
		stop()
		<-ended
	}
	defer busy()
	take := d.broker.Drain
	if take == nil {
		take = d.broker.Driver.Drain
	}
	return take(ctx, d.queue, batchLimits, func(ctx context.Context, messages []*broker.Stored) error {
		busy()
		d.turns.awaitGrouping(ctx, d.lastStored)
		if err := d.checkTeamLimit(ctx); err != nil {
			return err
		}
		return d.storeDurably(ctx, messages)
	})
}

// storeDurably tries until the database and its standbys have the messages.
func (d *queueDrainer) storeDurably(ctx context.Context, messages []*broker.Stored) error {
	commit, cancel := wait.GracePeriod(ctx, shutdownGrace)
	defer cancel()
	var batch committedBatch
	committed := false
	return d.tasks.RetryUntilDone(ctx, d.task(), func() error {
		var err error
		if !committed { // storing them twice would double those without an id
			if batch, err = d.storeOnce(commit, messages); err != nil {
				return err
			}
		}
		err = d.awaitStandbys(commit, batch)
		committed = !errors.Is(err, errBatchVanished)
		return err
	})
}

func (d *queueDrainer) storeOnce(ctx context.Context, messages []*broker.Stored) (committedBatch, error) {
	batch, err := d.keep(ctx, messages, d.broker.Driver)
	if err == nil {
		d.lastStored = batch.last
		d.turns.stored(batch.last)
	}
	if errors.Is(err, store.ErrFull) {
		d.recordNeededSpace(ctx, messages)
	}
	for _, m := range messages {
		m.Redelivered = true
	}
	return batch, err
}

// minFreeBytes is for the headers and index entries of a first batch, in bytes.
const minFreeBytes = 64 << 10

// spaceProbeKey names the counter with the size of a batch that did not fit, and the setting that tries it out.
func (d *queueDrainer) spaceProbeKey() string {
	return fmt.Sprint(failuredb.PrefixSpaceProbe, d.queueID)
}

// recordNeededSpace tells the next server what did not fit. If even that fails, so will its probeFreeSpace.
func (d *queueDrainer) recordNeededSpace(ctx context.Context, messages []*broker.Stored) {
	var size int64
	for _, m := range messages {
		size += int64(len(m.Message.Body))
	}
	_ = d.db.writeWithLock(ctx, failuredb.LockArrivals, "noting that the database is full", func(t *tx) error {
		t.SetCounter(d.spaceProbeKey(), size)
		return nil
	})
}

// probeFreeSpace commits a filler and removes it. A full disk still takes small writes, so without
// this each restart would take the same messages, until their delivery limit drops them.
func (d *queueDrainer) probeFreeSpace(ctx context.Context) error {
	const operation = "checking for room"
	err := d.db.writeWithLock(ctx, failuredb.LockArrivals, operation, func(t *tx) error {
		filler := make([]byte, (minFreeBytes+t.Counters[d.spaceProbeKey()])*3/4)
		_, _ = rand.Read(filler) // it never fails; PostgreSQL would compress zeros
		t.SaveSettingText(d.spaceProbeKey(), base64.StdEncoding.EncodeToString(filler))
		return nil
	})
	if err != nil {
		return err
	}
	return d.db.writeWithLock(ctx, failuredb.LockArrivals, operation, func(t *tx) error {
		t.DeleteSettings(d.spaceProbeKey())
		t.Exec(`DELETE FROM {counters} WHERE name = $1`, d.spaceProbeKey())
		return nil
	})
}

const (
	// drainBudgetBytes is how much all drains of a server have in memory, beyond a few messages each.
	drainBudgetBytes = 64 << 20

	// maxUngroupedBatches is how far a flood may run ahead of grouping. Messages are grouped in the order of their
	// arrival, so the first failure of another queue waits behind that many.
	maxUngroupedBatches = 4

	// maxGroupingWait keeps a message that is hard to read from stopping the drains.
	maxGroupingWait = 5 * time.Second
)

// ingestTurns is the database as drains use it. They write one after the other, in the order in which they asked.
// If they waited for the database's lock instead, they would take up all connections.
type ingestTurns struct {
	sqldb.DB
	turn chan struct{}
	work *workWatcher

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

// stored records a batch that ends with the message last.
func (it *ingestTurns) stored(last int64) {
	it.mu.Lock()
	defer it.mu.Unlock()
	copy(it.recent[:], it.recent[1:])
	it.recent[len(it.recent)-1] = last
	it.work.pollNow()
}

// awaitGrouping holds a drain back while grouping is behind, unless its own messages, up to ownLast, are grouped.
func (it *ingestTurns) awaitGrouping(ctx context.Context, ownLast int64) {
	it.mu.Lock()
	needed := min(ownLast, it.recent[0])
	it.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, maxGroupingWait)
	defer cancel()
	it.work.await(ctx, func(w pendingWork) bool { return w.grouped >= needed })
}
