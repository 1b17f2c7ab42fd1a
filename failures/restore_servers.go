package failures

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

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
