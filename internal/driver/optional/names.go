package optional

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
)

// NameChecker is a driver on which a name can lead to the parked and hold queues of somebody else's queue.
type NameChecker interface {
	// CheckQueueName returns [broker.ErrMismatch] for such a name, or the error of its lookup. A missing queue is no error.
	CheckQueueName(ctx context.Context, queue string) error
}

// CheckedQueueName is [broker.QueueName] for a name that a person has given.
func CheckedQueueName(ctx context.Context, driver any, queue string) (string, error) {
	if checker, can := driver.(NameChecker); can {
		if err := checker.CheckQueueName(ctx, queue); err != nil {
			return "", err
		}
	}
	return broker.QueueName(ctx, driver, queue), nil
}
