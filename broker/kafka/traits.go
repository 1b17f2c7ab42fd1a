package kafka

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
	return broker.Traits{
		Kind: "Kafka", Keyless: true, BinaryKeys: true,
		ConsumerGroups: true, ImplicitGroups: true, ReplayTopics: true, HidesForbidden: true,
	}
}

// Tools implements [broker.Driver].
func (b *Broker) Tools() broker.Tools {
	return broker.Tools{
		Outlets:            b,
		Serial:             b,
		LoginChecker:       b,
		Provisioner:        b,
		GrantChecker:       b,
		CheckStart:         b.CheckStart,
		QueueName:          b.QueueName,
		FailureQueueFinder: b,
		Sources:            b.Sources,
		ListsReading:       b.ListsReading,
		NewSearch:          b.newSearch,
		Surveyor:           b,
		Watcher:            b,
		Operations: queues.Tools{
			ReadSettings:     b.ReadSettings,
			Sample:           b.Sample,
			FindParkedQueues: b.FindParkedQueues,
			RetryPlace:       b.RetryPlace,
			InPlaceQueues:    b.InPlaceQueues,
			FindSuspects:     b.FindSuspects,
			CheckRemoval:     b.CheckRemoval,
			DescribeTarget:   b.DescribeTarget,
			DescribeBacklog:  b.DescribeBacklog,
			InspectMessages:  b.InspectMessages,
		},
	}
}
