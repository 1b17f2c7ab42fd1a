package testenv

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// NoPolicies stands for RabbitMQ's management API in a test that sets no policy. Without it, a plan would stop because
// it cannot check its target.
func NoPolicies(context.Context, string) queues.Rules { return queues.Rules{} }
