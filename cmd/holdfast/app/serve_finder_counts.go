package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// recount counts the queues of the last scan again, without listing them anew.
func (f *queueFinder) recount(ctx context.Context, timeout time.Duration) {
	found := *f.current()
	found.left = slices.Clone(found.left)
	for i := range found.left {
		found.left[i].Counted = false // the number from the list is outdated
	}
	f.count(ctx, &found, timeout)
	f.latest.Store(&found)
}

// count counts the messages in the failure queues that serve leaves on the broker, and fills in the results in found.
// Each queue has the whole timeout.
func (f *queueFinder) count(ctx context.Context, found *foundQueues, timeout time.Duration) {
	found.err = found.listErr
	found.untaken = nil
	found.counts = map[string]int64{}
	found.countedAt = time.Now()
	found.uncountedSince = map[string]time.Time{}
	found.gone = map[string]bool{}
	if f != f.neighbours[0] { // of the finders that see the same queues, only the first counts them
		return
	}
	counter := contents.Counter{Driver: f.driver}
	for i, count := range counter.Places(ctx, found.left, timeout) { // one count for each queue, in their order
		q := found.left[i]
		missing := errors.Is(count.Err, broker.ErrMissing)
		switch {
		case count.Messages == contents.Uncounted, missing && found.listFailedEntirely:
			// RabbitMQ also calls a queue missing while its node is down. Without a list, nothing confirms that it is
			// gone.
			found.noteUncounted(q.Name, count.Err, f.current())
		case q.Doubtful() && count.Consumers > 0:
			// Only its name suggests failures, and somebody consumes it. So it is taken for a work queue such as
			// payment.failed, and gets no count.
		default:
			found.gone[q.Name] = missing
			found.addCount(q, int64(count.Messages))
		}
	}
}

func (found *foundQueues) addCount(q queues.FailureQueue, messages int64) {
	found.counts[q.Name] = messages
	if messages > 0 {
		found.untaken = append(found.untaken, console.Untaken{Queue: q.Name, Messages: messages, Source: onlySource(q), MayBeLive: q.Doubtful()})
	}
}

// noteUncounted records that a queue could not be counted. It also records since when, which raises a warning. But if
// serve has never had the permission to count the queue, it may be another team's, and gets no such time.
func (found *foundQueues) noteUncounted(queue string, err error, before *foundQueues) {
	found.err = cmp.Or(found.err, fmt.Errorf("%s: %w", queue, err))
	since, wasUncounted := before.uncountedSince[queue]
	_, wasCounted := before.counts[queue]
	switch {
	case wasUncounted:
		found.uncountedSince[queue] = since
	case wasCounted, !errors.Is(err, broker.ErrPermission):
		found.uncountedSince[queue] = time.Now()
	}
}
