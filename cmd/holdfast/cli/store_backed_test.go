package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
)

func TestDrained_queues_are_read_from_the_store(t *testing.T) {
	o := newStoreFixture(t)
	o.storeUsualFailures()
	o.park("orders.dlq", "on-the-broker")
	o.runLine("parked", cmdutil.ExitOK, "orders: 5 failed", "holdfast replay ")
	o.runLine("parked orders --field odd=1", cmdutil.ExitOK, "orders: 5 failed", "   2  ", "its messages are in the failure store")
	o.runLine("peek orders --limit 1", cmdutil.ExitOK, "ORD-1", "1 of 4 shown")
	o.runLine("export orders --error file", cmdutil.ExitOK, "c0000004", "exported 1 message")
	o.runLine("audit --output json --limit 1", cmdutil.ExitOK, `"action":"export started","count":1`)
	o.runLine("replay --group "+broker.Fingerprint("bank down"), cmdutil.ExitOK, "replayed 1")
	o.vars["HOLDFAST_BROKER"] = "nats://h" // which cannot list its queues
	o.runLine("parked", cmdutil.ExitOK, "at least 4 failed", "only the queues of the failure store")
	o.runLine("replay --group "+broker.Fingerprint("elsewhere"), cmdutil.ExitIncomplete)
}

func TestDrained_queues_never_seem_empty(t *testing.T) {
	o := newStoreFixture(t)
	bank, _ := o.storeUsualFailures()
	other := storeFixtureAt(t, filepath.Join(t.TempDir(), "other.db")).vars["HOLDFAST_STORE"]
	for url, code := range map[string]int{"": cmdutil.ExitIncomplete, other: cmdutil.ExitIncomplete, "postgres://u:secret@127.0.0.1:1/x": cmdutil.ExitUnreachable} {
		o.vars["HOLDFAST_STORE"] = url
		for _, line := range []string{
			"parked", "parked orders", "peek orders", "show orders x", "export orders", "replay orders", "discard orders --yes", "edit orders x", "answer orders x --body y",
			"replay --group " + bank, "export --group " + bank, "discard --yes --group " + bank,
		} {
			want := code
			if strings.Contains(line, "--group") { // it goes on with the other queues
				want = cmdutil.ExitIncomplete
			}
			r := o.runLine(line, want, "a failure store has taken the messages of orders.parked", "HOLDFAST_STORE")
			if said := r.out + r.errOut; strings.Contains(said, "no failed messages") || strings.Contains(said, "nothing matches") || strings.Contains(said, "nothing to") {
				t.Errorf("%s: %s", line, said)
			}
		}
	}
}

func TestDrained_messages_on_their_way_are_not_denied(t *testing.T) {
	o := newStoreFixture(t)
	o.park("orders.parked", "unread")
	o.drainOnce("orders.parked")
	o.runLine("parked orders", cmdutil.ExitIncomplete, "on their way")
	o.runLine("parked", cmdutil.ExitIncomplete, "on their way")
	o.storeFailures("x")
	o.park("orders.parked", "left-behind")
	o.runLine("parked orders", cmdutil.ExitOK, "1 message that the store has not taken yet")
	o.runLine("export orders", cmdutil.ExitIncomplete)
	o.runLine(o.suggestedCommand(o.runLine("parked orders --no-store", cmdutil.ExitOK), "show"), cmdutil.ExitOK, "left-behind")
	o.runLine("replay orders --no-store", cmdutil.ExitOK, "replayed 1", "--no-store leaves them out")
	o.must(o.Undrain(t.Context(), "orders.parked"))
	o.runLine("parked orders", cmdutil.ExitOK, "orders: 2 failed")
	o.runLine("discard orders", cmdutil.ExitIncomplete, "another broker or virtual host")
}

func TestDrained_other_queues_need_no_database(t *testing.T) {
	o := newStoreFixture(t)
	_, err := o.store.Intake(t.Context(), "main", "orders.parked") // as after a give-back
	o.must(err)
	empty := filepath.Join(t.TempDir(), "service.db")
	o.must(os.WriteFile(empty, nil, 0o600))
	for _, url := range []string{o.vars["HOLDFAST_STORE"], "sqlite:" + empty, "postgres://u:secret@127.0.0.1:1/x", "mysql://u:secret@127.0.0.1:1/"} {
		o.vars["HOLDFAST_STORE"], o.vars["DATABASE_URL"] = "", url
		o.park("orders.parked", "a")
		o.runLine("parked orders", cmdutil.ExitOK, "orders: 1 failed")
		o.runLine("replay orders", cmdutil.ExitOK, "replayed 1")
	}
}

func TestDrained_verbs_suggest_a_plan_of_the_same_messages(t *testing.T) {
	o := newStoreFixture(t)
	bank, file := o.storeUsualFailures()
	o.runLine("groups join "+file+" "+bank, cmdutil.ExitOK)
	cases := []struct {
		line, says string
		want       []int64
	}{
		{"replay orders --rate 5 --refuse-keys 'invite.*'", "place:orders.parked queue:orders upto:4 --rate 5 --refuse-keys 'invite.*'", []int64{1, 2, 3, 4}},
		{"replay orders --limit 2 --since 1h", "upto:2", []int64{1, 2}},
		{"replay --group " + bank, "", []int64{1, 2, 3}},
		{"discard orders --field odd=1 --yes", "--discard", []int64{1, 3}},
		{"discard orders --error fil --yes", "--discard", []int64{4}},
		{"edit orders c0000002 --set-header 'a=b c'", "number:2 queue:orders --edit", []int64{2}},
	}
	for i, c := range cases {
		cases[i].line = o.suggestedCommand(o.runLine(c.line, cmdutil.ExitIncomplete, "nothing was done", c.says), "plan new")
	}
	o.storeFailures("bank 3 is down")
	for i, c := range cases {
		o.runLine(c.line, cmdutil.ExitOK)
		items, err := o.store.Plans.Items(t.Context(), int64(i+1), false, failures.Paging{})
		if !slices.EqualFunc(items.Items, c.want, func(item failures.Item, n int64) bool { return item.Number == n }) {
			t.Errorf("%s has %v, want %v (%v)", c.line, items.Items, c.want, err)
		}
		o.want(o.run("plan", "cancel", fmt.Sprint(i+1)), cmdutil.ExitOK)
	}
	o.runLine("replay orders --to origin", cmdutil.ExitIncomplete, "queues only")
	o.runLine("discard orders --error ORD", cmdutil.ExitIncomplete, "no failed message fits")
	o.runLine("replay orders --output json", cmdutil.ExitIncomplete, `"type":"result"`)
}

func TestDrained_export_suggests_a_removal_that_writes_the_file(t *testing.T) {
	o := newStoreFixture(t)
	o.storeUsualFailures()
	file := filepath.Join(t.TempDir(), "kept")
	refusal := o.runLine("export orders --error fil --remove --file "+file, cmdutil.ExitIncomplete, "nothing was done")
	o.runLine(o.suggestedCommand(refusal, "export"), cmdutil.ExitOK, "discarded 1")
	if kept, err := os.ReadFile(file); !strings.Contains(string(kept), "c0000004") {
		t.Errorf("the file has %q (%v)", kept, err)
	}
}

func TestDrained_requests_are_answered_by_a_plan(t *testing.T) {
	o := newStoreFixture(t)
	o.storeUsualFailures()
	o.DeclareQueue("replies")
	o.runLine("answer orders c0000002 --body {}", cmdutil.ExitIncomplete, "start holdfast serve")
	o.serve("orders.parked")
	o.runLine("answer orders c0000002 --body {}", cmdutil.ExitOK, "answered 1")
	o.runLine("peek x --from replies", cmdutil.ExitOK, "{}")
}

func TestDrained_verbs_suggest_no_plan_for_an_id_that_different_messages_have(t *testing.T) {
	o := newStoreFixture(t)
	o.park("orders.parked", "one-event")
	o.park("orders.parked", "one-event", func(_ *broker.Capture, m *broker.Message) { m.Headers["tenant"] = "globex" })
	o.storeFailures()
	for _, line := range []string{"discard orders --id one-event", "replay orders --id one-event", "edit orders one-event --set-header a=b"} {
		o.runLine(line, cmdutil.ExitIncomplete, "nothing was done", "have the same id")
	}
	o.runLine("peek orders --id one-event", cmdutil.ExitOK, "2 of 2 shown")
	o.runLine("discard orders --id #2", cmdutil.ExitIncomplete, "plan new number:2 --discard")
}

// consumedBroker shows a consumer on each queue, as RabbitMQ does while serve drains it.
type consumedBroker struct{ *membroker.Broker }

func (b consumedBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, err := b.Broker.Depth(ctx, queue)
	depth.Consumers = 1
	return depth, err
}

func TestDrained_serve_is_not_taken_for_another_consumer(t *testing.T) {
	o := newStoreFixture(t)
	o.park("orders.dlq", "a")
	o.drainOnce("orders.dlq")
	o.vars["HOLDFAST_STORE"] = ""
	o.env.Open = func(context.Context, app.Config) (app.Broker, error) { return consumedBroker{o.Peer()}, nil }
	for _, verb := range []string{"parked", "peek", "replay", "discard --yes"} {
		o.runLine(verb+" orders.dlq", cmdutil.ExitIncomplete, "a failure store has taken the messages of orders.dlq")
	}
	o.runLine("discard orders.dlq --yes --no-store", cmdutil.ExitUsage, "somebody consumes")
}

func TestDrained_queue_still_has_a_summary(t *testing.T) {
	o := newStoreFixture(t)
	o.DeclareQueue("bills")
	o.DeclareQueue("bills.dlq")
	o.park("bills.dlq", "a")
	o.drainOnce("bills.dlq")
	o.vars["HOLDFAST_STORE"] = ""
	o.env.Open = func(context.Context, app.Config) (app.Broker, error) { return consumedBroker{o.Peer()}, nil }
	o.runLine("queue show bills", cmdutil.ExitOK, "bills: ? failed")
}
