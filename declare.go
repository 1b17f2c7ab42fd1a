package holdfast

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
)

// Declaration describes a queue that Holdfast creates if it is missing. Its fields are
// Bindings and, for RabbitMQ, Arguments. See [broker.Declaration].
type Declaration = broker.Declaration

// Binding routes the messages of an Exchange that match a Key to a queue. See [broker.Binding].
type Binding = broker.Binding

// declaration returns Declare, for a queue that can keep the order that c asks for.
func (c ConsumerConfig) declaration() *Declaration {
	if c.Declare == nil || !c.StrictOrder {
		return c.Declare
	}
	d := *c.Declare
	d.Ordered = true
	return &d
}

// declare creates what is missing of d, unless d is nil.
func declare(ctx context.Context, b any, queue string, d *Declaration) error {
	if d == nil {
		return nil
	}
	declarer, ok := b.(broker.Declarer)
	if !ok {
		return fmt.Errorf("%w: Holdfast declares queues only on RabbitMQ, Kafka and JetStream: create yours with the broker's own tools", broker.ErrUnsupported)
	}
	return declarer.Declare(ctx, queue, *d)
}
