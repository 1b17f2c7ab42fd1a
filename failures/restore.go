package failures

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/periodic"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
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

// saveIdentity stores the identity of the store's tables or file, and reports whether the store had another one. The
// identity differs in a restored dump or a copied file. So it reveals a backup that was made after a clean stop, in which
// the servers' heartbeats show nothing suspicious.
func saveIdentity(t *tx, db database) (copied bool) {
	identity := db.Identity(t.Tx)
	if identity == "" { // the database has none
		return false
	}
	copied = !oneOf(t.Counters[counterStorage], 0, identityChecksum(identity))
	t.SetCounter(counterStorage, identityChecksum(identity))
	return copied
}

// identityChecksum is never 0, which means that no identity is stored.
func identityChecksum(identity string) int64 { return int64(crc32.ChecksumIEEE([]byte(identity))) + 1 }

// Each running server keeps a record with its last heartbeat in the store, and removes it at a clean stop. A record
// that stays behind means a crash, a failover or a restored backup, and may make the next server suspect a restore (see
// [restoreDetector]). This section maintains these records. PostgreSQL's "timeline" is a number that rises when a
// standby is promoted, so a new one shows a failover. A server's "coverage" says which of its commits wait for the
// standbys.

// outlivedAfter is how long one server must run after the last heartbeat of another, to show that the other has ended,
// and that the store was not restored meanwhile.
const outlivedAfter = 2*heartbeatInterval + time.Second

// The reasons for a suspicion, as the audit log has them.
const (
	whySilence  = "a serve recorded no stop, and none followed soon: it was killed, it ended while the database was down, its stop did not reach the standby, or this is a backup"
	whyFailover = "a serve ended during a failover, and the standby may have lacked its last commits"
)

// serverHistory is what a server remembers of its heartbeats. With it, the server keeps its own record in the store,
// and removes those of the servers that it has outlived.
type serverHistory struct {
	own failuredb.Server // this server's last heartbeat

	firstAt           time.Time // this server's first heartbeat
	timelineSince     time.Time // when it first saw the present timeline
	silentPredecessor bool      // see [serverHistory.hasSilentPredecessor]
}

// report records a heartbeat, or a clean stop if the server is not staying. It returns the new history, which the
// caller keeps once t has committed.
func (h serverHistory) report(t *tx, standbys *failuredb.Standbys, staying bool) serverHistory {
	previous := h.own
	h.own = failuredb.Server{ID: previous.ID, At: t.Now, Timeline: standbys.Timeline(), Coverage: standbys.Coverage()}
	if h.firstAt.IsZero() {
		h.firstAt = t.Now
	}
	if h.own.Timeline != previous.Timeline {
		h.timelineSince = t.Now
	}
	h.checkFailover(t)
	// Judge the others by the previous heartbeat. After an outage of the database all records are old, and their
	// servers need time to renew them.
	ranUntil := previous.At
	if !staying { // a stop is recorded as a heartbeat that is too old for the server to count as running
		ranUntil = t.Now
		h.own.At = t.Now.Add(-failuredb.StopBackdating)
	}
	t.SetCounter(counterServedAt, microsOf(h.own.At))
	t.SaveServer(h.own)
	for id, s := range t.Servers() { // a stop is backdated, so it removes this server's own record too
		if ranUntil.Sub(s.At) > outlivedAfter && !mayHaveLostCommits(t, s, h.own.Timeline) {
			t.RemoveServer(id)
		}
	}
	h.silentPredecessor = h.hasSilentPredecessor(t)
	return h
}

// checkFailover suspects a restore if another server may have lost commits in a failover, and cannot notice that itself
// because it has ended. It counts as ended if it has sent no heartbeat for heartbeatTimeout after the failover.
func (h serverHistory) checkFailover(t *tx) {
	if t.Now.Sub(h.timelineSince) <= heartbeatTimeout {
		return
	}
	for id, s := range t.Servers() {
		if id != h.own.ID && mayHaveLostCommits(t, s, h.own.Timeline) {
			suspectRestore(t, s.At, whyFailover)
			return
		}
	}
}

// hasSilentPredecessor reports whether a server has sent no heartbeat since this one started, but too recently before
// that to count as ended.
func (h serverHistory) hasSilentPredecessor(t *tx) bool {
	for _, s := range t.Servers() {
		if s.At.Before(h.firstAt) && t.Now.Sub(s.At) <= outlivedAfter {
			return true
		}
	}
	return false
}

// awaitPredecessors delays a stop right after the start, until each earlier server has either sent a heartbeat or was
// outlived. Otherwise the record of a killed server would stay, and the next start would suspect a restore.
func (h serverHistory) awaitPredecessors(ctx context.Context, db database) {
	ctx, cancel := context.WithTimeout(ctx, outlivedAfter)
	defer cancel()
	for silent := h.silentPredecessor; silent && wait.Sleep(ctx, pollInterval); {
		err := db.read(ctx, "looking for other servers", func(t *tx) error {
			silent = h.hasSilentPredecessor(t)
			return nil
		})
		if err != nil {
			return
		}
	}
}

// mayHaveLostCommits reports whether s has sent no heartbeat since a failover, and may have had commits that the
// promoted standby lacks. With CoversFailures, a server waits for the standbys when it stores failures, but not when it
// records the progress of a plan. So it is then only at risk while a plan sends.
func mayHaveLostCommits(t *tx, s failuredb.Server, timeline int64) bool {
	if !s.Precedes(timeline) || s.Coverage == failuredb.CoversAll {
		return false
	}
	sends := func(p *planRecord) bool { return oneOf(p.Kind, Replay, Answer) && p.Stage.Active() }
	return s.Coverage == failuredb.CoversNothing || slices.ContainsFunc(openPlans(t), sends)
}
