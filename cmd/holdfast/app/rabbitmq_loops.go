package app

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/requeues"
	"github.com/holdfast-mq/holdfast/topology"
)

// loopFacts implements [queues.LoopFacts] for one queue. It asks the management API for signs that messages go round
// without end: consumers requeue them, or they come back through delay queues.
type loopFacts struct {
	routes *deadLetterRoutes
	api    ManagementAPI
	queue  *topology.Queue
}

// Requeues sums up the queue's recent redeliveries. The error says why the broker's statistics are of no use.
func (l loopFacts) Requeues(ctx context.Context) (queues.Requeues, error) {
	ctx, cancel := context.WithTimeout(ctx, l.api.Timeout)
	defer cancel()
	samples, err := l.routes.client.Recent(ctx, l.api.VHost, l.queue.Name)
	if err == nil && len(samples) == 0 {
		err = errors.New("they are turned off, or have no delivery of this queue yet")
	}
	seen := requeues.Judge(samples, requeues.DelayedRetryOf(l.queue))
	// The samples end some seconds ago, so they still show a loop whose messages have just been parked.
	now := management.Queue{VHost: l.api.VHost, Name: l.queue.Name}
	if seen.Text != "" && l.routes.client.Queue(ctx, &now) == nil && now.Messages == 0 {
		return queues.Requeues{}, nil
	}
	return seen, err
}

// HasUnacknowledged reports whether a client seems to hold messages of the queue. It is false if the API does not
// answer.
//
// ready is a fresh count over AMQP, while the API's numbers are some seconds old. If ready equals the API's total,
// which includes the unacknowledged messages, those are taken to have come back since.
func (l loopFacts) HasUnacknowledged(ctx context.Context, ready int) bool {
	ctx, cancel := context.WithTimeout(ctx, l.api.Timeout)
	defer cancel()
	q := management.Queue{VHost: l.api.VHost, Name: l.queue.Name}
	return l.routes.client.Queue(ctx, &q) == nil && q.Unacked > 0 && q.Messages != int64(ready)
}

// DelayQueues returns the queues with a TTL on a path by which the queue's dead letters come back to it.
func (l loopFacts) DelayQueues(ctx context.Context) (delays []string) {
	if _, hasDeadLetterExchange := l.queue.DeadLetter(); !hasDeadLetterExchange {
		return nil
	}
	index := l.routes.current(ctx)
	leadsBack := func(h topology.Hop) bool { return slices.Contains(h.Reaches, l.queue.Name) }
	for _, path := range topology.Paths(index, topology.Rules{}) {
		if path.Queue != l.queue.Name || !slices.ContainsFunc(path.Hops, leadsBack) {
			continue
		}
		for _, h := range path.Hops {
			_, hasTTL := index.Queue(h.Queue).Number(topology.ArgMessageTTL)
			if hasTTL && h.Queue != l.queue.Name && !slices.Contains(delays, h.Queue) {
				delays = append(delays, h.Queue)
			}
		}
	}
	return delays
}

// addDelayQueue adds what d knows to the catalog's entry for the queue. The zero value adds nothing.
func addDelayQueue(d doctor.DelayQueue, q *queues.FailureQueue) {
	if !d.HasRetries() {
		q.DelaysFor = d.Source
		return
	}
	q.Role = queues.RoleRetry
	q.Sources = []string{d.Source}
	q.RetryDelay = d.TTL
}
