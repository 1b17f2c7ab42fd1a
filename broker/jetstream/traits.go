package jetstream

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

var (
	_ broker.Broker    = (*Broker)(nil)
	_ broker.Publisher = (*Broker)(nil)
	_ broker.Drainer   = (*Broker)(nil)
)

// Traits implements [broker.Driver].
func (*Broker) Traits() broker.Traits {
	return broker.Traits{Kind: "NATS", ConsumerGroups: true}
}

// Tools implements [broker.Driver].
func (b *Broker) Tools() broker.Tools {
	return broker.Tools{
		Outlets:            b,
		Serial:             b,
		LoginChecker:       b,
		ExpectConsumer:     b.ExpectConsumer,
		FailureQueueFinder: b,
		Sources:            b.Sources,
		SourcesOf:          b.SourcesOf,
		BlindSpots:         b.BlindSpots,
		NewSearch:          b.newSearch,
		Surveyor:           b,
		Watcher:            b,
		Operations: queues.Tools{
			ReadSettings:     b.ReadSettings,
			QueuesNamed:      b.QueuesNamed,
			Sample:           b.Sample,
			UnreadStreams:    b.unreadStreams,
			FindParkedQueues: b.FindParkedQueues,
			RetryPlace:       b.RetryPlace,
			FindSuspects:     b.FindSuspects,
			CheckRemoval:     b.CheckRemoval,
			DescribeBacklog:  b.DescribeBacklog,
			InspectMessages:  b.InspectMessages,
			PlanTakeover:     b.PlanTakeover,
		},
	}
}
