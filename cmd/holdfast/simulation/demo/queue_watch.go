package demo

import (
	"context"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// watchQueue makes the server poll the demo's one queue, so that the console can show its state. It does not use the
// poller of "holdfast serve", which finds queues by itself and would compile every driver into the demo.
func watchQueue(server *failures.Server, backend Backend) {
	server.WatchQueues(func(ctx context.Context, _ []incident.Source) incident.Survey {
		return incident.Survey{
			Queues:   []incident.Queue{countQueue(ctx, backend)},
			Listings: []incident.Listing{{Broker: BrokerName, Complete: true}},
		}
	})
}

func countQueue(ctx context.Context, backend Backend) incident.Queue {
	q := incident.Queue{Source: incident.Source{Broker: BrokerName, Queue: backend.Queue()}}
	depth, err := backend.Depth(ctx, q.Queue)
	q.Ready, q.Consumers = incident.Numbers(depth, err) // either may be incident.Unknown
	q.Trouble = incident.TroubleOf(err)
	holdQueue := backend.HoldPlace(q.Queue) // where postponed orders wait
	q.Held, _ = incident.Numbers(backend.Depth(ctx, holdQueue))
	if counter, hasTotals := backend.(optional.TotalsCounter); hasTotals {
		if totals, err := counter.Totals(ctx, q.Queue); err == nil {
			q.Totals = &totals
			q.Ready = totals.Ready.Or(q.Ready)
			q.Consumers = totals.Consumers.Or(q.Consumers)
		}
	}
	return q
}
