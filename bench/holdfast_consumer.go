package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
)

const settledPoll = 100 * time.Microsecond

var errFailed = errors.New("the handler failed")

func succeed() error { return nil }
func park() error    { return holdfast.Park(errFailed) }
func fail() error    { return errFailed }

func openRabbitMQ(ctx context.Context, c runEnv) (broker.Broker, error) {
	return rabbitmq.Open(ctx, rabbitmq.Config{URL: c.url})
}

// runHoldfast consumes queue with a handler that returns the result of end.
func runHoldfast(open func(context.Context, runEnv) (broker.Broker, error), queue string, prefetch int, end func() error) func(context.Context, runEnv) error {
	return runInstrumented(open, queue, prefetch, end, nil)
}

// runInstrumented is runHoldfast with telemetry, which may be nil.
func runInstrumented(open func(context.Context, runEnv) (broker.Broker, error), queue string, prefetch int, end func() error, instr *instrumentation) func(context.Context, runEnv) error {
	return func(ctx context.Context, c runEnv) error {
		b, err := open(ctx, c)
		if err != nil {
			return err
		}
		defer b.Close()
		cfg := holdfast.ConsumerConfig{
			Queue:    queue,
			Prefetch: prefetch,
			Policy:   holdfast.Policy{Ladder: []time.Duration{longDelay}},
			Handler: func(context.Context, *holdfast.Message) error {
				c.clock.countMessage()
				return end()
			},
		}
		consumer, err := holdfast.NewConsumer(b, instr.apply(cfg))
		if err != nil {
			return err
		}
		defer instr.watch(ctx, consumer)()
		run, stop := context.WithCancel(ctx)
		defer stop()
		go func() {
			defer stop()
			awaitSettled(run, consumer, c.clock)
		}()
		err = consumer.Run(run)
		return errors.Join(err, checkCounters(consumer.Books(), c.clock.total))
	}
}

// awaitSettled stops the stopwatch when the consumer has told the broker of every
// message. It polls only after the last one, so that no observer slows the
// others down.
func awaitSettled(ctx context.Context, consumer *holdfast.Consumer, c *stopwatch) {
	select {
	case <-c.last:
	case <-ctx.Done():
		return
	}
	for ctx.Err() == nil {
		if consumer.Books().InFlight == 0 {
			c.stop()
			return
		}
		time.Sleep(settledPoll)
	}
}

// checkCounters refuses a run with redeliveries: it did other work than its
// peers.
func checkCounters(b holdfast.Books, total int) error {
	if n := b.Done + b.Delayed + b.Parked; n != int64(total) || b.Received != n {
		return fmt.Errorf("the consumer's counters are not those of %d messages: %+v", total, b)
	}
	return nil
}
