package readcost

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Settings are what only RabbitMQ's management API shows of a queue. The fields work as in [Facts].
type Settings struct {
	Type   string
	Limit  optional.Count
	Delays bool
	Cure   string
}

// Management asks that API. It may be used concurrently.
type Management interface {
	// Settings needs the limit of a quorum queue that sets none, which depends on the broker's version.
	Settings(ctx context.Context, queue string, defaultLimit optional.Count) (Settings, error)
	Statistics(ctx context.Context, queue string) (Statistics, error)
}

type managementKey struct{}

// WithManagement returns the context in which to open a RabbitMQ driver that uses m.
func WithManagement(ctx context.Context, m Management) context.Context {
	return context.WithValue(ctx, managementKey{}, m)
}

// ManagementOf returns nil if there is none.
func ManagementOf(ctx context.Context) Management {
	m, _ := ctx.Value(managementKey{}).(Management)
	return m
}
