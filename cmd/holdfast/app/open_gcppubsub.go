package app

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/gcppubsub"
)

const pubsubForm = "gcppubsub:PROJECT or gcppubsub:PROJECT?mode=streaming&endpoint=HOST:PORT&replay_batch=N or gcppubsub:PROJECT?emulator=HOST:PORT"

// openPubSub opens the driver for Google Pub/Sub. The address has no
// credentials: they are the application default credentials of the machine.
func openPubSub(ctx context.Context, cfg Config) (Broker, error) {
	if cfg.SharedParked {
		return nil, fmt.Errorf("%w: Pub/Sub has no shared parked subscription: each source has its own beside it", broker.ErrConfig)
	}
	driverConfig, err := pubsubConfig(cfg)
	if err != nil {
		return nil, err
	}
	b, err := gcppubsub.Open(ctx, driverConfig)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return b, nil
}

// pubsubConfig parses the URL. It passes the namespace on unless that is the default, so that the subscriptions which
// Holdfast adds beside a service's subscription usually have no prefix.
func pubsubConfig(cfg Config) (gcppubsub.Config, error) {
	_, rest, _ := strings.Cut(cfg.URL, ":")
	project, query, _ := strings.Cut(strings.TrimPrefix(rest, "//"), "?")
	settings, err := url.ParseQuery(query)
	if err != nil || strings.Contains(rest, "@") {
		return gcppubsub.Config{}, fmt.Errorf("%w: the URL of Pub/Sub is %s (yours is not shown, since it may hold a password)", broker.ErrConfig, pubsubForm)
	}
	driverConfig := gcppubsub.Config{Project: strings.TrimSuffix(project, "/"), Name: cfg.Name}
	for name, values := range settings {
		switch name {
		case "mode":
			driverConfig.Mode = gcppubsub.Mode(values[0])
		case "endpoint":
			driverConfig.Endpoint = values[0]
		case "emulator":
			driverConfig.Emulator = values[0]
		case "replay_batch":
			if driverConfig.ReplayBatch, err = strconv.Atoi(values[0]); err != nil {
				return gcppubsub.Config{}, fmt.Errorf("%w: replay_batch in the URL of Pub/Sub must be a number from 1 to 1000", broker.ErrConfig)
			}
		default:
			return gcppubsub.Config{}, fmt.Errorf("%w: the URL of Pub/Sub is %s, and has no option %.40q", broker.ErrConfig, pubsubForm, name)
		}
	}
	if cfg.Namespace != DefaultNamespace {
		driverConfig.Namespace = cfg.Namespace
	}
	return driverConfig, nil
}
