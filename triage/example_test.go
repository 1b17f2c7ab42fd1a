package triage_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/triage"
)

// Browse a parked queue, and group its messages by why they failed.
func ExampleList() {
	b := brokerWithParkedOrders()

	groups := triage.Groups{}
	_, err := triage.List(context.Background(), b, triage.Place{Queue: "orders.parked"}, triage.ListOptions{}, func(m *broker.Stored) error {
		groups.Add(m)
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	for _, g := range groups.Sorted() {
		fmt.Println(g.Count, g.Title)
	}
	// Output:
	// 2 card # was declined
	// 1 unknown product
}

// Replay the messages with one error, after a dry run. The others stay parked.
func ExampleReplay() {
	ctx, b := context.Background(), brokerWithParkedOrders()
	from := triage.Place{Queue: "orders.parked"}
	options := triage.ReplayOptions{Queue: "orders", Bounds: triage.Bounds{Select: triage.Selection{Error: "declined"}}}

	dryRun, err := triage.Rehearse(ctx, b, from, options, nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("would replay %d of %d\n", dryRun.Moved, dryRun.Total)

	_, outcome, err := triage.Replay(ctx, b, from, options)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("replayed %d, still parked %d\n", outcome.Moved, outcome.Kept())
	// Output:
	// would replay 2 of 3
	// replayed 2, still parked 1
}

// brokerWithParkedOrders returns an in-memory broker with three messages, as a consumer of "orders" parks them.
func brokerWithParkedOrders() *membroker.Broker {
	b := membroker.New()
	b.DeclareQueue("orders")
	b.DeclareQueue("orders.parked")
	b.Bind(membroker.Exchange, "orders.parked", "orders.parked") // the origin is trusted only from this exchange
	for i, text := range []string{"card 4711 was declined", "unknown product", "card 9042 was declined"} {
		failure := broker.Capture{
			ID: fmt.Sprint("failure-", i), Attempt: 5, Reason: broker.ReasonExhausted, Error: text,
			Origin:        broker.Origin{Queue: "orders", Exchange: "shop", Key: "orders.placed"},
			FirstFailedAt: time.Now(), FailedAt: time.Now(),
		}
		m := &broker.Message{Body: fmt.Appendf(nil, `{"order":%d}`, i), Headers: map[string]any{}}
		failure.Each(func(name string, v any) { m.Headers[name] = v })
		if err := b.Publish(context.Background(), broker.Target{Exchange: membroker.Exchange, Key: "orders.parked"}, m); err != nil {
			log.Fatal(err)
		}
	}
	return b
}
