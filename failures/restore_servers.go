package failures

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// outlivedAfter is how long one server must run after the last heartbeat of another to show that the other has ended.
const outlivedAfter = 2*heartbeatInterval + time.Second

// The reasons for a suspicion, as the audit log has them.
const (
	whySilence  = "a serve recorded no stop, and none followed soon: it was killed, it ended while the database was down, its stop did not reach the standby, or this is a backup"
	whyFailover = "a serve ended during a failover, and the standby may have lacked its last commits"
	whyOlder    = "the database failed over beside a serve of an older release, which does not wait for standbys"
)

// serverHistory is what a server remembers of its heartbeats. With it, the server keeps its own record in the store,
// and removes those of the servers that it has outlived.
type serverHistory struct {
	own, older        failuredb.Server
	firstAt           time.Time
	timelineSince     time.Time
	silentPredecessor bool
}

// report records a heartbeat or a stop, and returns the history that holds once t has committed.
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
	h.followOlder(t, previous.At)
	ranUntil := previous.At // after an outage, the others need time to report
	if !staying {
		ranUntil = t.Now
		h.own.At = t.Now.Add(-failuredb.StopBackdating)
	}
	t.SetCounter(counterServedAt, microsOf(h.own.At))
	t.SaveServer(h.own)
	for id, s := range t.Servers() { // after a stop, that includes its own record
		if ranUntil.Sub(s.At) > outlivedAfter && !mayHaveLostCommits(t, s, h.own.Timeline) {
			t.RemoveServer(id)
		}
	}
	h.older = t.Servers()[failuredb.OlderServer]
	h.silentPredecessor = h.hasSilentPredecessor(t)
	return h
}

// checkFailover suspects a loss for the servers that cannot tell it themselves.
func (h serverHistory) checkFailover(t *tx) {
	others := t.Servers()
	delete(others, h.own.ID)
	if _, stored := others[failuredb.OlderServer]; !stored && h.older.At.After(timeOf(t.Counters[counterRestoredAt])) {
		others[failuredb.OlderServer] = h.older // the failover may have lost the record too
	}
	for id, s := range others {
		overdue := id == failuredb.OlderServer || t.Now.Sub(h.timelineSince) > heartbeatTimeout
		if overdue && mayHaveLostCommits(t, s, h.own.Timeline) {
			suspectRestore(t, s.At, failoverReason(s))
			return
		}
	}
}

// followOlder keeps the record for the servers of an older release.
func (h serverHistory) followOlder(t *tx, previous time.Time) {
	if !t.OlderServerWroteLast() {
		return
	}
	older := failuredb.Server{ID: failuredb.OlderServer, At: timeOf(t.Counters[counterServedAt]), Timeline: h.own.Timeline}
	if h.own.Coverage == failuredb.CoversAll {
		older.Coverage = failuredb.CoversAll
	}
	if t.OlderServerRuns() || !previous.IsZero() && older.At.After(previous) {
		t.SaveServer(older)
	} else {
		t.RemoveServer(older.ID)
	}
}

func (h serverHistory) hasSilentPredecessor(t *tx) bool {
	for _, s := range t.Servers() {
		if s.At.Before(h.firstAt) && t.Now.Sub(s.At) <= outlivedAfter {
			return true
		}
	}
	return false
}

// awaitPredecessors delays a stop right after the start, until it is known whether the earlier servers still run.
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

// mayHaveLostCommits is true if s has not reported since a failover, and had commits that did not wait for standbys.
func mayHaveLostCommits(t *tx, s failuredb.Server, timeline int64) bool {
	if !s.Precedes(timeline) || s.Coverage == failuredb.CoversAll {
		return false
	}
	sends := func(p *planRecord) bool { return oneOf(p.Kind, Replay, Answer) && p.Stage.Active() }
	return s.Coverage == failuredb.CoversNothing || slices.ContainsFunc(openPlans(t), sends)
}

func failoverReason(s failuredb.Server) string {
	if s.ID == failuredb.OlderServer {
		return whyOlder
	}
	return whyFailover
}
