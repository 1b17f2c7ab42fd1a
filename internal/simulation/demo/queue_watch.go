package demo

import (
	"context"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

// watchQueue gives the console the state of the demo's one queue. Serve's watch, which first finds its queues, would
// compile every driver into the demo.
func watchQueue(server *failures.Server, stage Backend) {
	server.WatchQueues(func(ctx context.Context, _ []incident.Source) incident.Survey {
		return incident.Survey{
			Queues:   []incident.Queue{countQueue(ctx, stage)},
			Listings: []incident.Listing{{Broker: BrokerName, Complete: true}},
		}
	})
}

func countQueue(ctx context.Context, stage Backend) incident.Queue {
	q := incident.Queue{Source: incident.Source{Broker: BrokerName, Queue: stage.Queue()}}
	depth, err := stage.Depth(ctx, q.Queue)
	q.Ready, q.Consumers = incident.Numbers(depth, err)
	q.Trouble = incident.TroubleOf(err)
	q.Held, _ = incident.Numbers(stage.Depth(ctx, stage.HoldPlace(q.Queue)))
	if counter, can := stage.(optional.TotalsCounter); can {
		if totals, err := counter.Totals(ctx, q.Queue); err == nil {
			q.Totals = &totals
			q.Ready = totals.Ready.Or(q.Ready)
			q.Consumers = totals.Consumers.Or(q.Consumers)
		}
	}
	return q
}
