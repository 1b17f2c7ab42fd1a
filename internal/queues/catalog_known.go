package queues

import (
	"context"
	"slices"
)

// Known returns the queues whose messages wait for a person, as far as the broker's list shows. Unlike [Catalog.All], it
// browses nothing, so it may be repeated at short intervals. It may return queues with an error.
func (c *Catalog) Known(ctx context.Context) ([]FailureQueue, error) {
	listed, err := c.list(ctx)
	return slices.DeleteFunc(slices.Clone(listed), func(q FailureQueue) bool { return q.Role == "" || q.Role.Returns() }), err
}
