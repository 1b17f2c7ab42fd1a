package app

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/telemetry"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	// oldestAgeInterval is how often the first message of a queue is fetched and requeued. For that moment, an
	// operator's command would miss it.
	oldestAgeInterval = time.Minute

	// oldestAgeTimeout bounds the browsing in one poll. The queues that were checked longest ago come first.
	oldestAgeTimeout = 10 * time.Second
)

// oldestAgeCache holds the age of the oldest message of each parked queue, where the broker does not report it and
// browsing is safe.
type oldestAgeCache struct {
	sifter broker.Sifter
	vhost  string

	mu      sync.Mutex
	entries map[string]oldestAgeEntry
}

// oldestAgeEntry is the result for one queue. failedAt is zero if the age is unknown.
type oldestAgeEntry struct {
	failedAt  time.Time
	checkedAt time.Time
}

// refresh browses the first message of each queue that is due.
func (h *oldestAgeCache) refresh(ctx context.Context, f *doctor.Facts) {
	if h.sifter == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, oldestAgeTimeout)
	defer cancel()
	for _, queue := range h.dueQueues(f, time.Now()) {
		at, err := h.oldest(ctx, queue)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			at = time.Time{} // not known: a later poll will try again
		}
		h.mu.Lock()
		h.entries[queue] = oldestAgeEntry{at, time.Now()}
		h.mu.Unlock()
	}
}

// dueQueues returns the queues to browse, and forgets those that are gone.
func (h *oldestAgeCache) dueQueues(f *doctor.Facts, now time.Time) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.entries
	h.entries = map[string]oldestAgeEntry{}
	var due []string
	for i := range f.RabbitMQ.Queues {
		q := &f.RabbitMQ.Queues[i]
		if q.VHost != h.vhost || !isParked(f, q) || q.Messages == 0 || !q.HeadAt.IsZero() || !safeToBrowse(q) {
			continue
		}
		h.entries[q.Name] = before[q.Name]
		if now.Sub(before[q.Name].checkedAt) >= oldestAgeInterval {
			due = append(due, q.Name)
		}
	}
	slices.SortStableFunc(due, func(a, b string) int {
		return cmp.Compare(before[a].checkedAt.UnixNano(), before[b].checkedAt.UnixNano())
	})
	return due
}

func isParked(f *doctor.Facts, q *management.Queue) bool {
	return f.RoleOf(q) == doctor.RoleParked
}

// safeToBrowse reports whether browsing counts towards no delivery limit. That holds for classic queues, and for
// quorum queues without a limit. It is false if the broker's version does not report the limit.
func safeToBrowse(q *management.Queue) bool {
	return q.Type == "classic" || q.Type == "quorum" && q.DeliveryLimit == -1
}

func (h *oldestAgeCache) oldest(ctx context.Context, queue string) (at time.Time, err error) {
	_, err = h.sifter.Sift(ctx, queue, broker.SiftOptions{Limit: 1}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		at = triage.FailedAt(m)
		return broker.Action{Verb: broker.VerbKeep}, nil
	})
	return at, err
}

// ages returns the known ages of all parked queues. An empty queue is reported with age zero, so that its alert ends.
func (h *oldestAgeCache) ages(f *doctor.Facts, now time.Time) []telemetry.ParkedLook {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []telemetry.ParkedLook
	for i := range f.RabbitMQ.Queues {
		q := &f.RabbitMQ.Queues[i]
		if !isParked(f, q) {
			continue
		}
		at := q.HeadAt
		if at.IsZero() && q.VHost == h.vhost {
			at = h.entries[q.Name].failedAt
		}
		look := telemetry.ParkedLook{VHost: q.VHost, Queue: q.Name}
		switch {
		case q.Messages == 0:
		case at.IsZero():
			continue
		default:
			look.Oldest = max(now.Sub(at), 0)
		}
		out = append(out, look)
	}
	return out
}
