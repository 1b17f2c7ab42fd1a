package failures_test

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/topology"
)

func TestAStoppedPlanContinuesDespiteFailures(t *testing.T) {
	ctx, stop := context.WithTimeout(t.Context(), 30*time.Second)
	store, cleanup := exampleStore(ctx)
	defer cleanup()
	b := membroker.New()
	defer func() { _ = b.Close() }()
	b.DeclareQueue("orders")
	server, err := failures.NewServer(store, failures.ServerConfig{
		Brokers: []failures.Broker{{Name: "main", Driver: b, Queues: []string{topology.Namespace("holdfast").Parked("orders", false)}}},
		Logger:  slog.New(slog.DiscardHandler),
	})
	check(err)
	consumer, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue:   "orders",
		Handler: func(context.Context, *holdfast.Message) error { return holdfast.Park(errors.New("still broken")) },
	})
	check(err)
	var running sync.WaitGroup
	running.Go(func() { check(server.Run(ctx)) })
	running.Go(func() { check(consumer.Run(ctx)) })
	defer running.Wait()
	defer stop()

	by := failures.Act{By: "oncall", Why: "test"}
	plan, err := store.Plans.New(ctx, failures.Request{Kind: failures.Replay, Filter: "queue:orders"}, by)
	check(err)
	await := func(stage failures.Stage, copies int64) {
		for range time.Tick(20 * time.Millisecond) {
			n, err := store.Messages.Count(ctx, "broken")
			check(err)
			plan, err = store.Plans.Get(ctx, plan.ID)
			if check(err); plan.Stage == stage && n.N == copies {
				return
			}
		}
	}
	check(store.Plans.StartAfterRelease(ctx, plan.ID, by))
	await(failures.Paused, 0)
	for queue, want := range map[string]int64{"other": 0, "orders": 1} {
		if n, err := store.Plans.AnnounceRelease(ctx, failures.Source{Queue: queue}, "next", by); n != want || err != nil {
			t.Fatalf("a release of %s reached %d plans: %v", queue, n, err)
		}
	}
	if await(failures.Stopped, 1); plan.Newer.N != 0 {
		t.Errorf("%d of its own copies count as newer", plan.Newer.N)
	}
	check(store.Plans.ContinueDespiteFailures(ctx, plan.ID, by))
	await(failures.Finished, 3)
}
