package rocketmq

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
	return broker.Traits{Kind: "RocketMQ", ConsumerGroups: true}
}

// Tools implements [broker.Driver].
func (b *Broker) Tools() broker.Tools {
	return broker.Tools{
		CheckStart: b.CheckStart,
		SetFilter:  b.SetFilter,
		Surveyor:   b,
		Operations: queues.Tools{
			Sample:           b.Sample,
			FindParkedQueues: b.FindParkedQueues,
			CheckRemoval:     b.CheckRemoval,
			DescribeBacklog:  b.DescribeBacklog,
		},
	}
}
