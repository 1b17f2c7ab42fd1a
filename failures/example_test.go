package failures_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// Messages that failed for the same reason form a group. # stands for the parts that differ.
func ExampleGroups_List() {
	ctx := context.Background()
	store, cleanup := exampleStore(ctx)
	defer cleanup()

	list, err := store.Groups.List(ctx, "queue:orders", 10)
	check(err)
	for _, group := range list.Groups {
		fmt.Println(group.Count, group.Title)
	}
	// Output:
	// 2 order #: bank answered 503
	// 1 order #: unknown currency
}

// A filter finds words and ids in the error, the headers and the body.
func ExampleMessages_List() {
	ctx := context.Background()
	store, cleanup := exampleStore(ctx)
	defer cleanup()

	found, err := store.Messages.List(ctx, "since:2h ORD-1002", failures.Paging{})
	check(err)
	for _, m := range found.Items {
		fmt.Println(m.Number, m.State, m.Error)
	}
	// Output: 2 waiting order 1002: bank answered 503
}

// A plan selects its messages first, and sends nothing until it is started. A server executes it.
func ExamplePlans_New() {
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	store, cleanup := exampleStore(ctx)
	defer cleanup()

	// In production, holdfast serve runs the server, and your service runs the consumer.
	b := membroker.New()
	defer func() { _ = b.Close() }()
	b.DeclareQueue("orders")
	server, err := failures.NewServer(store, failures.ServerConfig{
		Brokers: []failures.Broker{{Name: "main", Driver: b}},
		Logger:  slog.New(slog.DiscardHandler),
	})
	check(err)
	consumer, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue:   "orders",
		Handler: func(context.Context, *holdfast.Message) error { return nil },
	})
	check(err)
	var running sync.WaitGroup
	running.Go(func() { check(server.Run(ctx)) })
	running.Go(func() { check(consumer.Run(ctx)) })
	defer running.Wait()
	defer stop()

	by := failures.Act{By: "oncall", Why: "the bank is back"}
	plan, err := store.Plans.New(ctx, failures.Request{Kind: failures.Replay, Filter: "bank"}, by)
	check(err)
	fmt.Printf("%s: %d to %s\n", plan.Stage, plan.Total, plan.Targets[0].Queue)

	check(store.Plans.Start(ctx, plan.ID, by))
	for plan.ToGo()+plan.Awaited() > 0 {
		<-time.After(50 * time.Millisecond)
		plan, err = store.Plans.Get(ctx, plan.ID)
		check(err)
	}
	fmt.Println(plan.Fates[failures.Done], "processed,", plan.Failed(), "failed again")
	// Output:
	// ready: 2 to orders
	// 2 processed, 0 failed again
}

// A discard can be undone until retention removes its messages.
func ExamplePlans_Undo() {
	ctx := context.Background()
	store, cleanup := exampleStore(ctx)
	defer cleanup()

	by := failures.Act{By: "oncall", Why: "test orders"}
	plan, err := store.Plans.New(ctx, failures.Request{Kind: failures.Discard, Filter: "currency"}, by)
	check(err)
	check(store.Plans.Start(ctx, plan.ID, by))
	server, err := failures.NewServer(store, failures.ServerConfig{}) // a discard needs no broker
	check(err)
	check(server.RunPlan(ctx, plan.ID))

	restored, err := store.Plans.Undo(ctx, plan.ID, by)
	check(err)
	fmt.Println(restored, "restored")
	// Output: 1 restored
}

// And quotes a value, so user input cannot add fields to a filter.
func ExampleFilter_And() {
	fmt.Println(failures.Filter("since:2h").And("queue", "orders.*").And("", "no funds"))
	// Output: since:2h queue:orders.* "no funds"
}

// exampleStore returns a temporary store with three parked orders. Normally a Server takes them from the broker.
func exampleStore(ctx context.Context) (store *failures.Store, cleanup func()) {
	dir, err := os.MkdirTemp("", "failures-example")
	check(err)
	db, err := sqlite.Open(ctx, sqlite.Config{Path: filepath.Join(dir, "store.db")})
	check(err)
	store = failures.New(db)
	check(store.Migrate(ctx))
	intake, err := store.Intake(ctx, "main", "orders.parked")
	check(err)
	for i, problem := range []string{"bank answered 503", "bank answered 503", "unknown currency"} {
		order, now := 1001+i, time.Now()
		text := fmt.Sprintf("order %d: %s", order, problem)
		failure := &broker.Capture{
			ID: rand.Text(), Origin: broker.Origin{Queue: "orders"}, Reason: broker.ReasonExhausted, Attempt: 1, Failures: 1,
			FirstError: text, Error: text, FirstFailedAt: now, FailedAt: now, Host: "worker-1", Release: "1.43",
		}
		m := &broker.Message{Body: fmt.Appendf(nil, `{"id":"ORD-%d"}`, order), Headers: map[string]any{}, Origin: failure.Origin}
		failure.Each(func(name string, value any) { m.Headers[name] = value })
		check(intake.Keep(ctx, []*broker.Stored{{Message: m, Queue: "orders.parked", Capture: failure}}))
	}
	check(store.CatchUp(ctx))
	return store, func() {
		db.Close()
		check(os.RemoveAll(dir))
	}
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
