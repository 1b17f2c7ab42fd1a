package holdfast_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/classify/sqlstate"
)

var errBillingDown = errors.New("billing is down")

// order is the body of the examples' messages.
type order struct {
	ID     int
	Amount float64
}

// brokerWith starts a broker in memory with messages in one queue, as a stand-in for
// rabbitmq.Open.
func brokerWith(queue string, bodies ...string) *membroker.Broker {
	b := membroker.New()
	b.DeclareQueue(queue)
	for _, body := range bodies {
		if err := b.Publish(context.Background(), broker.Target{Queue: queue}, &broker.Message{Body: []byte(body)}); err != nil {
			log.Fatal(err)
		}
	}
	return b
}

// stopAfter ends a consumer when n messages have met their fate.
func stopAfter(n int64, stop func()) holdfast.Observer {
	var settled atomic.Int64 // an observer is called from many goroutines
	return holdfast.ObserverFunc(func(e holdfast.Event) {
		switch e.Kind {
		case holdfast.EventDone, holdfast.EventParked, holdfast.EventHeld, holdfast.EventDiscarded:
			if settled.Add(1) == n {
				stop()
			}
		}
	})
}

// Consume is all that most services need. It runs until its context ends, which in a
// service comes from signal.NotifyContext.
func ExampleConsume() {
	b := brokerWith("orders", `{"ID":1,"Amount":9.5}`, `{"ID":2,"Amount":-1}`) // or rabbitmq.Open, kafka.Open, …
	defer b.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	bill := func(_ context.Context, o order, _ *holdfast.Message) error {
		if o.Amount < 0 {
			return holdfast.Park(errors.New("negative amount")) // any other error is retried
		}
		fmt.Println("billed order", o.ID)
		return nil
	}
	err := holdfast.Consume(ctx, b, holdfast.ConsumerConfig{
		Queue:       "orders",
		Handler:     holdfast.JSON(bill),
		HealthCheck: func(context.Context) error { return nil }, // such as db.PingContext
		Observer:    stopAfter(2, stop),                         // only to end this example
	})
	if err != nil {
		log.Fatal(err)
	}
	for _, m := range b.Messages("orders.parked") {
		fmt.Println("parked:", m.Capture.Error)
	}
	// Output:
	// billed order 1
	// parked: negative amount
}

// A consumer with a typed handler: a body that is no order is parked by
// itself, and the handler says by the error it returns what becomes of the
// rest.
func ExampleNewConsumer() {
	b := brokerWith("orders", `{"ID":1,"Amount":9.5}`, `{"ID":2,"Amount":-1}`, `{"ID":`)
	defer b.Close()
	ctx, stop := context.WithCancel(context.Background())
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue: "orders",
		Handler: holdfast.JSON(func(_ context.Context, o order, _ *holdfast.Message) error {
			if o.Amount < 0 {
				return holdfast.Park(fmt.Errorf("order %d has a negative amount", o.ID))
			}
			return nil
		}),
		HealthCheck: func(context.Context) error { return nil }, // such as db.PingContext
		Policy:      holdfast.Policy{Timeout: 30 * time.Second},
		Observer:    stopAfter(3, stop),
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := c.Run(ctx); err != nil {
		log.Fatal(err)
	}
	for _, m := range b.Messages("orders.parked") {
		fmt.Printf("%s: %s\n", m.Capture.Reason, m.Capture.Error)
	}
	books := c.Books()
	fmt.Println("done", books.Done, "parked", books.Parked, "balanced", books.Balanced())
	// Output:
	// verdict: order 2 has a negative amount
	// malformed: malformed body: unexpected end of JSON input
	// done 1 parked 2 balanced true
}

// Busy means later. The message comes back, and has spent no attempt.
func ExampleBusy() {
	b := brokerWith("orders", `{"ID":1}`)
	defer b.Close()
	ctx, stop := context.WithCancel(context.Background())
	err := holdfast.Consume(ctx, b, holdfast.ConsumerConfig{
		Queue: "orders",
		Handler: func(_ context.Context, m *holdfast.Message) error {
			fmt.Println("attempt", m.Attempt)
			if !m.Redelivered {
				return holdfast.Busy(errors.New("too many requests"), time.Second)
			}
			return nil
		},
		Observer: stopAfter(1, stop),
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// attempt 1
	// attempt 1
}

// A batch handler marks the messages that have failed, and returns nil. The others are then done.
func ExampleBatchHandler() {
	b := brokerWith("orders", `{"ID":1}`, `{"ID":`, `{"ID":3}`)
	defer b.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	index := func(ctx context.Context, batch []*holdfast.Message) error {
		for _, m := range batch {
			var o order
			if err := json.Unmarshal(m.Body, &o); err != nil {
				holdfast.Fail(ctx, m, holdfast.Malformed(err))
				continue
			}
			fmt.Println("indexed order", o.ID) // a service collects them for one bulk request
		}
		return nil
	}
	err := holdfast.Consume(ctx, b, holdfast.ConsumerConfig{
		Queue:    "orders",
		Batch:    holdfast.BatchConfig{Handler: index, Size: 50},
		Observer: stopAfter(3, stop),
	})
	if err != nil {
		log.Fatal(err)
	}
	for _, m := range b.Messages("orders.parked") {
		fmt.Printf("parked as %s: %s\n", m.Capture.Reason, m.Message.Body)
	}
	// Unordered output:
	// indexed order 1
	// indexed order 3
	// parked as malformed: {"ID":
}

// Publish returns nil once the broker has stored the message. A message that no queue takes is an error.
func ExampleProducer() {
	b := membroker.New()
	defer b.Close()
	b.DeclareQueue("billing")
	b.Bind("shop", "order.placed", "billing")

	p, err := holdfast.NewProducer(b, holdfast.ProducerConfig{Exchange: "shop"})
	if err != nil {
		log.Fatal(err)
	}
	defer p.Close()
	ctx := context.Background()
	m := &holdfast.Message{OrderingKey: "customer-7", Body: []byte(`{"ID":1}`)}
	if err := p.Publish(ctx, "order.placed", m); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("billing has %s\n", b.Messages("billing")[0].Message.Body)

	err = p.Publish(ctx, "order.viewed", m)
	fmt.Println("no subscriber:", errors.Is(err, broker.ErrUnrouted))
	// Output:
	// billing has {"ID":1}
	// no subscriber: true
}

// Hold waits for a fixed time, and spends no attempt. Busy or a health check recovers sooner.
func ExampleHold() {
	b := brokerWith("orders", `{"ID":1}`)
	defer b.Close()
	ctx, stop := context.WithCancel(context.Background())
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue:    "orders",
		Handler:  func(context.Context, *holdfast.Message) error { return holdfast.Hold(errBillingDown) },
		Observer: stopAfter(1, stop),
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := c.Run(ctx); err != nil {
		log.Fatal(err)
	}
	held := b.Messages("orders.hold")[0]
	fmt.Println("attempt", held.Capture.Attempt, "lap", held.Capture.Lap, held.Capture.Error)
	// Output:
	// attempt 1 lap 1 billing is down
}

// A policy may classify the errors of a library, so that handlers need not.
func ExamplePolicy_classify() {
	p := holdfast.Policy{Classify: sqlstate.Classify}
	fmt.Println(p.Attempts(), "attempts")
	// Output:
	// 5 attempts
}

// What the errors of a handler lead to can be tested without a broker.
func ExamplePolicy_Outcome() {
	var policy holdfast.Policy
	for _, err := range []error{errors.New("connection refused"), holdfast.Park(errors.New("no such customer"))} {
		got := policy.Outcome(err, 1)
		fmt.Printf("%s: %q after %v\n", got.Kind, got.Reason, got.Wait)
	}
	// Output:
	// delayed: "" after 1s
	// parked: "verdict" after 0s
}

// A consumer with an Answer processes requests; its reply is confirmed before the request
// is done.
func ExampleConsumerConfig_answer() {
	b := membroker.New()
	defer b.Close()
	b.DeclareQueue("prices")
	b.DeclareQueue("caller")
	ask := &broker.Message{Body: []byte("apples"), ReplyTo: "caller", CorrelationID: "42"}
	if err := b.Publish(context.Background(), broker.Target{Queue: "prices"}, ask); err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue:   "prices",
		ReplyTo: []string{"caller"},
		Answer: func(_ context.Context, m *holdfast.Message) (*holdfast.Reply, error) {
			return &holdfast.Reply{Body: append([]byte("2 for "), m.Body...)}, nil
		},
		Observer: stopAfter(1, stop),
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := c.Run(ctx); err != nil {
		log.Fatal(err)
	}
	reply := b.Messages("caller")[0].Message
	fmt.Println(reply.CorrelationID, string(reply.Body))
	// Output:
	// 42 2 for apples
}
