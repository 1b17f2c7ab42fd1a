package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// A command that names queues lets the store select. It must take no message that it would leave on a broker.

func (o *storeFixture) storeQueue(queue string) {
	o.t.Helper()
	o.drainOnce(queue)
	o.must(o.store.CatchUp(o.t.Context()))
}

// wantDiscarded runs a discard, checks which messages it has taken, and undoes it.
func (o *storeFixture) wantDiscarded(words string, want ...int64) {
	o.t.Helper()
	code := cmdutil.ExitOK
	if len(want) == 0 {
		code = cmdutil.ExitIncomplete
	}
	r := o.runLine("discard --yes --why x "+words, code)
	got, err := o.store.Messages.Numbers(o.t.Context(), "state:discarded", 0)
	o.must(err)
	if !slices.Equal(got, want) {
		o.t.Errorf("discard %s takes %v, want %v", words, got, want)
	}
	if len(got) > 0 {
		o.runLine(o.suggestedCommand(r, "plan undo"), cmdutil.ExitOK)
	}
}

func TestStoreSelection_takes_any_number_of_exact_matches(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		const pairs = storebackend.MaxNumbersInFilter + 1
		for i := range 2 * pairs {
			o.park("orders.parked", fmt.Sprint("order-", i), func(_ *broker.Capture, m *broker.Message) {
				m.Body = []byte([]string{`{"qty":5}`, `{"qty":5.0}`}[i%2])
			})
		}
		o.storeFailures()
		o.runLine("discard orders --field qty=5 --dry-run", cmdutil.ExitOK, "would discard 201 stored", "this leaves 201 messages that other commands select")
		o.runLine("replay orders --field qty=5 --dry-run", cmdutil.ExitOK, "would replay 402 stored")
		refusal := o.runLine("discard orders --field qty=5 --limit 3", cmdutil.ExitIncomplete, "body.qty:=5", "--limit 3")
		o.runLine(o.suggestedCommand(refusal, "plan new"), cmdutil.ExitOK, "discard of 3 messages")
	})
}

func TestStoreSelection_is_no_wider_than_on_a_broker(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		bank, file := o.storeUsualFailures() // 1 to 4
		o.park("orders.parked", "Mixed", func(_ *broker.Capture, m *broker.Message) { m.ID = "shipment00000000001" })
		o.must(o.Publish(t.Context(), broker.Target{Queue: "orders.parked"}, &broker.Message{Body: []byte("undated")}))
		o.storeFailures()
		o.runLine("groups join "+file+" "+bank, cmdutil.ExitOK)

		o.wantDiscarded("orders --group "+bank, 1, 2, 3)
		o.wantDiscarded("orders group:"+bank, 1, 2, 3)
		o.wantDiscarded("orders group:"+bank+" group:"+file, 1, 2, 3, 4)
		o.wantDiscarded("group:"+bank, 1, 2, 3, 4) // a filter alone follows the join
		o.wantDiscarded("orders --since 1h", 1, 2, 3, 4)
		o.wantDiscarded("orders --since 2h since:1h", 1, 2, 3, 4)
		o.wantDiscarded("orders --id mixed")
		o.wantDiscarded("orders --id Mixed --id #2", 2, 5)
		o.wantDiscarded("orders --id shipment")
		o.wantDiscarded("orders id:shipment")
		o.wantDiscarded("orders --limit 2", 1, 2)
	})
}

func TestStoreSelection_keeps_to_the_named_queues(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		for i, source := range []string{"a/audit", "*/audit", "b"} {
			o.DeclareQueue(source)
			o.park("orders.dlq", fmt.Sprint("letter-", i), func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = source })
		}
		o.storeQueue("orders.dlq")
		o.storeFailures("elsewhere")
		o.wantDiscarded("--from orders.dlq a/audit", 1)
		o.wantDiscarded("--from orders.dlq '*/audit'", 2)
		o.wantDiscarded("--from orders.dlq a/audit --filter queue:b")
		o.wantDiscarded("--from orders.dlq a/audit b --filter 'queue:*'", 1, 3)
		o.wantDiscarded("orders --filter place:orders.dlq")
		o.runLine("discard --from orders.dlq a/audit --filter queue:=b --yes --why x", cmdutil.ExitUsage, "either")
	})
}

func TestStoreSelection_leaves_a_letter_whose_route_leads_to_others(t *testing.T) {
	o := newStoreFixture(t)
	in, err := o.store.Intake(t.Context(), "main", "orders.dlq")
	o.must(err)
	for _, bound := range [][]string{{"mail", "bills"}, {"mail", "sms"}} {
		headers := map[string]any{"x-exception-message": "no rate", "x-original-exchange": "shop", "x-original-routingKey": bound[1]}
		o.must(o.Publish(t.Context(), broker.Target{Queue: "orders.dlq"}, &broker.Message{Headers: headers, Body: []byte(bound[1])}))
	}
	ctx, stop := context.WithCancel(t.Context())
	_ = o.Drain(ctx, "orders.dlq", broker.Batch{Messages: 1, Bytes: 1 << 20}, func(ctx context.Context, one []*broker.Stored) error { // stop ends it
		body := string(one[0].Message.Body)
		one[0].Native = dlqformat.WithBoundQueues(one[0].Native, []string{"mail", body})
		o.must(in.Keep(ctx, one))
		if body == "sms" {
			stop()
		}
		return nil
	})
	stop()
	o.must(o.store.CatchUp(t.Context()))
	o.DeclareQueue("bills")
	o.wantDiscarded("--from orders.dlq bills", 1)
}

func TestStoreSelection_sees_hidden_values_in_the_database(t *testing.T) {
	o := newStoreFixture(t)
	o.storeCard()
	o.storeFailures("bank down", "bank down")
	o.wantDiscarded("orders --field card=4111-2222", 1)
	o.wantDiscarded("orders --header customer=Meyerhofer", 1)
	o.wantDiscarded("orders --error 4111", 1)
	o.wantDiscarded("orders --filter Meyerhofer", 1)
	o.wantDiscarded("orders --filter 'NOT Meyerhofer'", 2, 3)
	o.wantDiscarded("orders --error bank", 2, 3)
	o.wantUnsaid(o.runLine("plan list --output json", cmdutil.ExitOK, "error:=bank"), "4111-2222", "Meyerhofer")

	for i := range storebackend.MaxNumbersInFilter {
		o.park("orders.parked", fmt.Sprint("paid-", i), func(_ *broker.Capture, m *broker.Message) { m.Body = []byte(`{"card":"4111-2222"}`) })
	}
	o.storeFailures()
	o.runLine("discard orders --field card=4111-2222 --dry-run", cmdutil.ExitIncomplete, "201 messages", "such as a hidden value", "--limit 200")
	o.runLine("discard orders --field card=4111-2222 --dry-run --limit 200", cmdutil.ExitOK, "would discard 200")
}

func TestStoreSelection_names_the_plan_that_has_the_messages(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		o.serve("orders.parked")
		o.runLine("plan new queue:orders --why first", cmdutil.ExitOK)
		refusal := o.runLine("replay orders --why again --yes", cmdutil.ExitIncomplete, "4 in plan 1", "holdfast plan cancel 1")
		o.runLine("replay orders --dry-run", cmdutil.ExitOK, "4 in plan 1", "holdfast plan cancel 1")
		o.wantUnsaid(o.runLine("parked orders", cmdutil.ExitOK, "plan 1, a replay with 4 messages to go", "holdfast plan show 1"), "holdfast replay")

		o.runLine(o.suggestedCommand(refusal, "plan cancel"), cmdutil.ExitOK)
		o.runLine("parked orders", cmdutil.ExitOK, "holdfast replay")
		o.runLine("replay orders --why fixed --yes", cmdutil.ExitOK) // its trial waits, because there is no consumer
		o.runLine("replay orders --why again --yes --limit 100", cmdutil.ExitIncomplete, "a replay already has them: holdfast plan show 3")
	})
}

func TestQuestions_name_each_queue_and_the_rate(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.DeclareQueue("bills")
		o.park("orders.parked", "bill", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "bills" })
		o.storeFailures("bank down")
		o.serve("orders.parked")
		o.runLine("plan new queue:bills --discard --why x", cmdutil.ExitOK, "queues       bills")
		o.terminal()
		ask := func(line, question string) {
			t.Helper()
			o.want(o.runWith("n\n", strings.Fields(line)...), cmdutil.ExitIncomplete, question+" [y/N]")
		}
		ask("plan start 1", `Start plan 1, discard of 1 message of bills (anna: "x")?`)
		o.runLine("plan cancel 1", cmdutil.ExitOK)
		ask("discard error:bank --why x", "Discard 2 messages of bills, orders?")
		ask("discard error:bank --why x --limit 1", "Discard 1 message of bills?")
		ask("replay error:bank --why x --rate 20", "Replay 2 messages to bills, orders, at most 20 a second?")
	})
}

func TestParked_counts_all_stored_messages(t *testing.T) {
	o := newStoreFixture(t)
	o.parkMany(cmdutil.DefaultListLimit)
	o.storeFailures("no such file")
	o.waiting[2].Sources = []string{"orders"}
	o.hold("held", func(*broker.Capture) {})
	o.watchOrders(1, 1)
	o.wantUnsaid(o.runLine("parked orders", cmdutil.ExitOK, "10,002 failed", "10,000  bank down", "no such file", "held"), "not looked at")
	o.wantUnsaid(o.runLine("parked orders --error file", cmdutil.ExitOK, "1  no such file"), "not looked at")
	o.runLine("parked orders --limit 5", cmdutil.ExitOK, "9996 more were not looked at")
}

func TestParked_takes_an_existing_queue_for_no_filter(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for _, name := range []string{"a=b", "x$(y)=<"} {
		f.DeclareQueue(name)
		f.DeclareQueue(name + ".parked")
		f.park(name+".parked", "one", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = name })
		f.want(f.run("parked", name), cmdutil.ExitOK, name+": 1 failed")
	}
	f.want(f.run("parked", "tenant=acme"), cmdutil.ExitOK)
}
