// Everybroker shows that the same handler and the same retry policy run on different brokers. The flag -broker picks
// one, and only the function open depends on it. The program charges orders until you press ctrl-C.
//
// Create the queue first, and publish some orders to it, such as {"ID":1,"Amount":9.99}. If the broker's URL has a
// password, put it into HOLDFAST_BROKER, because other users of the machine can see flags.
//
//	go run ./examples/everybroker -broker amqp://127.0.0.1/ -queue orders
//	go run ./examples/everybroker -broker nats://127.0.0.1:4222 -queue ORDERS/billing
//	go run ./examples/everybroker -broker sqs:eu-west-1 -queue orders.fifo
//	go run ./examples/everybroker -broker gcppubsub:my-project -queue orders
//	go run ./examples/everybroker -broker rocketmq://127.0.0.1:9876 -queue ORDERS/billing
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/awssqs"
	"github.com/holdfast-mq/holdfast/broker/gcppubsub"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/broker/rocketmq"
)

// Order is the message payload.
type Order struct {
	ID     int
	Amount float64
}

var errDeclined = errors.New("the card was declined")

// charge is the handler. A nil result acknowledges the message, and a plain error retries it after a delay.
// [holdfast.Park] moves it to a separate queue, where it waits for a person.
func charge(_ context.Context, o Order, m *holdfast.Message) error {
	if o.Amount < 0 {
		return holdfast.Park(fmt.Errorf("order %d: %w", o.ID, errDeclined)) // no retry will help
	}
	fmt.Printf("order %d charged on attempt %d\n", o.ID, m.Attempt)
	return nil
}

func main() {
	address := flag.String("broker", "", "the broker's `URL`; default $HOLDFAST_BROKER")
	queue := flag.String("queue", "orders", "the queue, as this broker names it")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, cmp.Or(*address, os.Getenv("HOLDFAST_BROKER")), *queue); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, address, queue string) error {
	b, err := open(ctx, address)
	if err != nil {
		return err
	}
	defer b.Close()
	// A service would call holdfast.Consume. This program needs the consumer itself, to print its counters.
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue:    queue,
		Handler:  holdfast.JSON(charge),
		Policy:   holdfast.Policy{Timeout: 30 * time.Second},
		Observer: holdfast.LogObserver(slog.Default()),
	})
	if err != nil {
		return err
	}
	err = c.Run(ctx)                      // until ctrl-C
	fmt.Printf("books: %+v\n", c.Books()) // how many deliveries had each outcome
	return err
}

// open connects to the broker that the scheme of address names.
func open(ctx context.Context, address string) (broker.Broker, error) {
	scheme, rest, _ := strings.Cut(address, ":")
	switch scheme {
	case "amqp", "amqps":
		return rabbitmq.Open(ctx, rabbitmq.Config{URL: address})
	case "nats", "tls":
		return jetstream.Open(ctx, jetstream.Config{URL: address})
	case "sqs":
		return awssqs.Open(ctx, awssqs.Config{Region: rest})
	case "gcppubsub":
		return gcppubsub.Open(ctx, gcppubsub.Config{Project: rest})
	case "rocketmq":
		return rocketmq.Open(ctx, rocketmq.Config{URL: address})
	default:
		return nil, errors.New("-broker is an address of RabbitMQ, NATS, SQS, Pub/Sub or RocketMQ: see the head of main.go")
	}
}
