// Embedded shows a Holdfast consumer that needs no broker installed: it starts a NATS server with JetStream inside its
// own process. Run it in the root of the repository:
//
//	go run ./examples/embedded
//
// It publishes five orders, and consumes them. Two are charged at once, and one after a retry. One is declined and one
// cannot be decoded, so Holdfast parks both: it moves them to a separate queue, with their error, where they wait for a
// person. Then the program lists those two, and exits. The handler is in charge.go.
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/triage"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	dir, err := os.MkdirTemp("", "orders") // a real service would give the server a permanent folder
	if err != nil {
		log.Fatal(err)
	}
	err = run(ctx, dir)
	_ = os.RemoveAll(dir)
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, dir string) error {
	server, err := startServer(dir)
	if err != nil {
		return err
	}
	defer server.stop()
	if err := server.publishOrders(ctx); err != nil {
		return err
	}
	b, err := jetstream.Open(ctx, jetstream.Config{InProcess: server})
	if err != nil {
		return err
	}
	defer b.Close()

	ctx, done := context.WithCancel(ctx)
	defer done()
	// A service would call holdfast.Consume. This program needs the consumer itself, to print its counters.
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue:    queue,
		Handler:  holdfast.JSON(charge), // decodes the order, and parks a body that is not valid
		Policy:   holdfast.Policy{Timeout: 30 * time.Second},
		Observer: holdfast.Observers(holdfast.LogObserver(slog.Default()), whenSettled(orders, done)),
	})
	if err != nil {
		return err
	}
	if err := c.Run(ctx); err != nil { // when ctx ends, it lets running handlers finish, and returns nil
		return err
	}
	fmt.Printf("books: %+v\n", c.Books())             // how many deliveries had each outcome
	return printParked(context.WithoutCancel(ctx), b) // ctx has ended, since that is what stops the consumer
}

// printParked browses the parked queue, as the person on call would, and changes nothing.
func printParked(ctx context.Context, b *jetstream.Broker) error {
	parkedQueue, _ := b.ParkedPlace(queue) // the second result says whether other queues share it
	_, err := triage.List(ctx, b, triage.Place{Queue: parkedQueue}, triage.ListOptions{}, func(m *broker.Stored) error {
		// Capture has what Holdfast recorded about the failure.
		fmt.Printf("parked: %s: %s: %s\n", m.Message.ID, m.Capture.Reason, m.Capture.Error)
		return nil
	})
	return err
}
