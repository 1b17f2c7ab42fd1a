package holdfast

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
)

// Consume runs a consumer for each configuration until ctx ends: see [Consumer.Run]. If one
// cannot start, it stops the others and returns the error. Package service does the same with probes,
// a relay and pruning. To pause a consumer, use [NewConsumer] instead.
func Consume(ctx context.Context, b broker.Broker, configs ...ConsumerConfig) error {
	if len(configs) == 0 {
		return fmt.Errorf("holdfast: %w: Consume needs at least one ConsumerConfig", broker.ErrConfig)
	}
	consumers := make([]*Consumer, len(configs))
	for i, cfg := range configs {
		var err error
		if consumers[i], err = NewConsumer(b, cfg); err != nil {
			return fmt.Errorf("queue %q: %w", cfg.Queue, err)
		}
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	errs := make([]error, len(consumers))
	var running sync.WaitGroup
	for i, c := range consumers {
		running.Go(func() {
			errs[i] = c.Run(ctx)
			stop()
		})
	}
	running.Wait()
	return errors.Join(errs...)
}
