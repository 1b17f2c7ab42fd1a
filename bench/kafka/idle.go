package main

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/broker/kafka"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// writeCounter counts requests, because the client writes each at once.
type writeCounter struct {
	net.Conn
	writes *atomic.Int64
}

func (c writeCounter) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func countIdleRequests(ctx context.Context, b *testbed) ([]figure.Row, error) {
	const (
		queues, target  = 10, 25
		settling, count = 15 * time.Second, 30 * time.Second
	)
	var requests, handled atomic.Int64
	driver := kafka.Config{URL: "kafka://" + b.address, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return writeCounter{conn, &requests}, err
	}}
	handle := func(context.Context, *holdfast.Message) error {
		handled.Add(1)
		return nil
	}
	var consumers sync.WaitGroup
	defer consumers.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	for range queues {
		topic, err := b.newTopic(ctx, 1, 1)
		if err != nil {
			return nil, err
		}
		conf := holdfast.ConsumerConfig{Queue: topic + "/" + b.newName(), Handler: handle}
		consumers.Go(func() { stop(runDriver(ctx, driver, conf)) })
	}
	wait.Sleep(ctx, settling)
	if handled.Load() < queues {
		return nil, errors.Join(errors.New("not all consumers have started"), context.Cause(ctx))
	}
	requests.Store(0)
	wait.Sleep(ctx, count)
	rate := float64(requests.Load()) / count.Seconds()
	return []figure.Row{figure.Once("requests of 10 idle queues / the target", "requests/s", rate, target).Most(1)}, context.Cause(ctx)
}
