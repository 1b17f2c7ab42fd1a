package rabbitmq

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// DescribeTarget adds what AMQP shows about a queue's limits to t. Holdfast calls it before a replay, to check that the
// target would not drop the messages.
func (b *Broker) DescribeTarget(ctx context.Context, t *queues.Target) error {
	found, err := b.declared(ctx, t.Name)
	if t.MaxLength == nil && found.maxLength > 0 {
		t.MaxLength = new(int64(found.maxLength))
	}
	if t.DriverOnly { // the caller has no other source of facts
		t.Unknown = "its policies show only in the management API, which was not asked"
	}
	// Without the management API, nobody can say where a dead-letter exchange leads.
	t.DeadLettersUnknown = t.Unknown != "" && found.deadLetters && found.expires == 0
	return err
}

// declared returns a queue's type and arguments, perhaps from the cache.
func (b *Broker) declared(ctx context.Context, queue string) (queueInfo, error) {
	if err := b.acquire(); err != nil {
		return queueInfo{}, err
	}
	defer b.connUsers.Done()
	c, err := b.consume.get(ctx)
	if err != nil {
		return queueInfo{}, err
	}
	return b.queueInfos.get(ctx, c, queue)
}
