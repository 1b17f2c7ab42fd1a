package rabbitmq

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
)

// carryPaced is [targets.carry], but waits for the outcome of the first copy. That one opens the connection, and
// all copies that queued up behind it would leave together.
func (t *targets) carryPaced(ctx context.Context, l *letter, a broker.Action, done func(error)) error {
	if t.connected {
		return t.carry(ctx, l, a, done)
	}
	known := make(chan struct{})
	err := t.carry(ctx, l, a, func(err error) {
		close(known)
		done(err)
	})
	if t.connected = err == nil; t.connected {
		select {
		case <-known:
		case <-ctx.Done():
		}
	}
	return err
}
