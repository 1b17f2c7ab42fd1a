package app

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// On RabbitMQ, a retry waits in a delay queue and then returns to its work queue by a binding. If it finds no way back,
// it lands in the queue NAMESPACE.unrouted, and its work queue looks empty and healthy. So scans read that queue, to
// warn in the state of the work queues concerned.

// unroutedLifetime is how long serve reuses a read of an unrouted queue while its count stays the same. Reads should be
// rare, because each hides the messages from commands for a moment.
const unroutedLifetime = 5 * time.Minute

// unroutedRead says whose retries were in an unrouted queue, and when it was read.
type unroutedRead struct {
	queues.Unrouted
	at time.Time
}

// readUnrouted returns a read of each unrouted queue that has messages, reusing those of the last scan where it can.
func (f *queueFinder) readUnrouted(ctx context.Context, catalog *queues.Catalog, listed []queues.FailureQueue) (all []unroutedRead) {
	before := f.current().unrouted
	for _, q := range listed {
		if q.Role != queues.RoleStrays || q.Messages == 0 { // RoleStrays is the role of an unrouted queue
			continue
		}
		i := slices.IndexFunc(before, func(last unroutedRead) bool { return last.Queue == q.Name && last.Messages == q.Messages })
		isRecent := i >= 0 && time.Since(before[i].at) < unroutedLifetime
		if isRecent && !before[i].WasCutShort() {
			all = append(all, before[i])
			continue
		}
		read, _ := catalog.ReadUnrouted(ctx, q) // after an error, read says that any queue's retries may be there
		all = append(all, unroutedRead{read, time.Now()})
	}
	return all
}

// unroutedRetriesOf returns a warning if retries of the work queue source could not return, or "". After an incomplete
// read, any queue's retries may be there. That doubt is reported only for a queue with a parked queue, which shows that
// its consumers use Holdfast.
func (found *foundQueues) unroutedRetriesOf(source string) string {
	for _, u := range found.unrouted {
		text := u.Describe(source)
		isConcerned := u.Has(source) || slices.Contains(found.parking, source)
		if text != "" && isConcerned {
			return u.Queue + " " + text
		}
	}
	return ""
}
