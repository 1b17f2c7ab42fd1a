package jetstream_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
)

// Consume a queue until Ctrl-C.
// A queue is STREAM/CONSUMER: a durable pull consumer with explicit acks, which must exist already.
func Example() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	b, err := jetstream.Open(ctx, jetstream.Config{URL: "nats://127.0.0.1:4222"})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	type order struct{ ID int }
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue: "ORDERS/billing",
		Handler: holdfast.JSON(func(_ context.Context, o order, _ *holdfast.Message) error {
			fmt.Println("billing order", o.ID)
			return nil
		}),
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := c.Run(ctx); err != nil {
		log.Fatal(err)
	}
}

// Find the name of the queue that holds parked messages. Neither call connects to the broker.
func ExampleBroker_ParkedPlace() {
	b, err := jetstream.Open(context.Background(), jetstream.Config{URL: "nats://127.0.0.1:4222"})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	parked, _ := b.ParkedPlace("ORDERS/billing")
	fmt.Println(parked)
	// Output: ORDERS/billing.parked
}
