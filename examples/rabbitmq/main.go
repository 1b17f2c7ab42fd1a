// Rabbitmq shows a whole Holdfast consumer on RabbitMQ. Run it in the root of the repository:
//
//	AMQP_URL=amqp://guest:guest@127.0.0.1:5672/ go run ./examples/rabbitmq
//
// It declares the queue orders.billing, publishes five orders, and exits once each has an outcome:
//
//   - one is charged at once;
//   - one meets an error, and is charged on its retry;
//   - one finds the bank busy, and is charged later, which does not count as a failed attempt;
//   - one is declined, so it is parked: moved to a separate queue, where it waits for a person;
//   - one cannot be decoded, so it is parked too.
//
// The handler is in charge.go. The log goes to stderr, and the results to stdout. Afterwards, `holdfast parked
// orders.billing` shows the parked orders, and why they failed.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
)

const queue = "orders.billing"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Getenv("AMQP_URL")); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, url string) error {
	if url == "" {
		return errors.New("set AMQP_URL, as in amqp://guest:guest@127.0.0.1:5672/")
	}
	rmq, err := rabbitmq.Open(ctx, rabbitmq.Config{URL: url})
	if err != nil {
		return err
	}
	defer rmq.Close()
	ids, err := publishOrders(url)
	if err != nil {
		return err
	}

	ctx, done := context.WithCancel(ctx)
	defer done()
	// A service would call holdfast.Consume. This program needs the consumer itself, to print its counters.
	c, err := holdfast.NewConsumer(rmq, holdfast.ConsumerConfig{
		Queue:       queue,
		Handler:     holdfast.JSON(charge), // decodes the order, and parks a body that is not valid
		HealthCheck: pingBank,
		Concurrency: 8,
		Policy:      holdfast.Policy{Timeout: 30 * time.Second},
		Observer:    holdfast.Observers(holdfast.LogObserver(slog.Default()), whenSettled(ids, done)),
	})
	if err != nil {
		return err
	}
	if err := c.Run(ctx); err != nil { // when ctx ends, it lets running handlers finish, and returns nil
		return err
	}
	fmt.Printf("books: %+v\n", c.Books()) // how many deliveries had each outcome
	fmt.Printf("what is parked, and why: holdfast parked %s\n", queue)
	return nil
}

// whenSettled returns an observer that calls done as soon as each message has been handled, parked or discarded. That
// lets this example exit. A real service would keep running. A message can be delivered twice, so the observer tracks
// ids instead of counting.
func whenSettled(ids []string, done func()) holdfast.Observer {
	var mu sync.Mutex
	unsettled := map[string]bool{}
	for _, id := range ids {
		unsettled[id] = true
	}
	return holdfast.ObserverFunc(func(e holdfast.Event) {
		switch e.Kind {
		case holdfast.EventDone, holdfast.EventParked, holdfast.EventDiscarded:
			mu.Lock()
			defer mu.Unlock()
			delete(unsettled, e.MessageID)
			if len(unsettled) == 0 {
				done()
			}
		}
	})
}
