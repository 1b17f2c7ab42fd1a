// Holdfast as a library. libraries.go explains the settings.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/bench/scorecard/consumers/work"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	rmq, err := rabbitmq.Open(ctx, rabbitmq.Config{URL: os.Getenv("AMQP_URL")})
	if err != nil {
		log.Fatal(err)
	}
	c, err := holdfast.NewConsumer(rmq, holdfast.ConsumerConfig{
		Queue:       "orders",
		Handler:     func(_ context.Context, m *holdfast.Message) error { return work.Do(m.Body, m.Redelivered) },
		Policy:      holdfast.Policy{Ladder: slices.Repeat([]time.Duration{time.Second}, 5), Hold: 30 * time.Second},
		Concurrency: 10,
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := c.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
