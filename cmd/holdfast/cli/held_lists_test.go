package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// failForty stores one message and holds 39 with the same error, and records serve's count of them.
func (o *storeFixture) failForty() (group string) {
	o.storeFailures("the database is down")
	for i := range 39 {
		o.park("orders.hold", fmt.Sprint("held-", i), func(c *broker.Capture, m *broker.Message) {
			c.Error, c.Reason, c.Lap = "the database is down", "", 1
			m.Body = fmt.Appendf(nil, `{"order":"ORD-%d"}`, 100+i)
		})
	}
	counted := incident.Queue{Source: incident.Source{Broker: "main", Queue: "orders"}, Consumers: 1, Held: 39, HeldFailed: new(queues.CountFailed(39))}
	o.must(o.store.SourceQueues().Record(o.t.Context(), incident.Survey{Queues: []incident.Queue{counted}}))
	return broker.Fingerprint("the database is down")
}

func TestLists_have_the_held_messages(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		group := o.failForty()
		o.serve("orders.parked")
		o.waitUntil("groups", "39 held")
		o.runLine("groups", cmdutil.ExitOK, "Failed: 40 messages in 1 group")
		o.runLine("groups -o csv", cmdutil.ExitOK, group+",1,", ",39,40\r\n")
		o.runLine("groups show "+group, cmdutil.ExitOK, "40 failed messages, of which 39 are held")
		o.runLine("messages", cmdutil.ExitOK, "21 of 40 messages shown", "replay upto:1 --dry-run")
		o.runLine("replay upto:1 --dry-run", cmdutil.ExitOK, "would replay 40 messages")
		o.runLine("messages -o json", cmdutil.ExitOK, `"type":"held"`, `"matching":{"n":1}`, `"failed":40`, `"held":39`)
		if n := strings.Count(o.runLine("messages -o csv", cmdutil.ExitOK).out, ",held,"); n != 39 {
			t.Errorf("the file has %d held messages", n)
		}

		found := o.runLine("messages ORD-107", cmdutil.ExitOK, "held-7", "1 of 1 message shown")
		key := regexp.MustCompile(`show (\w+)`).FindStringSubmatch(found.errOut)[1]
		o.runLine("show "+key, cmdutil.ExitOK, "ORD-107", "orders.hold", "id:"+key)
		o.runLine("replay id:"+key+" --dry-run", cmdutil.ExitOK, "would replay 1 message")
		o.wantDepth("orders.hold", 39)
	})
}

func TestLists_name_the_held_messages_that_no_serve_reads(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		group := o.failForty()
		const gap = "39 held messages of orders were not read"
		o.runLine("groups", cmdutil.ExitOK, "Failed: 40 messages, 1 of them in 1 group", gap)
		o.runLine("messages", cmdutil.ExitOK, "1 of 40 messages shown", gap)
		o.runLine("messages ORD-107", cmdutil.ExitOK, "not everything was read", gap)
		for _, line := range []string{"groups show " + group, "groups -o csv", "messages -o csv"} {
			o.runLine(line, cmdutil.ExitOK, gap)
		}
	})
}
