package app

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// consumerReleasesLookup returns a function that asks RabbitMQ which release each consumer of a queue runs, so that a
// replay can wait for the next deploy. It returns nil without a management API.
func (b *ServedBroker) consumerReleasesLookup() func(context.Context, string) ([]string, error) {
	client, err := management.New(management.Config{URL: b.Management})
	if err != nil {
		return nil
	}
	return func(ctx context.Context, queue string) ([]string, error) {
		return client.Releases(ctx, VHostOf(b.Config.URL), queue)
	}
}
