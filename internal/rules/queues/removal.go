package queues

import "context"

// RemovalChecker is a driver that can browse some queues, but cannot take messages out of them.
type RemovalChecker interface {
	// CheckRemoval returns the error that a removal from queue would meet. It changes nothing.
	CheckRemoval(ctx context.Context, queue string) error
}

// CheckRemoval returns the error that a removal from queue would meet, if the driver can tell. A preview calls it, so
// that it does not promise a replay or a discard that the driver would refuse.
func CheckRemoval(ctx context.Context, driver any, queue string) error {
	if c, can := driver.(RemovalChecker); can {
		return c.CheckRemoval(ctx, queue)
	}
	return nil
}
