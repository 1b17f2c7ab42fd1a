package contents

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// maxQueuesAtOnce is for Pub/Sub, where even an empty queue takes seconds to count or to read.
const maxQueuesAtOnce = 16

// AtOnce calls do for each of all, for several at a time, and returns the results in the same order.
func AtOnce[Q, R any](all []Q, do func(Q) R) []R {
	results := make([]R, len(all))
	slots := make(chan struct{}, maxQueuesAtOnce)
	var running sync.WaitGroup
	for i, q := range all {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			results[i] = do(q)
		})
	}
	running.Wait()
	return results
}

// Place counts one failure queue. One that is gone is empty.
func (c *Counter) Place(ctx context.Context, q queues.FailureQueue) QueueCount {
	if q.Role == queues.RoleHold {
		return c.countHold(ctx, HoldCount{Listed: q}).QueueCount
	}
	t := QueueCount{AtMost: q.Shared || len(q.Sources) > 1}
	isDoubtful := q.Role != queues.RoleRetry && q.Doubtful()
	depth, err := c.Driver.Depth(ctx, q.Name)
	if c.Stored != nil && q.Role != queues.RoleRetry {
		if stored, taken := c.Stored(ctx, q.Name, err == nil); taken {
			t.Messages = int(plus(int64(stored), depth.Messages))
			t.Read = max(stored, 0)
			t.IsDoubtful = isDoubtful && depth.Messages > 0 // serve leaves live work on the broker, even if it is told to take the queue
			return t
		}
	}
	if err != nil {
		return countForError(err)
	}
	t.Messages = depth.Messages + q.UnackedBeyond(depth) + q.Overdue
	t.Consumers = depth.Consumers
	t.IsDoubtful = isDoubtful
	return t
}

func countForError(err error) QueueCount {
	if errors.Is(err, broker.ErrMissing) {
		return QueueCount{Err: err}
	}
	return QueueCount{Messages: Uncounted, Err: err}
}

// Places counts many failure queues, unless their list has done so. Each count has its own timeout, so none fails for
// having come last.
func (c *Counter) Places(ctx context.Context, all []queues.FailureQueue, timeout time.Duration) []QueueCount {
	return AtOnce(all, func(q queues.FailureQueue) QueueCount {
		if q.Counted {
			return QueueCount{Messages: q.Messages}
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return c.Place(ctx, q)
	})
}
