package rabbitmq_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
)

// Consume an existing queue until Ctrl-C. The consumer declares its delay, hold and parked queues.
func Example() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	b, err := rabbitmq.Open(ctx, rabbitmq.Config{URL: "amqp://guest:guest@localhost:5672/"})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	type order struct{ ID int }
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue: "orders",
		Handler: holdfast.JSON(func(_ context.Context, o order, _ *holdfast.Message) error {
			fmt.Println("billing order", o.ID)
			return nil
		}),
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := c.Run(ctx); err != nil {
		log.Print(err)
	}
}

// Open checks the configuration, but does not connect.
func ExampleOpen() {
	_, err := rabbitmq.Open(context.Background(), rabbitmq.Config{
		URL:       "amqp://guest:guest@localhost:5672/",
		Heartbeat: time.Hour, // the limit is 5 minutes
	})
	fmt.Println(errors.Is(err, broker.ErrConfig))
	// Output: true
}

// The names of the parked and hold queues follow from the source's name.
func ExampleBroker_ParkedPlace() {
	b, err := rabbitmq.Open(context.Background(), rabbitmq.Config{URL: "amqp://guest:guest@localhost:5672/"})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	parked, _ := b.ParkedPlace("orders")
	fmt.Println(parked, b.HoldPlace("orders"))
	// Output: orders.parked orders.hold
}

// Browse the first ten parked messages, and leave them in their queue.
func ExampleBroker_Sift() {
	ctx := context.Background()
	b, err := rabbitmq.Open(ctx, rabbitmq.Config{URL: "amqp://guest:guest@localhost:5672/"})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	show := func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		if m.Capture != nil {
			fmt.Println(m.Message.ID, m.Capture.Error)
		}
		return broker.Action{Verb: broker.VerbKeep}, nil
	}
	if _, err := b.Sift(ctx, "orders.parked", broker.SiftOptions{Limit: 10}, show); err != nil {
		log.Print(err)
	}
}
