package app

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/policies"
	"github.com/holdfast-mq/holdfast/telemetry"
	"github.com/holdfast-mq/holdfast/triage"
)

// These functions turn the doctor's facts into the structs from which package telemetry exports its metrics. That
// package calls such a snapshot a "look".

// maxResultAge is how long the last metrics are still reported while the broker does not answer. A gap in a metric
// would restart the timer of an alert that waits for five minutes.
const maxResultAge = 5 * time.Minute

// Metrics returns the metrics of the last successful poll. If the broker stops answering, they stay for maxResultAge.
func (m *BrokerMonitor) Metrics() telemetry.BrokerSnapshot {
	last := m.lastResult()
	metrics := telemetry.BrokerSnapshot{ExaminedAt: last.queuesReadableAt} // the last complete poll
	if last.facts == nil {
		return metrics
	}
	if last.err != nil && time.Since(last.facts.Now) > maxResultAge {
		return metrics
	}
	// Other brokers than RabbitMQ give a survey: their driver's status report about the queues.
	hasUsableSurvey := last.facts.Broker != nil && !last.access.noQueueReadable
	brokerAnswered := last.facts.RabbitMQ != nil || hasUsableSurvey
	metrics.Up = last.err == nil && brokerAnswered
	switch {
	case last.facts.RabbitMQ != nil:
		metrics.Queues = queueMetrics(last.facts)
		metrics.Nodes = nodeMetrics(last.facts)
		metrics.Blocked = blockedConnections(last.facts)
		metrics.Parked = m.oldestAges.ages(last.facts, time.Now())
	case last.facts.Broker != nil:
		metrics.Queues = surveyMetrics(last.facts.Broker)
	}
	metrics.Findings = countFindings(last.report)
	return metrics
}

func queueMetrics(f *doctor.Facts) []telemetry.QueueSnapshot {
	metrics := make([]telemetry.QueueSnapshot, 0, len(f.RabbitMQ.Queues))
	for i := range f.RabbitMQ.Queues {
		q := &f.RabbitMQ.Queues[i]
		if !isOrdinaryQueue(q) {
			continue
		}
		consumers := q.Consumers
		if f.RabbitMQ.Overview.StatsOff {
			consumers = -1 // unknown
		}
		// DeadLetter counts the dead letters that q keeps until their target confirms them.
		metrics = append(metrics, telemetry.QueueSnapshot{
			VHost: q.VHost, Queue: q.Name, Role: string(f.RoleOf(q)),
			Messages: q.Messages, Ready: q.Ready, Unacked: q.Unacked, Consumers: consumers, DeadLetter: q.DeadLetter,
			Finished: q.Totals.Finished(),
		})
	}
	return metrics
}

// isOrdinaryQueue is false for temporary queues, whose names are ids, and for streams, which keep consumed messages.
func isOrdinaryQueue(q *management.Queue) bool {
	return !q.Exclusive && !strings.HasPrefix(q.Name, "amq.") && q.Type != "stream"
}

func nodeMetrics(f *doctor.Facts) []telemetry.NodeSnapshot {
	if f.RabbitMQ.Overview.StatsOff {
		return nil // alarms are unknown
	}
	var metrics []telemetry.NodeSnapshot
	for _, n := range f.RabbitMQ.Nodes {
		outOfFiles := n.FilesTotal > 0 && n.FilesUsed >= n.FilesTotal
		outOfSockets := n.SocketsTotal > 0 && n.SocketsUsed >= n.SocketsTotal
		metrics = append(metrics, telemetry.NodeSnapshot{Node: n.Name, Memory: n.MemoryAlarm, Disk: n.DiskAlarm, Files: outOfFiles || outOfSockets})
	}
	return metrics
}

// blockedConnections counts the connections that a resource alarm keeps from publishing: those in the states blocked
// and blocking.
func blockedConnections(f *doctor.Facts) (n int) {
	for _, c := range f.RabbitMQ.Connections {
		if strings.HasPrefix(c.State, "block") {
			n++
		}
	}
	return n
}

// surveyMetrics describes the work queues of a broker that is not RabbitMQ. Each gets up to three entries under its
// name, with different roles: its backlog, its parked messages, and those that wait for a retry or in a hold,
// with the later ones of their keys.
func surveyMetrics(b *doctor.BrokerFacts) []telemetry.QueueSnapshot {
	var metrics []telemetry.QueueSnapshot
	for _, s := range b.Survey.Sources {
		if s.Err != nil {
			continue
		}
		metrics = append(metrics,
			telemetry.QueueSnapshot{
				Queue: s.Queue, Role: string(doctor.RoleSource), Messages: int64(s.Ready + s.Unsettled),
				Ready: int64(s.Ready), Unacked: int64(s.Unsettled), Consumers: int64(s.Consumers),
			},
			telemetry.QueueSnapshot{Queue: s.Queue, Role: string(doctor.RoleParked), Messages: int64(s.Parked), Ready: int64(s.Parked)})
		if n := int64(s.Copies + s.BehindKey); n > 0 { // more consumers would not make these run sooner
			metrics = append(metrics, telemetry.QueueSnapshot{Queue: s.Queue, Role: string(doctor.RoleWaiting), Messages: n, Ready: n})
		}
	}
	return metrics
}

func countFindings(r doctor.Report) []telemetry.FindingCount {
	type kind struct{ id, severity string }
	counts := map[kind]int{}
	for _, f := range r.Findings {
		counts[kind{f.ID, f.Severity.String()}]++
	}
	var out []telemetry.FindingCount
	for k, n := range counts {
		out = append(out, telemetry.FindingCount{ID: k.id, Severity: k.severity, Count: n})
	}
	return out
}

const (
	// oldestAgeInterval is the shortest time between two tries for one queue.
	oldestAgeInterval = time.Minute

	// oldestAgeTimeout bounds the browsing in one poll. The queues that were checked longest ago come first.
	oldestAgeTimeout = 10 * time.Second
)

// oldestAgeCache supplies the metric for the age of the oldest message in each parked queue. RabbitMQ reports that age
// only if the message has a timestamp, so otherwise the cache browses the message. A read can count as a delivery, so
// the cache reads again only if that message may have left.
type oldestAgeCache struct {
	sifter      broker.Sifter
	vhost       string
	runByPerson bool // a person has run the doctor, which allows some reads that serve would not make by itself

	mu      sync.Mutex
	entries map[string]oldestAgeEntry
}

// oldestAgeEntry is what is known about one queue.
type oldestAgeEntry struct {
	failedAt   time.Time // when the oldest message failed; zero if that is unknown
	checkedAt  time.Time // of the last try to read it
	isUpToDate bool      // it was read, and no message has left since

	// No message has left the queue since waitingSince, as far as its counts show. So the oldest message is at least
	// that old.
	waitingSince    time.Time
	messages, acked int64 // the counts at the last poll

	readWasSkipped bool // the last try made no read, because of errCostlyRead; the age then counts from waitingSince
}

// withCounts returns the entry updated by the queue's latest counts. If a message has left, the entry is no longer
// current.
func (e oldestAgeEntry) withCounts(q *management.Queue, now time.Time) oldestAgeEntry {
	if e.waitingSince.IsZero() || q.Messages < e.messages || q.Totals.Acked != e.acked {
		e.waitingSince = now
		e.isUpToDate = false
	}
	e.messages = q.Messages
	e.acked = q.Totals.Acked
	return e
}

// refresh browses the first message of each queue that is due.
func (c *oldestAgeCache) refresh(ctx context.Context, f *doctor.Facts) {
	if c.sifter == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, oldestAgeTimeout)
	defer cancel()
	for _, queue := range c.dueQueues(f, time.Now()) {
		at, err := c.readOldestFailureTime(ctx, queue)
		if ctx.Err() != nil {
			return
		}
		c.mu.Lock()
		entry := c.entries[queue]
		entry.failedAt = at
		entry.checkedAt = time.Now()
		entry.isUpToDate = err == nil // or else a later poll tries again
		entry.readWasSkipped = errors.Is(err, errCostlyRead)
		c.entries[queue] = entry
		c.mu.Unlock()
	}
}

// dueQueues updates the entries from f, forgets the queues that need none any more, and returns those to browse now.
func (c *oldestAgeCache) dueQueues(f *doctor.Facts, now time.Time) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.entries
	c.entries = map[string]oldestAgeEntry{}
	var due []string
	for i := range f.RabbitMQ.Queues {
		q := &f.RabbitMQ.Queues[i]
		lacksAge := q.Messages != 0 && q.HeadAt.IsZero()
		if q.VHost != c.vhost || !isParked(f, q) || !lacksAge {
			continue
		}
		c.entries[q.Name] = before[q.Name].withCounts(q, now)
		// A queue from which the broker itself removes messages, as by a TTL or a length limit, is read again even if
		// its counts show no change. A new message may have replaced the oldest one, without an acknowledgement.
		mayHaveChanged := !c.entries[q.Name].isUpToDate || policies.Removals(q) != ""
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

// readOldestFailureTime browses the first message of a queue, and returns when it failed. It returns errCostlyRead
// instead if the read could do harm, or the queue is empty.
func (c *oldestAgeCache) readOldestFailureTime(ctx context.Context, queue string) (at time.Time, err error) {
	q, err := readcost.Inspect(ctx, c.sifter, queue)
	if err != nil {
		return at, err
	}
	cost := q.Cost(ctx, readcost.OwnQueue)
	// A person's command may make a harmless read. Serve, which nobody watches, must pass the stricter AllowsSample.
	personMayRead := c.runByPerson && cost.Level <= readcost.Harmless && cost.AllowsExtraRead()
	if q.Empty() {
		return at, errCostlyRead
	}
	if !personMayRead && !q.AllowsSample(ctx) {
		return at, errCostlyRead
	}
	_, err = c.sifter.Sift(ctx, queue, broker.SiftOptions{Limit: 1}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		at = triage.FailedAt(m)
		return broker.Action{Verb: broker.VerbKeep}, nil
	})
	return at, err
}

// since returns the time from which the age counts, or zero if nothing is known.
func (e oldestAgeEntry) since() time.Time {
	if e.readWasSkipped {
		return e.waitingSince
	}
	return e.failedAt
}

// ages returns the known ages of all parked queues. An empty queue is reported with age zero, so that its alert ends.
func (c *oldestAgeCache) ages(f *doctor.Facts, now time.Time) []telemetry.ParkedSnapshot {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []telemetry.ParkedSnapshot
	for i := range f.RabbitMQ.Queues {
		q := &f.RabbitMQ.Queues[i]
		if !isParked(f, q) {
			continue
		}
		since := q.HeadAt
		if since.IsZero() && q.VHost == c.vhost {
			since = c.entries[q.Name].since()
		}
		metric := telemetry.ParkedSnapshot{VHost: q.VHost, Queue: q.Name}
		switch {
		case q.Messages == 0: // the age stays zero
		case since.IsZero():
			continue
		default:
			metric.Oldest = max(now.Sub(since), 0)
		}
		out = append(out, metric)
	}
	return out
}
