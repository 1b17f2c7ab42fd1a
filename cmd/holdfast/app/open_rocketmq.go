package app

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rocketmq"
)

func openRocketMQ(ctx context.Context, cfg Config) (Broker, error) {
	// If the setting were ignored, the operator would look for failed messages in a topic that does not exist.
	if cfg.SharedParked {
		return nil, fmt.Errorf("%w: RocketMQ has no shared parked topic: each source has its own", broker.ErrConfig)
	}
	b, err := rocketmq.Open(ctx, rocketmq.Config{URL: cfg.URL, Namespace: cfg.Namespace, Name: cfg.Name})
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}
