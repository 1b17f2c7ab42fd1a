package doctor

import (
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/topology"
)

func TestReceiptQueueAndDrainMarkAreNotFaults(t *testing.T) {
	for consumers := range int64(2) {
		f, name := healthyFacts(), topology.Namespace("holdfast").ReceiptQueue("failures")
		for _, s := range []*management.Snapshot{f.RabbitMQ, f.Before} {
			exchange(s, topology.DrainMark("orders.parked").Name, "fanout", nil)
			bind(s, "holdfast", name, name)
			q := queue(s, name, management.Arguments{topology.ArgMaxLengthBytes: float64(64 << 20)})
			q.Type, q.Members, q.Online, q.DeliveryLimit = "classic", nil, nil, 0
			q.Messages, q.Ready, q.Consumers, q.Passing = 5000, 5000, consumers, consumers
			parked := named(s, "orders.parked")
			parked.Consumers, parked.Passing = consumers, consumers
		}
		for _, found := range Examine(f).Findings {
			t.Errorf("%d drains: %s %s: %s", consumers, found.ID, found.Subject, found.Summary)
		}
		if role := f.RoleOf(named(f.RabbitMQ, name)); role != RoleBox {
			t.Errorf("the box has the role %q", role)
		}
	}
}
