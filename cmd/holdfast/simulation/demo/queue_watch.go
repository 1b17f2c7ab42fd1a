package demo

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// watchQueue makes the server poll the demo's one queue, so that the console can show its state. It does not use the
// poller of "holdfast serve", which finds queues by itself and would compile every driver into the demo.
func watchQueue(server *failures.Server, backend Backend) {
	holds := &contents.Counter{Driver: backend, Holds: contents.HoldsOf(backend)}
	server.WatchQueues(func(ctx context.Context, _ []incident.Source) incident.Survey {
		return incident.Survey{
			Queues:   []incident.Queue{countQueue(ctx, backend, holds)},
			Listings: []incident.Listing{{Broker: BrokerName, Complete: true}},
		}
	})
}

// PollQueues is [failures.Server.PollQueues], for the demo's console.
func (d *Demo) PollQueues(ctx context.Context, maxAge time.Duration) {
	d.server.PollQueues(ctx, maxAge)
}

func countQueue(ctx context.Context, backend Backend, holds *contents.Counter) incident.Queue {
	q := holds.Poll(ctx, incident.Source{Broker: BrokerName, Queue: backend.Queue()}, contents.HoldCount{})
	if count := queues.ToolsOf(backend).Sample; count != nil {
		if totals, err := count(ctx, q.Queue); err == nil {
			q.Totals = &totals
			q.Ready = totals.Ready.Or(q.Ready)
			q.Consumers = totals.Consumers.Or(q.Consumers)
		}
	}
	return q
}
