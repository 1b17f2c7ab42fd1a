package queuesession

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

func costOf(kind readcost.Kind, counting readcost.Counting) readcost.Cost {
	return readcost.Of(readcost.Facts{Kind: kind, Counting: counting, Limit: optional.Counted(5)})
}

func TestNeedsConsent(t *testing.T) {
	whole := triage.Place{Queue: "orders.parked"}
	shared := triage.Place{Queue: "holdfast.parked", Of: "orders"}
	counted := costOf(readcost.OwnQueue, readcost.AlwaysCounts)
	for _, c := range []struct {
		name   string
		cost   readcost.Cost
		place  triage.Place
		intent Intent
		want   bool
	}{
		{"a read that does not count", costOf(readcost.OwnQueue, readcost.NeverCounts), whole, Browse, false},
		{"a read that counts", counted, whole, Browse, true},
		{"a removal that gives some back", counted, whole, RemoveSome, true},
		{"emptying one of Holdfast's queues", counted, whole, RemoveAll, false},
		{"taking all of one source from a shared queue", counted, shared, RemoveAll, true},
		{"emptying a queue that may have live work", costOf(readcost.AnyQueue, readcost.AlwaysCounts), whole, RemoveAll, true},
	} {
		if got := needsConsent(c.cost, c.place, c.intent); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

func TestReasonToSkip(t *testing.T) {
	harmless := costOf(readcost.DeadLetters, readcost.NeverCounts)
	counted := discoveredRead{role: queues.RoleDead, cost: costOf(readcost.DeadLetters, readcost.AlwaysCounts)}
	consumed := discoveredRead{role: queues.RoleDead, consumers: 1, cost: harmless}
	delayedHold := discoveredRead{role: queues.RoleHold, cost: readcost.Of(readcost.Facts{Counting: readcost.NeverCounts, Delays: true})}
	for _, c := range []struct {
		name  string
		read  discoveredRead
		given consent
		want  string
	}{
		{"harmless", discoveredRead{role: queues.RoleDead, cost: harmless}, noConsent, ""},
		{"a hold has a consumer of its own", discoveredRead{role: queues.RoleHold, consumers: 1, cost: harmless}, noConsent, ""},
		{"counted", counted, noConsent, "it counts as a delivery"},
		{"counted, after a yes", counted, consentToDeliveries, ""},
		{"consumed", consumed, noConsent, "somebody consumes it"},
		{"a yes about deliveries does not cover a consumer", consumed, consentToDeliveries, "somebody consumes it"},
		{"the flag covers a consumer", consumed, consentToAll, ""},
		{"a yes about deliveries does not cover a delay", delayedHold, consentToDeliveries, "the queue has delayed retry"},
		{"the flag covers a delay", delayedHold, consentToAll, ""},
	} {
		got := c.read.reasonToSkip(c.given)
		if (got == "") != (c.want == "") || !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
