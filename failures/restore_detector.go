package failures

import (
	"cmp"
	"context"
	"hash/crc32"
	"strings"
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
	db database

	// promptRestart is the longest silence after a kill that raises no suspicion.
	promptRestart time.Duration
}

// atStart takes the time at which the server began to wait for its database, which is not part of the silence.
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
		if d.endsAbruptly(t, began) {
			suspectRestore(t)
		}
		t.ForgetOldServers()
		return nil
	})
}

func (d *restoreDetector) endsAbruptly(t *tx, began time.Time) bool {
	last := t.Counters[counterServedAt]
	silence := t.Now.Sub(timeOf(last)) - time.Since(began)
	return last != 0 && last == t.Counters[counterRunningAt] && silence > d.promptRestart
}

// awaitSurvivor lets a server that has outlived a slow switchover report first. That one knows whether anything is lost.
func (d *restoreDetector) awaitSurvivor(ctx context.Context, began time.Time) error {
	for end := time.Now().Add(survivorWait); ; {
		abrupt := false
		err := d.db.read(ctx, "checking for a restore", func(t *tx) error {
			abrupt = d.endsAbruptly(t, began)
			return nil
		})
		if err != nil || !abrupt || time.Now().After(end) {
			return err
		}
		wait.Sleep(ctx, pollInterval)
	}
}

// acceptStorage is for a running server, which would have noticed if a rewrite of the tables had lost anything.
func (d *restoreDetector) acceptStorage(ctx context.Context) error {
	return d.compareStorage(ctx, func(*tx) {})
}

// compareStorage finds a restored dump or file. If it was made after a clean stop, its history shows nothing.
func (d *restoreDetector) compareStorage(ctx context.Context, onCopy func(*tx)) error {
	identity, err := d.db.Identity(ctx)
	if err != nil || identity == "" {
		return err
	}
	sum := int64(crc32.ChecksumIEEE([]byte(identity))) + 1
	return d.db.write(ctx, "checking for a restore", func(t *tx) error {
		same := oneOf(t.Counters[counterStorage], 0, sum)
		// An older release appends PostgreSQL's timeline, and would take an outdated value for a restore.
		if older, there := loadSettings[string](t, failuredb.SettingIdentity)[failuredb.SettingIdentity]; there {
			same = strings.HasPrefix(older+"/", identity+"/")
			t.DeleteSettings(failuredb.SettingIdentity)
		}
		if !same {
			onCopy(t)
		}
		t.SetCounter(counterStorage, sum)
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
