package gcppubsub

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
	return broker.Traits{Kind: "Google Cloud Pub/Sub", Billed: true, Keyless: true}
}

// Tools implements [broker.Driver].
func (b *Broker) Tools() broker.Tools {
	return broker.Tools{
		Serial:             b,
		Provisioner:        b,
		GrantChecker:       b,
		CheckStart:         b.CheckStart,
		QueueName:          b.QueueName,
		ResolveQueue:       b.ResolveQueue,
		OtherSpellings:     b.OtherSpellings,
		FailureQueueFinder: b,
		NewSearch:          b.newSearch,
		Surveyor:           b,
		DescribeQueue:      b.DescribeQueue,
		Operations: queues.Tools{
			ReadSettings:     b.ReadSettings,
			QueuesNamed:      b.QueuesNamed,
			ReadParkedAge:    b.ReadParkedAge,
			FindParkedQueues: b.FindParkedQueues,
			InspectMessages:  b.InspectMessages,
		},
	}
}
