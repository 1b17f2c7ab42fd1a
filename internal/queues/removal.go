package queues

import "context"

// RemovalChecker is a driver that can browse some queues, but cannot take messages out of them.
type RemovalChecker interface {
	// CheckRemoval returns the error that a removal from queue would meet. It changes nothing.
	CheckRemoval(ctx context.Context, queue string) error
}

// CheckRemoval keeps a preview from promising a move that the driver refuses.
func CheckRemoval(ctx context.Context, driver any, queue string) error {
	if c, can := driver.(RemovalChecker); can {
		return c.CheckRemoval(ctx, queue)
	}
	return nil
}
