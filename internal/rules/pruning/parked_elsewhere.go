package pruning

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// parkedQueueCheck makes sure that pruning looks at the consumer's own parked queue. A wrong one would look empty.
type parkedQueueCheck struct {
	parkedReader
	warned sync.Map // of bool, by text and queue
}

func (c *parkedQueueCheck) run(ctx context.Context, queue string) error {
	found, searchErr := optional.FindParkedQueues(ctx, c.broker, queue)
	if err := queues.CheckNotParkedElsewhere(queue, found); err != nil {
		return err
	}
	for _, other := range found.Others {
		if !other.Shared {
			continue
		}
		parks, err := c.parksIn(ctx, queue, other.Name, found.Missing)
		if parks {
			return queues.ParkedElsewhereError(queue, other)
		}
		if err := c.warnIfDenied(ctx, queue, err); err != nil {
			return err
		}
	}
	if err := c.warnIfDenied(ctx, queue, searchErr); err != nil {
		return err
	}
	if found.Missing {
		c.warnOnce(ctx, "holdfast: this queue has no parked queue, so the inbox is pruned by age alone. If another client keeps its dead letters, raise Retention.Keep", queue)
	}
	return nil
}

// parksIn reports whether a shared queue has a message of queue. If that is its only parked queue, a failure store may
// have taken them all.
func (c *parkedQueueCheck) parksIn(ctx context.Context, queue, shared string, onlyPlace bool) (parks bool, err error) {
	list := c.listIfHarmless
	if onlyPlace {
		list = c.listUndrained
	}
	err = list(ctx, Place{Queue: shared, Of: queue, Strict: true}, func(*broker.Stored) error {
		parks = true
		return nil
	})
	return parks, err
}

// warnIfDenied returns only errors that may pass. A consumer's login need not see more than its own queues.
func (c *parkedQueueCheck) warnIfDenied(ctx context.Context, queue string, err error) error {
	if !errors.Is(err, broker.ErrPermission) && !errors.Is(err, broker.ErrUnsupported) {
		return err
	}
	c.warnOnce(ctx, "holdfast: pruning cannot check whether another namespace or a shared queue parks for this queue", queue, "error", err)
	return nil
}

func (c *parkedQueueCheck) warnOnce(ctx context.Context, text, queue string, attributes ...any) {
	if _, repeated := c.warned.LoadOrStore([2]string{text, queue}, true); !repeated {
		slog.WarnContext(ctx, text, append([]any{"queue", queue}, attributes...)...)
	}
}
