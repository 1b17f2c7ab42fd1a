package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// The handlers limit the rate here, not the broker. So the rate shows how many of them run.
	handlers    = 16
	handlerTime = 10 * time.Millisecond

	// A consumer has rampUp to reach its rate, which is then counted for one window.
	rampUp = 2 * time.Second
	window = time.Second

	// backlog outlasts the four consumers of a round. The last one has two ramp-ups.
	backlog = handlers * int((5*rampUp+5*window)/handlerTime)

	// ackPending is JetStream's default limit. If it were the prefetch, a crash would stop everybody until the ack wait ends.
	ackPending = 1000
)

// recoveryBenchmark compares consumers that take over a backlog with the first consumer of that backlog.
type recoveryBenchmark struct {
	testbed
	label, queue string
	open         func(context.Context, runEnv) (broker.Broker, error)
	crash        func(context.Context, runEnv) error
}

func (r recoveryBenchmark) measure(ctx context.Context, rounds int) ([]figure.Row, error) {
	logf("%s: recovery, %d rounds", r.label, rounds)
	stages := []recoveryStage{{"its start", r.rateAfterStart}, {"a deploy", r.rateAfterStart}, {"a crash", r.rateAfterCrash}, {"a lost connection", r.rateAfterCut}}
	rates := make([][]float64, len(stages))
	for range rounds {
		s, err := r.prepare(ctx, ackPending)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(recoveryRound(ctx, s, stages, rates), s.remove()); err != nil {
			return nil, fmt.Errorf("%s: recovery: %w", r.label, err)
		}
	}
	if slices.Contains(rates[0], 0) {
		return nil, fmt.Errorf("%s: recovery: the first consumer did no work", r.label)
	}
	var rows []figure.Row
	for i := 1; i < len(stages); i++ {
		name := fmt.Sprintf("%s: %v after %s / before", r.label, rampUp, stages[i].event)
		rows = append(rows, figure.Compare(name, "msg/s", rates[i], rates[0]).Least(0.9))
	}
	return rows, nil
}

// recoveryStage is one consumer, and the event that it has to recover from.
type recoveryStage struct {
	event string
	rate  func(context.Context, runEnv) (float64, error)
}

// recoveryRound adds one rate for each stage.
func recoveryRound(ctx context.Context, s fixture, stages []recoveryStage, rates [][]float64) error {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	if err := s.fill(ctx, backlog); err != nil {
		return err
	}
	for i, stage := range stages {
		rate, err := stage.rate(ctx, s.env(nil))
		if err != nil {
			return fmt.Errorf("after %s: %w", stage.event, err)
		}
		rates[i] = append(rates[i], rate)
	}
	return nil
}

// rateAfterStart counts connecting as part of the ramp-up.
func (r recoveryBenchmark) rateAfterStart(ctx context.Context, c runEnv) (float64, error) {
	return r.rate(ctx, c, time.Now())
}

func (r recoveryBenchmark) rateAfterCrash(ctx context.Context, c runEnv) (float64, error) {
	if err := r.crash(ctx, c); err != nil {
		return 0, err
	}
	return r.rateAfterStart(ctx, c)
}

// rateAfterCut lets a consumer reach its rate, and then cuts its connections.
func (r recoveryBenchmark) rateAfterCut(ctx context.Context, c runEnv) (float64, error) {
	l := &connCutter{cutAt: time.Now().Add(rampUp)}
	c, err := l.wrap(ctx, c)
	if err != nil {
		return 0, err
	}
	rate, err := r.rate(ctx, c, l.cutAt)
	if err == nil && !l.didCut.Load() {
		err = errors.New("the consumer had no connection to cut")
	}
	return rate, err
}

// rate starts a consumer, counts its messages for one window after the ramp-up from the event, and stops it in order.
func (r recoveryBenchmark) rate(ctx context.Context, c runEnv, event time.Time) (float64, error) {
	from := event.Add(rampUp)
	until := from.Add(window)
	b, err := r.open(ctx, c)
	if err != nil {
		return 0, err
	}
	defer b.Close()
	var done atomic.Int64
	consumer, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue: r.queue, Prefetch: happyPrefetch, Concurrency: handlers,
		Handler: func(context.Context, *holdfast.Message) error {
			time.Sleep(handlerTime)
			if now := time.Now(); now.After(from) && now.Before(until) {
				done.Add(1)
			}
			return nil
		},
	})
	if err != nil {
		return 0, err
	}
	run, stop := context.WithCancel(ctx)
	defer stop()
	time.AfterFunc(time.Until(until), stop)
	err = consumer.Run(run)
	return float64(done.Load()) / window.Seconds(), errors.Join(err, ctx.Err())
}

// crashRabbitMQ shows the broker a crash: a connection ends while it holds a full prefetch.
func crashRabbitMQ(ctx context.Context, c runEnv) error {
	p, err := consume(ctx, c.url, happyPrefetch)
	if err != nil {
		return err
	}
	defer p.close()
	for range happyPrefetch {
		select {
		case _, ok := <-p.deliveries:
			if !ok {
				return errEnded
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// crashJetStream does the same on JetStream.
func crashJetStream(ctx context.Context, c runEnv) error {
	p, err := jetConsume(ctx, c)
	if err != nil {
		return err
	}
	defer p.conn.Close()
	batch, err := p.consumer.Fetch(happyPrefetch)
	if err != nil {
		return err
	}
	for range happyPrefetch {
		if _, ok := <-batch.Messages(); !ok {
			return errors.Join(errEnded, batch.Error())
		}
	}
	return nil
}
