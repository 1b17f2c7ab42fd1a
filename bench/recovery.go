package main

import (
	"context"
	"errors"
	"fmt"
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

	// A consumer has comeback to reach its rate, which is then counted for one window.
	comeback = 2 * time.Second
	window   = time.Second

	// backlog outlasts three consumers.
	backlog = 4 * handlers * int((comeback+window)/handlerTime)
)

// recovery compares consumers that take over a backlog with the first consumer of that backlog.
type recovery struct {
	ground
	label, queue string
	open         func(context.Context, cell) (broker.Broker, error)
	crash        func(context.Context, cell) error // nil if it cannot be staged
}

// comebacks are the rates of one round.
type comebacks struct{ first, deployed, crashed float64 }

func (r recovery) measure(ctx context.Context, rounds int) ([]figure.Row, error) {
	say("%s: recovery, %d rounds", r.label, rounds)
	var first, deployed, crashed []float64
	for range rounds {
		s, err := r.prepare(ctx, happyPrefetch)
		if err != nil {
			return nil, err
		}
		c, err := r.round(ctx, s)
		if err := errors.Join(err, s.remove()); err != nil {
			return nil, fmt.Errorf("%s: recovery: %w", r.label, err)
		}
		first, deployed, crashed = append(first, c.first), append(deployed, c.deployed), append(crashed, c.crashed)
	}
	row := func(event string, rates []float64) figure.Row {
		return figure.Compare(fmt.Sprintf("%s: %v after %s / before", r.label, comeback, event), "msg/s", rates, first).Least(0.9)
	}
	rows := []figure.Row{row("a deploy", deployed)}
	if r.crash != nil {
		rows = append(rows, row("a crash", crashed))
	}
	return rows, nil
}

func (r recovery) round(ctx context.Context, s site) (rates comebacks, err error) {
	ctx, cancel := context.WithTimeout(ctx, runTime)
	defer cancel()
	if err := s.fill(ctx, backlog); err != nil {
		return rates, err
	}
	c := s.cell(nil)
	if rates.first, err = r.rate(ctx, c); err != nil {
		return rates, err
	}
	if rates.first == 0 {
		return rates, errors.New("the first consumer did no work")
	}
	if rates.deployed, err = r.rate(ctx, c); err != nil || r.crash == nil {
		return rates, err
	}
	if err := r.crash(ctx, c); err != nil {
		return rates, err
	}
	rates.crashed, err = r.rate(ctx, c)
	return rates, err
}

// rate starts a consumer, counts its messages for one window, and stops it in order. Connecting is part of its comeback.
func (r recovery) rate(ctx context.Context, c cell) (float64, error) {
	from := time.Now().Add(comeback)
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
func crashRabbitMQ(ctx context.Context, c cell) error {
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
