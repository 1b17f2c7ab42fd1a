package app

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/queues"
)

// unroutedLifetime is how long serve trusts a read of <namespace>.unrouted while its count stays the same. Each read hides
// the messages from commands for a moment.
const unroutedLifetime = 5 * time.Minute

type unroutedRead struct {
	queues.Unrouted
	at time.Time
}

// readUnrouted finds out whose retries could not return. Otherwise their queue would pass for empty.
func (f *queueFinder) readUnrouted(ctx context.Context, catalog *queues.Catalog, listed []queues.FailureQueue) (all []unroutedRead) {
	before := f.current().unrouted
	for _, q := range listed {
		if q.Role != queues.RoleStrays || q.Messages == 0 {
			continue
		}
		i := slices.IndexFunc(before, func(last unroutedRead) bool { return last.Queue == q.Name && last.Messages == q.Messages })
		if i >= 0 && time.Since(before[i].at) < unroutedLifetime && !before[i].WasCutShort() {
			all = append(all, before[i])
			continue
		}
		read, _ := catalog.ReadUnrouted(ctx, q) // after an error it says that the queue may have anybody's retries
		all = append(all, unroutedRead{read, time.Now()})
	}
	return all
}

// unroutedRetriesOf returns a warning, or "". A mere doubt concerns only the queues that Holdfast's consumers read.
func (found *foundQueues) unroutedRetriesOf(source string) string {
	for _, u := range found.unrouted {
		if text := u.Describe(source); text != "" && (u.Has(source) || slices.Contains(found.parking, source)) {
			return u.Queue + " " + text
		}
	}
	return ""
}
