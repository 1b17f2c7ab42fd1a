package main

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/store"
)

// relaySetup describes the table and the route of a Holdfast relay.
type relaySetup struct {
	keys     func(rows int) int // how many ordering keys; nil is none
	inFlight int                // of each key; 0 is the default
	aged     bool               // the table has published a lot before
}

func relay(on relaySetup) func(context.Context, *testbed, string, int) (fixture, error) {
	return func(ctx context.Context, g *testbed, queue string, rows int) (fixture, error) {
		open := g.newSchema
		if on.aged {
			open = g.agedSchema
		}
		s, err := open(ctx)
		if err != nil {
			return fixture{}, err
		}
		remove := s.drop
		if on.aged {
			remove = func() {}
		}
		keys := 0
		if on.keys != nil {
			keys = on.keys(rows)
		}
		if err := s.fill(ctx, queue, rows, keys); err != nil {
			remove()
			return fixture{}, err
		}
		return fixture{publishWith(g, s.store, on.inFlight), remove}, nil
	}
}

// pollInterval is how often the relay's own count is read.
const pollInterval = 2 * time.Millisecond

// publishWith runs a relay with its defaults.
func publishWith(g *testbed, rows store.Outbox, inFlight int) func(context.Context, *stopwatch) error {
	return func(ctx context.Context, m *stopwatch) error {
		b, err := rabbitmq.Open(ctx, rabbitmq.Config{URL: g.amqp})
		if err != nil {
			return err
		}
		defer b.Close()
		r, err := outbox.NewRelay(outbox.RelayConfig{Outbox: rows, Broker: b, Default: outbox.Route{InFlight: inFlight}})
		if err != nil {
			return err
		}
		ended := make(chan error, 1)
		go func() { ended <- r.Run(ctx) }()
		ticks := time.NewTicker(pollInterval)
		defer ticks.Stop()
		seen := 0
		for {
			select {
			case err := <-ended:
				return err
			case <-ticks.C:
				if n := int(r.Status().Books.Published); n > seen {
					m.add(n - seen)
					seen = n
				}
			}
		}
	}
}
