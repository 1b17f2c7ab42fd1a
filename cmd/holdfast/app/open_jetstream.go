package app

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
)

// openNATS opens the JetStream driver on the server of cfg.URL.
func openNATS(ctx context.Context, cfg Config) (Broker, error) {
	b, err := openJetStream(ctx, cfg, nil)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}

// openJetStream connects to cfg.URL, or to inProcess if that is not nil.
func openJetStream(ctx context.Context, cfg Config, inProcess nats.InProcessConnProvider, options ...nats.Option) (*jetstream.Broker, error) {
	// If the setting were ignored, the operator would look for failed messages in a queue that does not exist.
	if cfg.SharedParked {
		return nil, fmt.Errorf("%w: JetStream has no shared parked queue: the parked messages of all sources are in one stream already, and each source has its own place in it",
			broker.ErrConfig)
	}
	return jetstream.Open(ctx, withRotatingLogin(jetstream.Config{
		URL: cfg.URL, InProcess: inProcess, Options: options, Namespace: cfg.Namespace, Name: cfg.Name,
		AddBindings: inProcess != nil, // on an external server, somebody else manages the streams' subjects
	}, cfg.URL))
}
