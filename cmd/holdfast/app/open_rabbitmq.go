package app

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/internal/connection/amqpurl"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file turns a URL into each driver's configuration, and opens the driver. [Open] chooses by the URL's scheme.

func openRabbitMQ(ctx context.Context, cfg Config) (Broker, error) {
	driverConfig := rabbitmq.Config{
		URL: cfg.URL, Namespace: cfg.Namespace, SharedParked: cfg.SharedParked, Name: cfg.Name,
		Credentials: rotation.Credentials(cfg.URL, amqpurl.Login),
		Management:  cfg.Management, Rescue: triage.RescueTo(cfg.RescueDir),
	}
	b, err := rabbitmq.Open(ctx, driverConfig)
	if err != nil {
		// The management URL may be the invalid part. The driver works without it, and code that needs the API reports
		// the mistake.
		driverConfig.Management = ""
		b, err = rabbitmq.Open(ctx, driverConfig)
	}
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}
