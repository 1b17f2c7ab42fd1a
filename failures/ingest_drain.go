package failures

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/store"
)

// queueDrainer moves the messages of one parked or dead-letter queue into the store. A server runs one for each queue.
type queueDrainer struct {
	Intake
	broker *Broker
	tasks  *periodicTasks
	turns  *ingestTurns

	lastStored     int64     // the store's last number after this drainer's latest batch
	noTeamLimitsAt time.Time // when it last saw that no team has a size limit
}

func (d *queueDrainer) task() task {
	return task{name: fmt.Sprintf("taking messages out of %s on %s", d.queue, d.broker.Name), broker: d.broker.Name, queue: d.queue}
}

// run drains the queue until ctx ends or something fails. It takes nothing unless the database has room. If the
// database fills up later, run keeps the batch unacknowledged and tries again. It does not give the batch back, because
// each requeue would count towards the queue's delivery limit.
func (d *queueDrainer) run(ctx context.Context) error {
	if err := d.checkTeamLimit(ctx); err != nil {
		return err
	}
	// Depth only checks here that the queue exists and can be reached.
	if _, err := d.broker.Driver.Depth(ctx, d.queue); err != nil && !errors.Is(err, broker.ErrUnsupported) {
		if hint := d.broker.MissingHint; hint != nil && errors.Is(err, broker.ErrMissing) {
			return fmt.Errorf("%w%s", err, hint(d.queue))
		}
		return err
	}
	if err := d.probeFreeSpace(ctx); err != nil {
		return err
	}
	// The server reports the error of this task's previous run until a batch is stored. An empty queue gives no batch,
	// so a timer also clears that error once the drain has run for a while without failing.
	timerCtx, cancelTimer := context.WithCancel(ctx)
	timerEnded := make(chan struct{})
	go func() {
		defer close(timerEnded)
		if wait.Sleep(timerCtx, heartbeatInterval) {
			d.tasks.RecordResult(d.task(), nil)
		}
	}()
	stopIdleTimer := func() {
		cancelTimer()
		<-timerEnded
	}
	defer stopIdleTimer()
	drain := d.broker.Drain
	if drain == nil {
		drain = d.broker.Driver.Drain
	}
	return drain(ctx, d.queue, batchLimits, func(ctx context.Context, messages []*broker.Stored) error {
		stopIdleTimer()
		d.turns.awaitGrouping(ctx, d.lastStored)
		if err := d.checkTeamLimit(ctx); err != nil {
			return err
		}
		return d.storeDurably(ctx, messages)
	})
}

// storeDurably tries until the database and its standbys have the messages, or ctx ends. A try that is under way when
// ctx ends gets a grace period to finish.
func (d *queueDrainer) storeDurably(ctx context.Context, messages []*broker.Stored) error {
	graceCtx, cancel := wait.GracePeriod(ctx, shutdownGrace)
	defer cancel()
	var batch committedBatch
	committed := false
	return d.tasks.RetryUntilDone(ctx, d.task(), func() error {
		var err error
		// If only the wait for the standbys has failed, storing the messages again would double those without an id.
		if !committed {
			batch, err = d.storeOnce(graceCtx, messages)
			if err != nil {
				return err
			}
		}
		err = d.awaitStandbys(graceCtx, batch)
		committed = !errors.Is(err, errBatchVanished)
		return err
	})
}

func (d *queueDrainer) storeOnce(ctx context.Context, messages []*broker.Stored) (committedBatch, error) {
	batch, err := d.keep(ctx, messages, d.broker.Driver)
	if err == nil {
		d.lastStored = batch.last
		d.turns.recordStoredBatch(batch.last)
	}
	if errors.Is(err, store.ErrFull) {
		d.recordNeededSpace(ctx, messages)
	}
	// The commit may have succeeded despite an error, so a further try must look for duplicates.
	for _, m := range messages {
		m.Redelivered = true
	}
	return batch, err
}

// minFreeBytes is the room that the database needs for the headers and index entries of a first batch.
const minFreeBytes = 64 << 10

// spaceProbeKey names two things: the counter with the size of a batch that did not fit, and the setting into which
// [queueDrainer.probeFreeSpace] writes its filler.
func (d *queueDrainer) spaceProbeKey() string {
	return fmt.Sprint(failuredb.PrefixSpaceProbe, d.queueID)
}

// recordNeededSpace stores the size of a batch that did not fit, so that the next drain probes for that much room. It
// ignores an error: if even this small write fails, so will that probe.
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

// probeFreeSpace checks that the database has room for a batch: it commits a filler of that size, and removes it. A
// full disk still takes small writes. Without the probe, each restart would take the same messages and fail to store
// them, until the queue's delivery limit drops them.
func (d *queueDrainer) probeFreeSpace(ctx context.Context) error {
	const operation = "checking for room"
	err := d.db.writeWithLock(ctx, failuredb.LockArrivals, operation, func(t *tx) error {
		// The filler is random, because PostgreSQL would compress zeros. Base64 then makes it 4/3 as long.
		filler := make([]byte, (minFreeBytes+t.Counters[d.spaceProbeKey()])*3/4)
		_, _ = rand.Read(filler) // it never fails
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
