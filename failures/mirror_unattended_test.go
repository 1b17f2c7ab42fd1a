package failures_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// countedReads is a broker on which a read may count as a delivery.
type countedReads struct {
	*membroker.Broker
	charge string
	reads  atomic.Int64

	// lastCount stands in for the server's count, and makes the broker's own approximate. It may be nil.
	lastCount atomic.Pointer[failures.MirrorSource]
}

func (b *countedReads) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, err := b.Broker.Depth(ctx, queue)
	if depth.Charge = b.charge; b.charge != "" {
		depth.ReadCost = nil
	}
	depth.Approximate = b.lastCount.Load() != nil
	return depth, err
}

func (b *countedReads) Sift(ctx context.Context, queue string, o broker.SiftOptions, each func(context.Context, *broker.Stored) (broker.Action, error)) (broker.Sifted, error) {
	b.reads.Add(1)
	return b.Broker.Sift(ctx, queue, o, each)
}

// watchedMirror is a serve that only watches, with the dead-letter queue "dead".
type watchedMirror struct {
	*incidentSite
	broker *countedReads
	server *failures.Server
	mirror *failures.Mirror
	copies *failures.Store
}

func newWatchedMirror(t *testing.T, charge string) *watchedMirror {
	w := &watchedMirror{incidentSite: newIncidentSite(t), broker: &countedReads{Broker: membroker.New(), charge: charge}}
	t.Cleanup(func() { _ = w.broker.Close() })
	w.broker.DeclareQueue("dead")
	w.broker.DeclareQueue("orders")
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "copy.db")})
	check(err)
	t.Cleanup(db.Close)
	w.server = w.incidentSite.server()
	find := func(context.Context) ([]failures.MirrorSource, error) {
		if counted := w.broker.lastCount.Load(); counted != nil {
			return []failures.MirrorSource{*counted}, nil
		}
		return []failures.MirrorSource{{Queue: "dead", Messages: len(w.broker.Messages("dead"))}}, nil
	}
	w.mirror, w.copies, err = w.server.NewMirror(t.Context(), db, failures.MirrorConfig{Folder: t.TempDir(), Broker: "main", Driver: w.broker, Find: find, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { check(w.mirror.Run(t.Context())) })
	return w
}

func (w *watchedMirror) deadLetter(n int, text string, body []byte) {
	for i := range n {
		headers := map[string]any{"x-exception-message": text, "x-original-queue": "orders"}
		check(w.broker.Publish(w.Context(), broker.Target{Queue: "dead"}, &broker.Message{ID: fmt.Sprint(text, i), Body: body, Headers: headers}))
	}
}

// pass lets three minutes pass.
func (w *watchedMirror) pass() {
	w.see(0, 1, 0)
	w.seeDeadLetters("orders", int64(len(w.broker.Messages("dead"))))
	for range 3 {
		check(w.server.NotifyAt(w.Context(), w.ahead))
		w.ahead += 61 * time.Second
	}
}

func TestAnAlarmNamesTheNewErrorOnlyWhereAReadIsHarmless(t *testing.T) {
	for name, c := range map[string]struct {
		charge string
		old    int
		named  bool
	}{
		"a harmless read":     {"", 30, true},
		"a read that counts":  {"it counts as a delivery", 30, false},
		"a queue that's long": {"", 10_000, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWatchedMirror(t, c.charge)
			w.deadLetter(c.old, "the bank is down", nil)
			w.pass()
			w.deadLetter(3, "no rate for the order", nil)
			w.pass()
			text := w.heard(&w.hook, "found", "untaken")[1].Text
			if strings.Contains(text, "no rate for the order") != c.named || strings.Contains(text, "bank") || !strings.Contains(text, "3 new") {
				t.Error(text)
			}
			if reads := w.broker.reads.Load(); (reads == 1) != c.named || reads > 1 {
				t.Errorf("it was read %d times", reads)
			}
			if status := w.mirror.Status(); !c.named && status.Newer != c.old+3 {
				t.Errorf("the copy does not say what it lacks: %+v", status)
			}
		})
	}
}

func TestAVisitCountsNewerLettersAndOnlyAPersonAcceptsACostlyRead(t *testing.T) {
	w := newWatchedMirror(t, "it counts as a delivery")
	w.deadLetter(5, "no rate", nil)
	w.mirror.Visit()
	testenv.Eventually(t, time.Minute, "they are counted", func() bool {
		status := w.mirror.Status()
		return status.Newer == 5 && status.Queues[0].NeedsConsent
	})
	for i, accept := range []bool{false, true} {
		check(w.mirror.RefreshQueues("main", []string{"dead"}, accept))
		testenv.Eventually(t, time.Minute, "the refresh ends", func() bool { return !w.mirror.Status().Reading })
		if status := w.mirror.Status(); status.Read != 5*i || w.broker.reads.Load() != int64(i) {
			t.Errorf("with accept %v: %+v", accept, status)
		}
	}
}

func TestAnOldCountBringsNoRemovedLetterBack(t *testing.T) {
	w := newWatchedMirror(t, "")
	w.deadLetter(2, "no rate", nil)
	count := func() {
		w.broker.lastCount.Store(&failures.MirrorSource{Queue: "dead", Messages: len(w.broker.Messages("dead")), CountedAt: time.Now()})
	}
	count()
	check(w.mirror.Refresh())
	testenv.Eventually(t, time.Minute, "they are read", func() bool { return !w.mirror.Status().Reading })
	count() // after the read, so that only the plan outdates it
	plan, err := w.copies.Plans.New(t.Context(), failures.Request{Kind: failures.Discard, Filter: "state:waiting"}, onCall)
	check(err)
	check(w.copies.Plans.Start(t.Context(), plan.ID, onCall))
	testenv.Eventually(t, time.Minute, "they are discarded", func() bool { return w.mirror.Status().Messages == 0 })

	w.deadLetter(1, "another bug", nil)
	w.mirror.Visit()
	testenv.Eventually(t, time.Minute, "the queue is counted", func() bool { return w.mirror.Status().Newer > 0 })
	if status := w.mirror.Status(); status.Newer != 1 {
		t.Errorf("one letter is new: %+v", status)
	}
}

func TestTheAuditLogOfAServerKeepsWhatPeopleDoWithItsCopy(t *testing.T) {
	w := newWatchedMirror(t, "")
	w.deadLetter(2, "no rate", nil)
	check(w.mirror.Refresh())
	testenv.Eventually(t, time.Minute, "they are read", func() bool { return !w.mirror.Status().Reading })
	plan, err := w.copies.Plans.New(t.Context(), failures.Request{Kind: failures.Discard, Filter: "state:waiting"}, onCall)
	check(err)
	check(w.copies.Plans.Start(t.Context(), plan.ID, onCall))
	testenv.Eventually(t, time.Minute, "they are discarded, and that is logged", func() bool {
		events, err := w.store.Audit(t.Context(), failures.AuditFilter{Actor: onCall.By}, failures.Paging{})
		return err == nil && len(w.broker.Messages("dead")) == 0 && strings.Contains(fmt.Sprint(events.Items), "started")
	})
	events, err := w.copies.Within("payroll").Audit(t.Context(), failures.AuditFilter{}, failures.Paging{})
	if err != nil || len(events.Items) > 0 {
		t.Errorf("another team sees %+v, %v", events.Items, err)
	}
}

func TestAnActionOutsideACopyIsInItsServersAuditLogBeforeItBegins(t *testing.T) {
	w := newWatchedMirror(t, "")

	check(w.copies.Record(t.Context(), failures.Event{Action: "park started", Broker: "main", Queue: "orders"}, onCall))

	events, err := w.store.Audit(t.Context(), failures.AuditFilter{Actor: onCall.By}, failures.Paging{})
	check(err)
	if newest := events.Items[0]; newest.Action != "park started" || newest.Broker != "main" {
		t.Errorf("the server's log has %+v", events.Items)
	}
}

func TestAMirrorWithoutAPolicyHidesWhatItsServerHides(t *testing.T) {
	open := func(name string) *sqlite.Store {
		db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), name)})
		check(err)
		t.Cleanup(db.Close)
		return db
	}
	policy := failures.Policy{Hide: failures.Hiding{Fields: []string{"iban"}}, Approval: true, KeepWaiting: 30 * 24 * time.Hour}
	server, err := failures.NewServer(failures.New(open("store.db")), failures.ServerConfig{Policy: &policy})
	check(err)
	driver := membroker.New()
	t.Cleanup(func() { _ = driver.Close() })
	_, copies, err := server.NewMirror(t.Context(), open("copy.db"), failures.MirrorConfig{Folder: t.TempDir(), Broker: "main", Driver: driver})
	check(err)

	status, err := copies.Status(t.Context())
	check(err)
	if got := status.Policy; !slices.Equal(got.Hide.Fields, policy.Hide.Fields) || !got.Approval {
		t.Errorf("the copy lacks the server's rules: %+v", got)
	}
	if status.Policy.KeepWaiting != 0 {
		t.Error("the copy would forget messages that the broker still has")
	}
}

// neverEmptied fails its test if anybody drains a queue or collects receipts.
type neverEmptied struct {
	*membroker.Broker
	t *testing.T
}

func (b neverEmptied) Drain(_ context.Context, queue string, _ broker.Batch, _ func(context.Context, []*broker.Stored) error) error {
	b.t.Errorf("%s is drained", queue)
	return broker.ErrUnsupported
}

func (b neverEmptied) Collect(_ context.Context, box string, _ broker.Batch, _ func(context.Context, []broker.News) error) error {
	b.t.Errorf("the receipt queue %s is created", box)
	return broker.ErrUnsupported
}

// A temporary copy is deleted at the end, so the messages that it took from their queue would be lost.
func TestNoLoss_a_temporary_copy_neither_drains_nor_collects_receipts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := neverEmptied{membroker.New(), t}
		defer b.Close()
		b.DeclareQueue("dead")
		headers := map[string]any{"x-exception-message": "no stock", "x-original-queue": "orders"}
		check(b.Publish(t.Context(), broker.Target{Queue: "dead"}, &broker.Message{Body: []byte("{}"), Headers: headers}))
		db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "copy.db")})
		check(err)
		defer db.Close()
		copies := failures.New(db)
		find := func(context.Context) ([]failures.MirrorSource, error) {
			return []failures.MirrorSource{{Queue: "dead", Messages: 1}}, nil
		}
		config := failures.MirrorConfig{Folder: t.TempDir(), Broker: "main", Driver: b, Find: find, Logger: slog.New(slog.DiscardHandler)}
		mirror, err := failures.NewMirror(t.Context(), copies, config)
		check(err)

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // of fake time
		defer cancel()
		check(mirror.Run(ctx))

		copied, err := copies.Messages.Numbers(t.Context(), "", 0)
		if left := len(b.Messages("dead")); err != nil || len(copied) != 1 || left != 1 {
			t.Errorf("%d messages were copied, and %d are left in their queue: %v", len(copied), left, err)
		}
	})
}
