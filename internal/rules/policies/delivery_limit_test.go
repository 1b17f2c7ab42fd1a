package policies

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

func TestDeliveryLimit(t *testing.T) {
	argument := func(n float64) management.Arguments { return management.Arguments{"x-delivery-limit": n} }
	policy := func(n float64) management.Arguments {
		return management.Arguments{"delivery-limit": n, "max-length": 9.0}
	}
	all := []management.Policy{{Name: "all", Priority: 3, Definition: policy(5)}, {Name: "host", Operator: true, Definition: policy(5)}}
	var rabbitMQ3 optional.Count
	rabbitMQ4 := optional.Counted(20)
	for name, c := range map[string]struct {
		queue         management.Queue
		brokerDefault optional.Count
		limit         int64
		cure          string
	}{
		"the default":            {management.Queue{}, rabbitMQ4, 20, `'^a\.dlq$' '{"delivery-limit":-1}'`},
		"without a shell":        {management.Queue{VHost: "/"}, rabbitMQ4, 20, `virtual host /, name unlimited-a.dlq, pattern '^a\.dlq$', apply to Quorum Queues, priority 1, definition delivery-limit = -1 (Number)`},
		"unlimited":              {management.Queue{Arguments: argument(-1), DeliveryLimit: -1}, rabbitMQ4, -1, ""},
		"a new policy beats -1":  {management.Queue{Arguments: argument(-1), DeliveryLimit: -1, Policy: "all", Effective: policy(5)}, rabbitMQ4, 5, `--priority 4 unlimited-a.dlq '^a\.dlq$' '{"delivery-limit":-1,"max-length":9}'`},
		"an argument beats -1":   {management.Queue{Arguments: argument(0), Effective: policy(-1)}, rabbitMQ4, 0, "no policy can lift"},
		"an operator policy":     {management.Queue{Operator: "host", Effective: policy(5)}, rabbitMQ4, 5, `operator policy "host"`},
		"none on RabbitMQ 3":     {management.Queue{}, rabbitMQ3, -1, ""},
		"-1 on RabbitMQ 3":       {management.Queue{Arguments: argument(-1)}, rabbitMQ3, 0, "replace the queue"},
		"a policy on RabbitMQ 3": {management.Queue{Policy: "all", Effective: policy(5)}, rabbitMQ3, 5, "exempt the queue"},
	} {
		c.queue.Name = "a.dlq"
		limit := DeliveryLimit(&c.queue, c.brokerDefault).Or(-1)
		if cure := LiftDeliveryLimit(&c.queue, all, c.brokerDefault); limit != c.limit || !strings.Contains(cure, c.cure) {
			t.Errorf("%s: the limit is %d; %s", name, limit, cure)
		}
	}
}

func TestTooLowForHold(t *testing.T) {
	for limit, tooLow := range map[float64]bool{-1: false, 0: true, 1: true, 2: false} {
		for _, name := range []string{"orders.hold", "orders.parked"} {
			got := TooLowForHold(&management.Queue{Name: name, Policy: "all", Effective: management.Arguments{"delivery-limit": limit}})
			if strings.Contains(got, `policy "all"`) != (tooLow && name == "orders.hold") {
				t.Errorf("%s with a limit of %v: %q", name, limit, got)
			}
		}
	}
}
