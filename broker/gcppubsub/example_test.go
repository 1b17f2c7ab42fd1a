package gcppubsub_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/gcppubsub"
)

// Consume a queue until Ctrl-C.
// A queue is an existing pull subscription. The driver uses application default credentials.
// For an emulator, set Config.Emulator.
func Example() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	b, err := gcppubsub.Open(ctx, gcppubsub.Config{Project: "shop"})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	type order struct{ ID int }
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue: "orders-billing",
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
	b, err := gcppubsub.Open(context.Background(), gcppubsub.Config{Project: "shop", Emulator: "127.0.0.1:8085"})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	parked, _ := b.ParkedPlace("orders-billing")
	fmt.Println(parked)
	// Output: orders-billing-parked
}
