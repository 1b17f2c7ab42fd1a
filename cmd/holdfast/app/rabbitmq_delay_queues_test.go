package app

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

func TestListRabbitMQ_tells_retries_from_scheduled_messages(t *testing.T) {
	for name, isRetry := range map[string]bool{"orders.retry.10s": true, "orders-backoff": true, "orders.scheduled": false} {
		facts := lookAtRabbitMQ(management.Queue{Name: "orders", Consumers: 1}, management.Queue{
			Name: name, Messages: 5,
			Arguments: management.Arguments{"x-message-ttl": 1000.0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"},
		}).Facts
		list := rabbitMQList{facts: facts, delays: facts.DelayQueues("/")}
		got := list.describe(&facts.RabbitMQ.Queues[1])
		counted := got.Role == queues.RoleRetry && got.OnlySource() == "orders"
		named := got.Role == "" && got.DelaysFor == "orders"
		if counted != isRetry || named == isRetry {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
