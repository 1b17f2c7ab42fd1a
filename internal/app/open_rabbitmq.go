package app

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/internal/connection/amqpurl"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
)

func openRabbitMQ(ctx context.Context, cfg Config) (Broker, error) {
	ctx = readcost.WithRescue(ctx, cfg.rescue)
	b, err := rabbitmq.Open(withReadSettings(ctx, cfg), rabbitmq.Config{
		URL: cfg.URL, Namespace: cfg.Namespace, SharedParked: cfg.SharedParked, Name: cfg.Name,
		Credentials: rotation.Credentials(cfg.URL, amqpurl.Login),
	})
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}
