// Holdfast as a library. libraries.go explains the settings.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/bench/scorecard/consumers/work"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/kafka"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
)

func handle(_ context.Context, m *holdfast.Message) error {
	err := work.Do(m.Body, m.Redelivered)
	switch {
	case errors.Is(err, work.ErrDown):
		return holdfast.Await(err, work.Ping)
	case errors.Is(err, work.ErrBusy):
		return holdfast.Busy(err, work.RetryAfter)
	}
	return err
}

func open(ctx context.Context) (broker.Broker, error) {
	if url := os.Getenv("HOLDFAST_BROKER"); strings.HasPrefix(url, "kafka:") {
		return kafka.Open(ctx, kafka.Config{URL: url})
	}
	return rabbitmq.Open(ctx, rabbitmq.Config{URL: os.Getenv("AMQP_URL")})
}

func main() {
	shortDelays := flag.Bool("short-delays", false, "retry as soon as the other libraries do")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	b, err := open(ctx)
	if err != nil {
		log.Fatal(err)
	}
	config := holdfast.ConsumerConfig{Queue: cmp.Or(os.Getenv("QUEUE"), "orders"), Handler: handle, Concurrency: 10}
	if *shortDelays {
		config.Policy = holdfast.Policy{Ladder: slices.Repeat([]time.Duration{time.Second}, 5), Hold: 30 * time.Second}
	}
	c, err := holdfast.NewConsumer(b, config)
	if err != nil {
		log.Fatal(err)
	}
	if err := c.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
