package main

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/outbox"
)

// relay publishes what is committed to the outbox. Any number of processes may:
// they share the work.
func (s *service) relay(ctx context.Context, lease time.Duration) error {
	s.declareWithRetry(ctx)
	relay, err := outbox.NewRelay(outbox.RelayConfig{Outbox: s.tables, Broker: s.rmq, Lease: lease})
	if err != nil {
		return err
	}
	return relay.Run(ctx)
}
