package app

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/management"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
	"github.com/holdfast-mq/holdfast/telemetry"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	// oldestAgeInterval is the shortest time between two tries for one queue.
	oldestAgeInterval = time.Minute

	// oldestAgeTimeout bounds the browsing in one poll. The queues that were checked longest ago come first.
	oldestAgeTimeout = 10 * time.Second
)

// oldestAgeCache holds the age of the oldest message of each parked queue, where the broker does not report it.
// It reads that message once, and again only after messages have left.
type oldestAgeCache struct {
	sifter broker.Sifter
	vhost  string
	asked  bool // by a person, who runs the doctor

	mu      sync.Mutex
	entries map[string]oldestAgeEntry
}

// oldestAgeEntry is the result for one queue. failedAt is zero if the age is unknown.
type oldestAgeEntry struct {
	failedAt  time.Time
	checkedAt time.Time
	current   bool // the oldest message was read, and is still there

	// No message has left since waitingSince. That is the least age of a queue that may not be read.
	waitingSince    time.Time
	messages, acked int64
	refused         bool
}

// follow forgets the age if the oldest message may have left.
func (e oldestAgeEntry) follow(q *management.Queue, now time.Time) oldestAgeEntry {
	if e.waitingSince.IsZero() || q.Messages < e.messages || q.Totals.Acked != e.acked {
		e.waitingSince = now
		e.current = false
	}
	e.messages = q.Messages
	e.acked = q.Totals.Acked
	return e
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
		h.mu.Lock()
		entry := h.entries[queue]
		entry.failedAt = at
		entry.checkedAt = time.Now()
		entry.current = err == nil // or else a later poll tries again
		entry.refused = errors.Is(err, errCostlyRead)
		h.entries[queue] = entry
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
		if q.VHost != h.vhost || !isParked(f, q) || q.Messages == 0 || !q.HeadAt.IsZero() {
			continue
		}
		h.entries[q.Name] = before[q.Name].follow(q, now)
		mayHaveChanged := !h.entries[q.Name].current || policies.Removals(q) != ""
		if mayHaveChanged && now.Sub(before[q.Name].checkedAt) >= oldestAgeInterval {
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

var errCostlyRead = errors.New("reading the queue is not harmless")

func (h *oldestAgeCache) oldest(ctx context.Context, queue string) (at time.Time, err error) {
	q, err := readcost.Inspect(ctx, h.sifter, queue)
	if err != nil {
		return at, err
	}
	cost := q.Cost(ctx, readcost.OwnQueue)
	harmlessOnce := h.asked && cost.Level <= readcost.Harmless && cost.AllowsExtraRead()
	if q.Empty() || !harmlessOnce && !q.AllowsSample(ctx) {
		return at, errCostlyRead
	}
	_, err = h.sifter.Sift(ctx, queue, broker.SiftOptions{Limit: 1}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		at = triage.FailedAt(m)
		return broker.Action{Verb: broker.VerbKeep}, nil
	})
	return at, err
}

// since is zero if nothing is known.
func (e oldestAgeEntry) since() time.Time {
	if e.refused {
		return e.waitingSince
	}
	return e.failedAt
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
			at = h.entries[q.Name].since()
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
