package advice

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

func TestLookupNeedsOnlyTheStore(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	db, err := sqlite.Open(ctx, sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	must(err)
	t.Cleanup(db.Close)
	store := failures.New(db)
	must(store.Migrate(ctx))
	intake, err := store.Intake(ctx, "main", "orders.parked")
	must(err)
	c := &broker.Capture{ID: "A", Attempt: 1, Reason: broker.ReasonExhausted, Error: "no stock", Origin: broker.Origin{Queue: "orders"}, FailedAt: time.Now().Add(-3*time.Hour - time.Minute)}
	m := &broker.Message{Headers: map[string]any{}}
	c.Each(func(name string, v any) { m.Headers[name] = v })
	must(intake.Keep(ctx, []*broker.Stored{{Message: m, Queue: "orders.parked", Capture: c}}))
	must(store.CatchUp(ctx))
	stored, err := store.Messages.Get(ctx, 1)
	must(err)

	want := func(f failures.Filter, do string) {
		t.Helper()
		status, err := store.Status(ctx)
		must(err)
		if got, err := Lookup(ctx, store, &status, f, stored.Group); err != nil || got.Do != do {
			t.Errorf("filter %q: want %q, got %+v, %v", f, do, got, err)
		}
	}
	want("", "Try a replay: none for 3 h")
	want("queue:mail", "")

	by := failures.Act{By: "oncall", Why: "test order"}
	plan, err := store.Plans.New(ctx, failures.Request{Kind: failures.Discard}, by)
	must(err)
	want("", "Plan 1 is ready to start")

	must(store.Plans.Start(ctx, plan.ID, by))
	server, err := failures.NewServer(store, failures.ServerConfig{})
	must(err)
	must(server.RunPlan(ctx, plan.ID))
	want("state:all", "")
}
