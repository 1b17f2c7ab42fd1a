package outbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

type OrderPlaced struct {
	ID string `json:"id"`
}

// A service adds an event in its own transaction, and a relay publishes it after the commit.
func Example() {
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	placed := outbox.MustDefine[OrderPlaced]("orders.placed", 1)

	db, err := sql.Open("sqlite", "file::memory:?_pragma=busy_timeout(5000)")
	check(err)
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would get its own in-memory database
	tables, err := sqlite.Open(ctx, sqlite.Config{DB: db})
	check(err)
	defer tables.Close()
	check(tables.Migrate(ctx))

	b := membroker.New()
	defer func() { _ = b.Close() }()
	billing := placed.Binding("billing")
	b.DeclareQueue(billing.Queue)
	b.Bind(billing.Exchange, billing.Key, billing.Queue)

	// Write the order itself in the same transaction.
	tx, err := db.BeginTx(ctx, nil)
	check(err)
	check(placed.Add(ctx, tables.Tx(tx), OrderPlaced{ID: "A-1"}, outbox.InOrderOf("A-1")))
	check(tx.Commit())

	relay, err := outbox.NewRelay(outbox.RelayConfig{Outbox: tables, Broker: b, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { check(relay.Run(ctx)) })

	consumer, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue: billing.Queue,
		Handler: func(_ context.Context, m *holdfast.Message) error {
			fmt.Println(m.Type, string(m.Body))
			stop() // a real service goes on
			return nil
		},
	})
	check(err)
	check(consumer.Run(ctx))
	// Output: orders.placed.v1 {"id":"A-1"}
}

// One definition gives producer and consumer the same exchange, key and queue.
func ExampleDefine() {
	placed, err := outbox.Define[OrderPlaced]("orders.placed", 2)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%+v\n", placed.Binding("billing"))
	// Output: {Exchange:orders Key:orders.placed.v2 Queue:billing.orders.placed.v2}
}

// The handler decodes the payload. Pass it to a consumer of the event's queue.
func ExampleEvent_Handler() {
	placed := outbox.MustDefine[OrderPlaced]("orders.placed", 1)
	handle := placed.Handler(func(_ context.Context, order OrderPlaced, _ *holdfast.Message) error {
		fmt.Println("billing order", order.ID)
		return nil
	})

	m := &holdfast.Message{Type: placed.Name(), Body: []byte(`{"id":"A-1"}`)}
	if err := handle(context.Background(), m); err != nil {
		log.Fatal(err)
	}
	// Output: billing order A-1
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
