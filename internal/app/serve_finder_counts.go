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
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// recount renews the numbers of the last scan, without its list.
func (f *queueFinder) recount(ctx context.Context, timeout time.Duration) {
	found := *f.current()
	found.left = slices.Clone(found.left)
	for i := range found.left {
		found.left[i].Counted = false
	}
	f.count(ctx, &found, timeout)
	f.latest.Store(&found)
}

// count counts the queues that serve leaves on the broker. Each has the whole timeout.
func (f *queueFinder) count(ctx context.Context, found *foundQueues, timeout time.Duration) {
	found.err = found.listErr
	found.untaken = nil
	found.counts = map[string]int64{}
	found.countedAt = time.Now()
	found.uncountedSince = map[string]time.Time{}
	found.gone = map[string]bool{}
	if f != f.neighbours[0] { // that one counts for all
		return
	}
	counter := contents.Counter{Driver: f.driver}
	for i, t := range counter.Places(ctx, found.left, timeout) {
		q := found.left[i]
		missing := errors.Is(t.Err, broker.ErrMissing)
		switch {
		case t.Messages == contents.Uncounted, missing && found.noList: // RabbitMQ also calls a queue missing while its node is down
			found.noteUncounted(q.Name, t.Err, f.current())
		case q.Doubtful() && t.Consumers > 0: // such as a service that reads payment.failed
		default:
			found.gone[q.Name] = missing
			found.addCount(q, int64(t.Messages))
		}
	}
}

func (found *foundQueues) addCount(q queues.FailureQueue, messages int64) {
	found.counts[q.Name] = messages
	if messages > 0 {
		found.untaken = append(found.untaken, console.Untaken{Queue: q.Name, Messages: messages, Source: onlySource(q), MayBeLive: q.Doubtful()})
	}
}

// noteUncounted takes a queue that serve has never had the right to count for another team's.
func (found *foundQueues) noteUncounted(queue string, err error, before *foundQueues) {
	found.err = cmp.Or(found.err, fmt.Errorf("%s: %w", queue, err))
	since, known := before.uncountedSince[queue]
	_, wasCounted := before.counts[queue]
	switch {
	case known:
		found.uncountedSince[queue] = since
	case wasCounted, !errors.Is(err, broker.ErrPermission):
		found.uncountedSince[queue] = time.Now()
	}
}
