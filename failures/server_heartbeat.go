package failures

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// A server sends a heartbeat every heartbeatInterval, and counts as gone after heartbeatTimeout.
const (
	heartbeatInterval = 2 * time.Second
	heartbeatTimeout  = 15 * time.Second
)

// heartbeat records that this server is running, and for each queue that it empties, the error of that task. If staying
// is false, it records a clean stop instead: see [serverHistory.report].
func (s *Server) heartbeat(ctx context.Context, staying bool) error {
	if err := s.store.db.Standbys.Refresh(ctx); err != nil {
		return err
	}
	var arrivalsSeen failuredb.Progress
	var history serverHistory
	err := s.store.db.write(ctx, "reporting", func(t *tx) error {
		arrivalsSeen = t.Progress(counterArrived)
		t.RecordWrite()
		history = s.history.report(t, s.store.db.Standbys, staying)
		s.scheduler.offerHoldReads(t, staying) // says whether this server can read held messages for a plan
		queuesByError := map[string][]int64{}
		for _, d := range s.drains.current() {
			errorText := storedTrouble(s.tasks.ErrorOf(d.task()))
			queuesByError[errorText] = append(queuesByError[errorText], d.queueID)
		}
		for errorText, ids := range queuesByError {
			// An error does not overwrite another server's recent success with the same queue.
			t.Exec(`UPDATE {places} SET seen_at = $1, trouble = $2, seen_by = $4 WHERE id = ANY($3) AND ($2 = '' OR trouble <> '' OR seen_by = $4 OR seen_at < $5)`,
				microsOf(history.own.At), sanitize(errorText, maxNote), ids, s.Name(), microsOf(t.Now.Add(-3*heartbeatInterval)))
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.history = history
	// Another server may die together with the primary database, so this one also watches for the loss of messages that
	// others have stored. That is needless if servers wait for the standbys before they acknowledge a message, because
	// the broker then still has what the standbys lack.
	if !s.store.db.Standbys.Covered() {
		s.store.db.ExpectProgress(arrivalsSeen) // a later write that finds fewer arrivals reports a loss
	}
	return nil
}

// recordStop records a clean stop. Without that record, the stop counts as a kill, and the next start may suspect a
// restore from a backup. It tries several times, because the pool has dead connections after a switchover of the
// database.
func (s *Server) recordStop(ctx context.Context) {
	const tries = 5
	s.history.awaitPredecessors(context.WithoutCancel(ctx), s.store.db)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer cancel()
	for range tries {
		const staying = false
		err := s.heartbeat(ctx, staying)
		if err == nil {
			return
		}
	}
}

// standbyLogger returns a task that logs each change in what a failover would lose.
func (s *Server) standbyLogger() func(context.Context) error {
	var logged string
	return func(ctx context.Context) error {
		if err := s.store.db.Standbys.Refresh(ctx); err != nil {
			return err
		}
		text, warn := s.store.db.Standbys.Describe()
		switch {
		case text == logged: // no change
		case warn:
			s.tasks.Logger.Warn("holdfast: " + text)
		default:
			s.tasks.Logger.Info("holdfast: " + text)
		}
		logged = text
		return nil
	}
}
