package contents

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// maxQueuesAtOnce is how many queues are counted or read in parallel. On Pub/Sub, even an empty queue takes seconds.
const maxQueuesAtOnce = 16

// AtOnce calls do for each element of all, several at a time, and returns the results in the same order.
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

// Place counts the messages of one failure queue (a "place"), including those that the failure store has taken from it.
// A queue that does not exist counts as empty.
func (c *Counter) Place(ctx context.Context, q queues.FailureQueue) QueueCount {
	if q.Role == queues.RoleHold {
		return c.countHold(ctx, HoldCount{Listed: q}).QueueCount
	}
	count := QueueCount{AtMost: q.Shared || len(q.Sources) > 1}
	isDoubtful := q.Role != queues.RoleRetry && q.Doubtful()
	depth, err := c.Driver.Depth(ctx, q.Name)
	if c.Stored != nil && q.Role != queues.RoleRetry {
		if stored, taken := c.Stored(ctx, q.Name, err == nil); taken {
			// The store's number is used even if the broker gave no depth.
			count.Messages = int(addCounts(int64(stored), depth.Messages))
			count.Read = max(stored, 0) // the store has read its messages, and they have failed
			// The store leaves messages that may be live work on the broker, even if it is told to take the queue.
			count.IsDoubtful = isDoubtful && depth.Messages > 0
			return count
		}
	}
	if err != nil {
		return countForError(err)
	}
	count.Messages = depth.Messages - depth.Work + q.UnackedBeyond(depth) + q.Overdue // a depth lacks unacknowledged and expired messages
	count.Consumers = depth.Consumers
	count.IsDoubtful = isDoubtful
	return count
}

func countForError(err error) QueueCount {
	if errors.Is(err, broker.ErrMissing) {
		return QueueCount{Err: err}
	}
	return QueueCount{Messages: Uncounted, Err: err}
}

// Places counts many failure queues. If the broker's list of queues already had a queue's number, it uses that. Each
// count has its own timeout, so none fails for having come last.
func (c *Counter) Places(ctx context.Context, all []queues.FailureQueue, timeout time.Duration) []QueueCount {
	return AtOnce(all, func(q queues.FailureQueue) QueueCount {
		if q.Counted { // by the broker's list of queues
			return QueueCount{Messages: q.Messages}
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return c.Place(ctx, q)
	})
}

// QueueCount is the count of one failure queue.
type QueueCount struct {
	Messages int       // may be [Uncounted]
	AtMost   bool      // some may have failed in other source queues
	AtLeast  bool      // the count of a hold queue may have missed some
	Newest   time.Time // the time of the latest failure; zero unless all messages were read

	// Read is how many of Messages were browsed. Among those, Postponed are held without having failed, and Unnamed do
	// not say in which queue they have failed.
	Read, Postponed, Unnamed int

	// IsDoubtful says that only the queue's name suggests failures. Live counts its browsed messages that have no
	// record of a failure, and so may be ordinary work. They are not part of Messages.
	IsDoubtful bool
	Live       int

	Approximate bool // as in [broker.Depth]
	Consumers   int
	Err         error // why Messages is uncounted, or [broker.ErrMissing] for a queue that is gone
}
