package failures_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// startReplay runs another mirror of the same server, with a replay that waits in its trial, because nobody consumes.
func (w *watchedMirror) startReplay(t *testing.T) (stop func()) {
	w.deadLetter(30, "no rate", nil)
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "copy.db")})
	check(err)
	t.Cleanup(db.Close)
	find := func(context.Context) ([]failures.MirrorSource, error) {
		return []failures.MirrorSource{{Queue: "dead", Messages: 30}}, nil
	}
	config := failures.MirrorConfig{Folder: t.TempDir(), Broker: "main", Driver: w.broker, Find: find, Logger: slog.New(slog.DiscardHandler)}
	mirror, copies, err := w.incidentSite.server().NewMirror(t.Context(), db, config)
	check(err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- mirror.Run(ctx) }()
	check(mirror.Refresh())
	testenv.Eventually(t, time.Minute, "they are read", func() bool { return !mirror.Status().Reading })
	plan, err := copies.Plans.New(t.Context(), failures.Request{Kind: failures.Replay, Filter: "state:waiting", AcceptOrigin: true}, onCall)
	check(err)
	check(copies.Plans.Start(t.Context(), plan.ID, onCall))
	testenv.Eventually(t, time.Minute, "the trial has sent one", func() bool {
		p, err := copies.Plans.Get(t.Context(), plan.ID)
		return err == nil && p.ToGo() == 29
	})
	return func() {
		cancel()
		check(<-ended)
	}
}

func (w *watchedMirror) wantInterruption(t *testing.T, says string) {
	t.Helper()
	var interrupted []failures.InterruptedPlan
	testenv.Eventually(t, time.Minute, "the plan is known to be interrupted", func() bool {
		interrupted, _ = w.copies.Plans.Interrupted(t.Context())
		return len(interrupted) > 0
	})
	if len(interrupted) != 1 || !strings.Contains(interrupted[0].String(), says) {
		t.Errorf("the next copy has %v", interrupted)
	}
	if others, err := w.copies.Within("payroll").Plans.Interrupted(t.Context()); err != nil || len(others) > 0 {
		t.Errorf("another team sees %v, %v", others, err)
	}
	events, err := w.store.Audit(t.Context(), failures.AuditFilter{}, failures.Paging{})
	if err != nil || strings.Count(fmt.Sprint(events.Items), "replay interrupted") != 1 {
		t.Errorf("the audit log has %+v, %v", events.Items, err)
	}
	for range 3 {
		check(w.server.NotifyAt(t.Context(), w.ahead))
		w.ahead += 61 * time.Second
	}
	if text := w.heard(&w.hook, "plan_interrupted")[0].Text; !strings.Contains(text, says) {
		t.Error(text)
	}
}

func TestAReplayThatAStopHasEndedSaysSo(t *testing.T) {
	w := newWatchedMirror(t, "")
	stop := w.startReplay(t)
	if running, err := w.copies.Plans.Interrupted(t.Context()); err != nil || len(running) > 0 {
		t.Errorf("while it runs: %v, %v", running, err)
	}
	stop()
	w.wantInterruption(t, "replay for orders after 1 of 30 messages")
}

func TestAReplayThatAKillHasEndedSaysSo(t *testing.T) {
	w := newWatchedMirror(t, "")
	left := failures.InterruptedPlan{
		ID: 7, Kind: failures.Replay, Author: "anna", Sources: []failures.Source{{Broker: "main", Queue: "orders"}},
		Total: 30, ToGo: 26, At: time.Now().Add(-time.Hour),
	}
	check(w.store.LeaveMemoOf(t.Context(), left))
	w.wantInterruption(t, "anna's replay for orders after 4 of 30 messages")
}
