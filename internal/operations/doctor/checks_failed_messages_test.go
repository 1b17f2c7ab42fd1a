package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// A queue is idle since somebody has last used it, if only to browse it: its messages can be much older.
func TestBrowsingDoesNotLowerTheReportedAge(t *testing.T) {
	f := healthyFacts()
	dlx(f.RabbitMQ, nil)
	q := dlq(f.RabbitMQ)
	q.Messages, q.IdleSince = 5, f.Now.Add(-26*time.Second)
	for _, found := range Examine(f).Findings {
		if found.ID == "HF027" {
			if !strings.Contains(found.Summary, "the oldest for at least 26 seconds") {
				t.Error(found.Summary)
			}
			return
		}
	}
	t.Error("HF027 was not found")
}

func TestDeliveryLimitOfAHoldQueueIsFoundWithItsRemedy(t *testing.T) {
	lifted := management.Arguments{"x-delivery-limit": -1.0}
	limit := func(n float64) management.Arguments { return management.Arguments{"delivery-limit": n} }
	for name, c := range map[string]struct {
		queue            management.Queue
		evidence, remedy string
	}{
		"a policy":           {management.Queue{Arguments: lifted, Policy: "all", Effective: limit(5), DeliveryLimit: 5}, `5, by policy "all"`, "list_policies"},
		"a policy of 0":      {management.Queue{Arguments: lifted, Policy: "all", Effective: limit(0)}, `0, by policy "all"`, "list_policies"},
		"an operator policy": {management.Queue{Arguments: lifted, Operator: "cap", Effective: limit(5), DeliveryLimit: 5}, `"cap"`, "list_operator_policies"},
		"the default":        {management.Queue{DeliveryLimit: 20}, "20, by RabbitMQ's default", "delete it"},
	} {
		f := healthyFacts()
		q := named(f.RabbitMQ, "orders.hold")
		q.Arguments, q.Effective, q.DeliveryLimit = c.queue.Arguments, c.queue.Effective, c.queue.DeliveryLimit
		q.Policy, q.Operator = c.queue.Policy, c.queue.Operator
		found := checkOf("HF028").run(f)
		if len(found) != 1 || !strings.Contains(found[0].Evidence[0], c.evidence) || !strings.Contains(strings.Join(found[0].Remedy, " "), c.remedy) {
			t.Errorf("%s: %+v", name, found)
		}
	}
}
