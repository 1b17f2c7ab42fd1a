package failures

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
	"github.com/holdfast-mq/holdfast/internal/sqldb"
)

const (
	counterRestoredAt   = "restored_at"   // when a server noticed the latest restore
	counterRestoredFrom = "restored_from" // the last heartbeat that the backup had

	// restoreWarningPeriod is how long lists warn of a restore. The audit log keeps it for good.
	restoreWarningPeriod = 7 * day
)

// restoreDetector notices that the store has gone back in time. Its counters still add up then.
type restoreDetector struct {
	db   database
	seen int64 // messages and events at the last heartbeat
}

// atStart takes other storage than last time for a restore.
func (d *restoreDetector) atStart(ctx context.Context) error {
	return d.saveIdentity(ctx, recordRestore)
}

// stopRestoredPlans stops the plans that would send without a person, because the backup does not know what they have sent since.
func stopRestoredPlans(t *tx) {
	why := systemActf("the store was restored or moved, so this plan may have sent its messages already: check that before you start it again")
	for _, p := range openPlans(t) {
		if oneOf(p.Kind, Replay, Answer) && (p.Stage.Active() || p.Waits()) {
			p.AwaitsRelease = false
			p.enterStage(t, Stopped, why, "stopped")
			p.save(t)
		}
	}
}

// followFailover keeps the next start from taking a failover for a restore. If it lost anything, atHeartbeat has seen that.
func (d *restoreDetector) followFailover(ctx context.Context) error {
	return d.saveIdentity(ctx, func(*tx) {})
}

func (d *restoreDetector) saveIdentity(ctx context.Context, onChange func(*tx)) error {
	db, can := d.db.Tables.(sqldb.Identifier)
	if !can {
		return nil
	}
	identity, err := db.Identity(ctx)
	if err != nil || identity == "" {
		return err
	}
	return d.db.write(ctx, "checking for a restore", func(t *tx) error {
		stored := loadSettings[string](t, failuredb.SettingIdentity)[failuredb.SettingIdentity]
		if stored == identity {
			return nil
		}
		if stored != "" {
			onChange(t)
		}
		t.SaveSetting(failuredb.SettingIdentity, identity)
		return nil
	})
}

// atHeartbeat looks for counters that have gone down. Call committed once t is.
func (d *restoreDetector) atHeartbeat(t *tx) (committed func()) {
	progress := t.Counters[counterArrived] + t.Counters["audit"]
	if progress < d.seen && t.Now.Sub(timeOf(t.Counters[counterRestoredAt])) > heartbeatTimeout { // each replica sees it
		recordRestore(t)
	}
	return func() { d.seen = progress }
}

// recordRestore signs everybody out, because the backup does not know which tokens were revoked since.
func recordRestore(t *tx) {
	t.SetCounter(counterRestoredFrom, t.Counters[counterServedAt])
	t.SetCounter(counterRestoredAt, microsOf(t.Now))
	t.Exec(`DELETE FROM {memos} WHERE kind = ANY($1)`, []string{storememo.Session, storememo.PersonalToken})
	systemAct.audit(t, Event{Action: "store restored", Detail: describeRestore(t) + ". All sessions and personal tokens have ended"})
	stopRestoredPlans(t)
}

func describeRestore(t *tx) string {
	const layout = "2006-01-02 15:04:05"
	return fmt.Sprintf("the store was restored or moved: it lacks any failure that serve took between %s and %s UTC",
		timeOf(t.Counters[counterRestoredFrom]).Format(layout), timeOf(t.Counters[counterRestoredAt]).Format(layout))
}

func restoreWarnings(t *tx) []string {
	if t.Now.Sub(timeOf(t.Counters[counterRestoredAt])) > restoreWarningPeriod {
		return nil
	}
	return []string{describeRestore(t)}
}
