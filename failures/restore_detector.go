package failures

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// survivorWait is how long a running server may need to send its next heartbeat after an outage of the database.
const survivorWait = periodic.MaxRetryDelay + heartbeatInterval

// restoreDetector notices that the store has gone back in time, as after a restore from a backup. restore.go has what
// follows. There are three signs:
//   - The tables or the file are a copy: see [saveIdentity].
//   - At a server's start, the last heartbeat is old, and no clean stop has followed it. A backup of a store in use
//     looks like that, but so does a crash, so this only raises a suspicion.
//   - While a server runs, commits that it has seen vanish: see [failuredb.DB.WatchCommits].
type restoreDetector struct {
	db          database
	onlyWatches bool // its server leaves messages on the broker: see [Server.NewMirror]
}

// atStart checks for a restore when a server starts, and begins to watch its commits. began is when the server began to
// wait for its database.
func (d *restoreDetector) atStart(ctx context.Context, began time.Time) error {
	d.db.WatchCommits(func(t *failuredb.Tx, loss failuredb.Loss) { recordLoss(&tx{Tx: t}, loss) })
	if err := d.db.Standbys.Refresh(ctx); err != nil { // a suspicion depends on the timeline
		return err
	}
	onCopy := func(t *tx) {
		recordRestore(t, t.Counters[counterServedAt], systemActf("the tables or the file are a copy"))
	}
	if err := d.compareStorage(ctx, onCopy); err != nil {
		return err
	}
	if d.db.Standbys.Possible() { // the database is PostgreSQL, which can fail over
		if err := d.awaitSurvivingServer(ctx, began); err != nil {
			return err
		}
	}
	return d.db.write(ctx, "checking for a restore", func(t *tx) error {
		if from, why := d.suspicion(t, began); why != "" {
			suspectRestore(t, from, why)
		}
		t.ForgetOldServers()
		d.saveOnlyWatches(t)
		return nil
	})
}

func (d *restoreDetector) saveOnlyWatches(t *tx) {
	switch {
	case d.onlyWatches:
		t.SetCounter(counterOnlyWatches, 1)
	case t.Counters[counterOnlyWatches] != 0:
		t.SetCounter(counterOnlyWatches, 0)
	}
}

// suspicion judges the records of the servers that have not stopped cleanly. It says since when commits may be missing,
// and why. why is "" if nothing suggests a loss.
func (d *restoreDetector) suspicion(t *tx, began time.Time) (from time.Time, why string) {
	if d.onlyWatches && !t.takesMessages() { // the store has no messages to lose
		return time.Time{}, ""
	}
	timeline := d.db.Standbys.Timeline() // PostgreSQL raises this number at each failover
	var last failuredb.Server            // the latest heartbeat that no stop has followed
	for _, s := range t.Servers() {
		if mayHaveLostCommits(t, s, timeline) {
			return s.At, whyFailover
		}
		if s.At.After(last.At) {
			last = s
		}
	}
	if last.At.IsZero() {
		return time.Time{}, ""
	}
	// If another server has run on after that heartbeat, it would have noticed a restore.
	wasOutlived := timeOf(t.Counters[counterServedAt]).Sub(last.At) > outlivedAfter
	if wasOutlived || d.isPromptRestart(t, last, timeline, began) {
		return time.Time{}, ""
	}
	return last.At, whySilence
}

// isPromptRestart reports whether this server has followed so soon after the last heartbeat of a killed one that no
// restore is suspected in between.
func (d *restoreDetector) isPromptRestart(t *tx, last failuredb.Server, timeline int64, began time.Time) bool {
	failedOver := last.Precedes(timeline)
	limit := heartbeatTimeout
	if failedOver && last.Coverage != failuredb.CoversAll {
		// A server waits only that long for a standby. After that, the killed server may have gone on without the
		// standby that is now the primary.
		limit = failuredb.MaxStandbyWait
	}
	silence := t.Now.Sub(last.At)
	// The time that this server has waited for its database does not count as silence. The exception is a PostgreSQL
	// that was away without a failover, because it may have been down for a restore.
	if !d.db.Standbys.Possible() || failedOver {
		silence -= time.Since(began)
	}
	return silence <= limit
}

// awaitSurvivingServer delays a suspicion for up to survivorWait. After a slow switchover, another server may still be
// running, and its heartbeat is only late. That server knows whether any of its commits are lost.
func (d *restoreDetector) awaitSurvivingServer(ctx context.Context, began time.Time) error {
	for end := time.Now().Add(survivorWait); ; {
		why := ""
		err := d.db.read(ctx, "checking for a restore", func(t *tx) error {
			_, why = d.suspicion(t, began)
			return nil
		})
		if err != nil || why == "" || time.Now().After(end) {
			return err
		}
		wait.Sleep(ctx, pollInterval)
	}
}

// acceptStorage stores the storage's present identity, so that a change of it, as by a rewrite of the tables, is not
// taken for a restore at the next start. A running server may do that, because it would have noticed any lost commit.
func (d *restoreDetector) acceptStorage(ctx context.Context) error {
	return d.compareStorage(ctx, func(*tx) {})
}

// compareStorage stores the storage's present identity, and calls onCopy if the store had another.
func (d *restoreDetector) compareStorage(ctx context.Context, onCopy func(*tx)) error {
	return d.db.write(ctx, "checking for a restore", func(t *tx) error {
		if copied := saveIdentity(t, d.db); copied {
			onCopy(t)
		}
		return nil
	})
}

// recordLoss records a restore after a running server has found that commits have vanished.
func recordLoss(t *tx, loss failuredb.Loss) {
	if timeOf(t.Counters[counterRestoredAt]).After(loss.Until) && !restoreSuspected(t) {
		// It is recorded already, as by another server.
		return
	}
	from := t.Counters[counterServedAt]
	if since := microsOf(loss.Since); since != 0 {
		from = min(from, since)
	}
	recordRestore(t, from, systemActf("commits that a serve had seen have vanished"))
}
