package rabbitmq

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

var (
	_ broker.Broker    = (*Broker)(nil)
	_ broker.Publisher = (*Broker)(nil)
	_ broker.Drainer   = (*Broker)(nil)
)

// Traits implements [broker.Driver].
func (b *Broker) Traits() broker.Traits {
	traits := broker.Traits{Kind: optional.KindRabbitMQ, ManagementAPI: true, DefaultExchange: true, SweepsHolds: true, UserIDs: true}
	if b.endpoint != nil { // the zero Broker states the traits of its kind
		traits.VirtualHost = b.endpoint.vhost
	}
	return traits
}

// Tools implements [broker.Driver].
func (b *Broker) Tools() broker.Tools {
	return broker.Tools{
		Outlets:      b,
		Serial:       b,
		LoginChecker: b,
		Watcher:      b,
		Operations: queues.Tools{
			FindParkedQueues: b.FindParkedQueues,
			RetryPlace:       b.RetryPlace,
			RetryPlaces:      b.RetryPlaces,
			FindSuspects:     b.FindSuspects,
			DescribeTarget:   b.DescribeTarget,
			ClusterName:      b.ClusterName,
		},
	}
}
