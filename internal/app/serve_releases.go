package app

import (
	"context"

	"github.com/holdfast-mq/holdfast/doctor/management"
)

// releases makes [failures.Broker.Releases]. It is nil without a management API.
func (b *ServedBroker) releases() func(context.Context, string) ([]string, error) {
	client, noClient := management.New(management.Config{URL: b.Management})
	if noClient != nil {
		return nil
	}
	return func(ctx context.Context, queue string) ([]string, error) {
		return client.Releases(ctx, VHostOf(b.Config.URL), queue)
	}
}
