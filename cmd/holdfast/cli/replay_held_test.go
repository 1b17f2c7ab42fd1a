package cli

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

func (f *fake) hold(id string, change func(*broker.Capture)) {
	f.park("orders.hold", id, func(c *broker.Capture, _ *broker.Message) {
		c.Error = "the database is down"
		c.Reason = ""
		c.Lap = 1
		change(c)
	})
}

func TestReplay_returns_what_was_held_after_its_last_attempt(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.holdOutage("the database is down")
	f.hold("braked", func(c *broker.Capture) { c.Attempt, c.Lap = 1, 0 })
	f.hold("other-error", func(c *broker.Capture) { c.Error = "no such customer" })
	group := broker.Fingerprint("the database is down")
	f.want(f.run("replay", "orders", "--group", group, "--dry-run"), cmdutil.ExitOK, "   7  the database is down", "would replay 7 of 8")
	f.wantDepth("orders", 0)
	f.want(f.run("replay", "orders", "--group", group, "--limit", "3"), cmdutil.ExitOK, "   3  the database is down", "replayed 3,")
	f.wantDepth("orders", 3)
	f.waiting[2].Sources = []string{"orders"}
	f.want(f.run("replay", "--group", group), cmdutil.ExitOK, "replayed 4")
	f.wantDepth("orders", 7)
	f.wantDepth("orders.hold", 1)
	f.want(f.run("replay", "orders", "--id", "other-error"), cmdutil.ExitOK, "replayed 1")
	f.wantDepth("orders.hold", 0)
}

func TestReplay_leaves_what_a_handler_has_asked_to_hold(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.hold("by-verdict", func(c *broker.Capture) { c.Attempt = 1 })
	f.hold("refused", func(c *broker.Capture) { c.Lap, c.RefusedSince = 0, now })
	f.want(f.run("replay", "orders"), cmdutil.ExitOK, "this leaves 2 held messages in orders.hold", "holdfast resume orders\n")
	f.wantDepth("orders.hold", 2)
}

func TestReplay_neither_redirects_nor_changes_a_held_message(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"--to-queue orders.dlq", "--to origin", "--set body.id=x"} {
		f := newFake(t)
		f.holdOutage("down")
		f.Bind("shop", "orders.created", "orders")
		r := f.run(strings.Fields("replay orders " + flags)...)
		f.want(r, r.code, "this leaves 5 held messages", "holdfast replay "+strings.Replace(flags, "body.id=x", "'body.id=x'", 1)+" --from orders.hold orders")
		f.wantDepth("orders.hold", 5)
	}
}

func TestReplay_that_is_declined_or_names_a_place_leaves_the_hold(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.holdOutage("down")
	f.want(f.terminal().runWith("n\n", "replay", "orders"), cmdutil.ExitIncomplete, "Replay 6 messages to orders?", "nothing was done")
	f.want(f.run("replay", "orders", "--id", "#1", "--yes"), cmdutil.ExitOK, "replayed 1")
	f.want(f.run("replay", "orders", "--from", "orders.parked", "--yes"), cmdutil.ExitOK)
	f.wantDepth("orders.hold", 5)
}

func TestDiscard_names_the_held_messages_that_it_leaves(t *testing.T) {
	o := newStoreFixture(t)
	o.holdOutage("the database is down")
	o.hold("other-error", func(c *broker.Capture) { c.Error = "no such customer" })
	r := o.runLine("discard orders --error database --yes", cmdutil.ExitOK, "discarded 1,", "this leaves 5 held messages in orders.hold")
	o.wantDepth("orders.hold", 6)
	o.runLine(o.suggestedCommand(r, "discard")+" --yes", cmdutil.ExitOK, "discarded 5")
	o.wantDepth("orders.hold", 1)
}

func TestPlans_name_the_held_messages(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeFailures("the database is down")
		o.hold("held", func(*broker.Capture) {})
		o.watchOrders(1, 1)
		o.runLine("replay orders --dry-run --limit 1", cmdutil.ExitOK, "this leaves 1 held message", "holdfast resume --limit 1 orders\n")
		o.runLine("replay error:database --dry-run", cmdutil.ExitOK, "leaves what is held", "1 held message of orders", "holdfast resume --filter error:database orders\n")
		o.runLine("replay orders --dry-run --rate 5", cmdutil.ExitOK, "holdfast resume --rate 5 orders\n")
		r := o.runLine("discard error:database --dry-run", cmdutil.ExitOK, "leaves what is held", "1 held message of orders")
		o.wantUnsaid(o.runLine("replay queue:bills --dry-run", cmdutil.ExitOK), "held")
		o.runLine(o.suggestedCommand(r, "discard")+" --yes", cmdutil.ExitOK, "discarded 1")
		o.wantDepth("orders.hold", 0)
	})
}

// Two brokers have a queue orders. Each holds messages with an error of which the store has none.
func TestCommands_on_the_store_name_the_held_messages_of_each_broker(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		south := o.serveTwoBrokers()
		south.hold("south-1", func(*broker.Capture) {})
		south.hold("south-2", func(*broker.Capture) {})
		o.hold("main-1", func(*broker.Capture) {})
		o.hold("other-error", func(c *broker.Capture) { c.Error = "no such customer" })
		o.must(o.store.SourceQueues().Record(t.Context(), incident.Survey{Queues: []incident.Queue{
			{Source: incident.Source{Broker: "main", Queue: "orders"}, Consumers: 1, Held: 2},
			{Source: incident.Source{Broker: "south", Queue: "orders"}, Consumers: 1, Held: 2},
		}}))
		o.waitUntil("groups", "(held on south)")
		o.runLine("groups", cmdutil.ExitOK, "2  -       (held on main)", "2  -       (held on south)")
		o.wantUnsaid(o.runLine("messages database", cmdutil.ExitOK, "south-1"), "held and retrying messages")

		group := "group:" + broker.Fingerprint("the database is down")
		both := []string{"orders on main has 1 held message,", "orders on south has 2 held messages,"}
		o.runLine("export error:database", cmdutil.ExitOK, both...)
		o.runLine("discard "+group+" --dry-run", cmdutil.ExitIncomplete, append(both, "are held, and none is stored", "broker south in HOLDFAST_BROKER", "--from orders.hold orders")...)
		o.want(o.run("plan", "new", "--discard", "error:database", "--why", "tests"), cmdutil.ExitIncomplete, both...)

		r := o.runLine("discard error:database broker:main --dry-run", cmdutil.ExitOK, both[0])
		o.wantUnsaid(r, "on south")
		o.runLine(o.suggestedCommand(r, "discard")+" --yes", cmdutil.ExitOK, "discarded 1")
		o.wantDepth("orders.hold", 1)
	})
}

func TestSummary_is_the_same_in_parked_and_queue(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.waiting[2].Sources = []string{"orders"}
	f.waiting[3].Sources = []string{"orders"}
	f.parkMany(2)
	f.publishWork("orders")
	f.hold("held", func(c *broker.Capture) { c.FailedAt = now.Add(-time.Minute) })
	const headline = "orders: 3 failed, ? retrying, 1 waiting\n"
	f.want(f.run("parked", "orders"), cmdutil.ExitOK, headline, "held until 12:09 UTC by default")
	f.want(f.run("queue", "show", "orders"), cmdutil.ExitOK, "orders: 3 failed (1 held until 12:09 UTC by default), ? retrying, 1 waiting\n", "parked: bank down", "held: the database is down")
	f.want(f.run("parked", "orders", "--error", "nothing"), cmdutil.ExitOK, headline)
	const line = `{"type":"queue_summary","queue":"orders","waiting":1,"retrying":-1,"held":1,"parked":2,`
	for _, command := range []string{"parked orders", "queue show orders", "queue"} {
		f.want(f.run(strings.Fields(command+" -o json")...), cmdutil.ExitOK, line)
	}
	f.want(f.run("queue"), cmdutil.ExitOK, "FAILED", "orders  3 ")
	f.want(f.run("queue", "show", "bills"), cmdutil.ExitUsage, "bills")
	f.want(f.run("queue", "pause", "orders"), cmdutil.ExitUsage, "which failure store?")
}

func TestParked_knows_a_queue_in_which_nothing_was_ever_parked(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.DeclareQueue("bills")
	f.publishWork("bills")
	f.want(f.run("parked", "bills"), cmdutil.ExitOK, "bills: 0 failed, ? retrying, 1 waiting", "nothing is parked in bills", "holdfast doctor")
	f.want(f.run("parked", "bils"), cmdutil.ExitUsage, "bils.parked")
	f.want(f.run("parked"), cmdutil.ExitOK, "holdfast doctor looks for that")
}

func TestParked_summarizes_a_queue_beside_dead_letters_of_unknown_origin(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.DeclareQueue("bills")
	f.publishWork("bills")
	f.park("orders.dlq", "unreadable")
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return unreadableQueueBroker{f.Peer(), "orders.dlq"}, nil
	}
	f.want(f.run("parked", "bills"), cmdutil.ExitOK, "bills: ? failed, ? retrying, 1 waiting", "not read: orders.dlq")
	for _, flag := range []string{"--output=json", "--filter=body.n=1"} {
		f.want(f.run("parked", "bills", flag), cmdutil.ExitOK, "waiting", "orders.dlq")
	}
}
