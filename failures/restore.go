package failures

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
)

// After a restore from a backup, or a failover that loses commits, the store has gone back in time. Nothing in it looks
// wrong, but it lacks the latest failures, and its plans may send messages again. What then follows is a warning,
// stopped plans and ended sessions. A restore is either certain, or only suspected because a crash looks the same.
// [restoreDetector] notices both.

// The counters about restores. Times are in microseconds.
const (
	counterRestoredAt   = "restored_at"   // when the latest restore was noticed; 0 once a person has dismissed it
	counterRestoredFrom = "restored_from" // the last heartbeat that the backup had; 0 if it is not known
	counterSuspectedAt  = "suspected_at"  // equals restored_at if the restore is only suspected
	counterStorage      = "storage"       // a checksum of the storage's identity: see [saveIdentity]
	counterOnlyWatches  = "only_watches"  // 1 if the last server to start leaves messages on the broker: see [Server.NewMirror]
)

// restoreWarningPeriod is how long lists warn of a restore. The audit log keeps it for good.
const restoreWarningPeriod = 7 * day

// DeclareRestore records that the store was restored from a backup, or confirms a suspected restore. It ends all
// sessions and personal tokens, and stops the plans that would send without a person. Call it before a server starts.
func (s *Store) DeclareRestore(ctx context.Context, by Act) error {
	if !s.Whole() {
		return errorf(ErrOutside, "to declare a restore, you need all queues")
	}
	return by.transact(ctx, s.db, "declaring a restore", func(t *tx) error {
		saveIdentity(t, s.db)                           // or the next server would record this restore again
		from := t.Counters[counterServedAt]             // the last heartbeat of any server, which dates the backup
		if t.Now.Sub(timeOf(from)) < heartbeatTimeout { // a server is running, so that heartbeat is not the backup's
			from = 0
		}
		recordRestore(t, from, by)
		return nil
	})
}

// DismissRestore ends the warning of a restore, or returns [ErrConflict] if there is none. It starts no plan.
func (s *Store) DismissRestore(ctx context.Context, by Act) error {
	if !s.Whole() {
		return errorf(ErrOutside, "to dismiss the warning of a restore, you need all queues")
	}
	return by.transact(ctx, s.db, "dismissing a restore", func(t *tx) error {
		if t.Counters[counterRestoredAt] == 0 {
			return errorf(ErrConflict, "there is no warning of a restore to dismiss")
		}
		by.audit(t, Event{Action: "restore dismissed", Detail: describeRestore(t)})
		t.SetCounter(counterRestoredAt, 0)
		return nil
	})
}

// recordRestore records a restore that is certain. It signs everybody out, because the backup does not know which
// tokens were revoked since. from is the time of the backup in microseconds, or 0 if that is not known.
func recordRestore(t *tx, from int64, by Act) {
	beginRestoreWarning(t, from)
	t.SetCounter(counterSuspectedAt, 0)
	t.Exec(`DELETE FROM {memos} WHERE kind = ANY($1)`, []string{storememo.Session, storememo.PersonalToken})
	by.audit(t, Event{Action: "store restored", Detail: describeRestore(t) + ". All sessions and personal tokens have ended"})
	stopRestoredPlans(t, "was restored or moved, or a failover lost commits")
}

// suspectRestore records that commits since from may be missing. It ends no token, because that cannot be undone if it
// was only a crash.
func suspectRestore(t *tx, from time.Time, why string) {
	warnsOfCertainRestore := warnsOfRestore(t) && !restoreSuspected(t)
	beginRestoreWarning(t, min(microsOf(from), t.Counters[counterServedAt]))
	if !warnsOfCertainRestore { // a suspicion must not weaken that warning
		t.SetCounter(counterSuspectedAt, t.Counters[counterRestoredAt])
	}
	systemActf("%s", why).audit(t, Event{Action: "restore suspected", Detail: describeRestore(t)})
	stopRestoredPlans(t, "may have been restored, or have lost commits in a failover")
}

// beginRestoreWarning starts the warning that failures between from and now may be missing. from is in microseconds,
// and 0 if it is not known. If an earlier warning is still shown, the new one covers its period too.
func beginRestoreWarning(t *tx, from int64) {
	if warnsOfRestore(t) {
		earlier := t.Counters[counterRestoredFrom]
		if from == 0 || earlier < from {
			from = earlier
		}
	}
	t.SetCounter(counterRestoredFrom, from)
	t.SetCounter(counterRestoredAt, microsOf(t.Now))
	for id := range t.Servers() { // their old heartbeats would raise the same suspicion again
		t.RemoveServer(id)
	}
}

// stopRestoredPlans stops the plans that would send without a person, because the backup does not know what they have
// sent since.
func stopRestoredPlans(t *tx, whatHappened string) {
	why := systemActf("the store %s, so this plan may have sent its messages already: check that before you start it again", whatHappened)
	for _, p := range openPlans(t) {
		goesOnByItself := p.Stage.Active() || p.Waits()
		if oneOf(p.Kind, Replay, Answer) && goesOnByItself {
			p.AwaitsRelease = false
			p.enterStage(t, Stopped, why, "stopped")
			p.save(t)
		}
	}
}

// restoredAt returns when the latest restore was noticed, or the zero time. It ignores a restore that cannot have lost
// a message, because the server only watches queues, and the store has never taken any. An empty store alone does not
// show that: it may be an early backup.
func restoredAt(t *tx) time.Time {
	if t.Counters[counterOnlyWatches] != 0 && !t.takesMessages() {
		return time.Time{}
	}
	return timeOf(t.Counters[counterRestoredAt])
}

func warnsOfRestore(t *tx) bool { return t.Now.Sub(restoredAt(t)) <= restoreWarningPeriod }

func restoreSuspected(t *tx) bool {
	// suspectRestore gives both counters the same time, and recordRestore clears counterSuspectedAt.
	return t.Counters[counterRestoredAt] != 0 && t.Counters[counterRestoredAt] == t.Counters[counterSuspectedAt]
}

func describeRestore(t *tx) string {
	from := "the backup"
	if at := t.Counters[counterRestoredFrom]; at != 0 {
		from = timeOf(at).Format(time.DateTime)
	}
	period := fmt.Sprintf("between %s and %s UTC", from, timeOf(t.Counters[counterRestoredAt]).Format(time.DateTime))
	if restoreSuspected(t) {
		return "serve cannot rule out a restore, or a loss in a failover: failures that arrived " + period + " may be missing"
	}
	return "the store was restored or moved, or a failover lost commits: failures that arrived " + period + " may be missing"
}

func restoreWarnings(t *tx) []string {
	switch {
	case !warnsOfRestore(t):
		return nil
	case restoreSuspected(t):
		return []string{describeRestore(t) + ". After a restore, run holdfast store declare-restore. Otherwise read the reason in the audit log, and run holdfast store dismiss-restore"}
	}
	return []string{describeRestore(t)}
}

func restoreNotifications(t *tx) (all []Notification) {
	for _, text := range restoreWarnings(t) {
		id := fmt.Sprint(incident.Restored, "/", t.Counters[counterRestoredAt])
		all = append(all, Notification{ID: id, Kind: incident.Restored, Text: strings.ToUpper(text[:1]) + text[1:], Link: "#books"})
	}
	return all
}
