package failures

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// survivorWait is how long a running server may need to report after an outage of the database.
const survivorWait = periodic.MaxRetryDelay + heartbeatInterval

// restoreDetector reads the store's history when a server starts. A backup of a store in use ends without a clean
// stop, long ago. While the server runs, it remembers its commits instead: see [failuredb.DB.WatchCommits].
type restoreDetector struct {
	db          database
	onlyWatches bool // its server shows a temporary copy
}

// atStart takes the time at which the server began to wait for its database.
func (d *restoreDetector) atStart(ctx context.Context, began time.Time) error {
	d.db.WatchCommits(func(t *failuredb.Tx, loss failuredb.Loss) { recordLoss(&tx{Tx: t}, loss) })
	if err := d.compareStorage(ctx, func(t *tx) {
		recordRestore(t, t.Counters[counterServedAt], systemActf("the tables or the file are a copy"))
	}); err != nil {
		return err
	}
	if d.db.Standbys.Possible() {
		if err := d.awaitSurvivor(ctx, began); err != nil {
			return err
		}
	}
	return d.db.write(ctx, "checking for a restore", func(t *tx) error {
		if from, why := d.suspicion(t, began); why != "" {
			suspectRestore(t, from, why)
		}
		t.ForgetOldServers()
		d.saveMode(t)
		return nil
	})
}

func (d *restoreDetector) saveMode(t *tx) {
	switch {
	case d.onlyWatches:
		t.SetCounter(counterOnlyWatches, 1)
	case t.Counters[counterOnlyWatches] != 0:
		t.SetCounter(counterOnlyWatches, 0)
	}
}

// suspicion says since when commits may be missing, and why. why is "" if the history shows nothing.
func (d *restoreDetector) suspicion(t *tx, began time.Time) (from time.Time, why string) {
	if d.onlyWatches && !t.takesMessages() {
		return time.Time{}, ""
	}
	timeline := d.db.Standbys.Timeline()
	var last failuredb.Server
	for id, s := range t.Servers() {
		if mayHaveLostCommits(t, s, timeline) {
			return s.At, failoverReason(s)
		}
		mayHaveStopped := id == failuredb.OlderServer && t.OlderServerWroteLast()
		if s.At.After(last.At) && !mayHaveStopped {
			last = s
		}
	}
	if last.At.IsZero() || timeOf(t.Counters[counterServedAt]).Sub(last.At) > outlivedAfter {
		return time.Time{}, ""
	}
	promptRestart := heartbeatTimeout
	if last.Precedes(timeline) && last.Coverage != failuredb.CoversAll { // after that, it may have gone on without this standby
		promptRestart = failuredb.MaxStandbyWait
	}
	silence := t.Now.Sub(last.At)
	if !d.db.Standbys.Possible() || last.Precedes(timeline) { // otherwise the database may have been down for a restore
		silence -= time.Since(began)
	}
	if silence > promptRestart {
		return last.At, whySilence
	}
	return time.Time{}, ""
}

// awaitSurvivor lets a server that has outlived a slow switchover report first. That one knows whether anything is lost.
func (d *restoreDetector) awaitSurvivor(ctx context.Context, began time.Time) error {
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

// acceptStorage is for a running server, which would have noticed if a rewrite of the tables had lost anything.
func (d *restoreDetector) acceptStorage(ctx context.Context) error {
	return d.compareStorage(ctx, func(*tx) {})
}

func (d *restoreDetector) compareStorage(ctx context.Context, onCopy func(*tx)) error {
	identity, err := identifyStorage(ctx, d.db)
	if err != nil {
		return err
	}
	return d.db.write(ctx, "checking for a restore", func(t *tx) error {
		if copied := identity.save(t); copied {
			onCopy(t)
		}
		return nil
	})
}

func recordLoss(t *tx, loss failuredb.Loss) {
	if timeOf(t.Counters[counterRestoredAt]).After(loss.Until) && !restoreSuspected(t) { // each server notices it
		return
	}
	servedAt := t.Counters[counterServedAt]
	from := min(servedAt, cmp.Or(microsOf(loss.Since), servedAt))
	recordRestore(t, from, systemActf("commits that a serve had seen have vanished"))
}
