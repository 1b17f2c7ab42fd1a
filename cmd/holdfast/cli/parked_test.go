package cli

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// parkIncident parks messages of two groups in three queues, and holds one more.
func (f *fake) parkIncident() (vat, refused string) {
	f.t.Helper()
	for _, q := range []string{"bills", "bills.parked"} {
		f.DeclareQueue(q)
	}
	f.waiting = append(f.waiting, queues.FailureQueue{Name: "bills.parked", Role: "parked", Evidence: queues.EvidenceOurs, Counted: true})
	failed := func(at, id, source, text string, ago time.Duration) {
		f.park(at, id, func(c *broker.Capture, m *broker.Message) {
			c.Origin.Queue, c.Error, c.FailedAt = source, text, now.Add(-ago)
			if strings.HasSuffix(at, ".hold") {
				c.Reason, c.Lap = "", 1
			}
			m.Body = fmt.Appendf(nil, `{"id":%q,"customer":{"id":%d}}`, id, len(id))
		})
	}
	for i := range 8 {
		failed("orders.parked", fmt.Sprintf("orders-%d", i), "orders", fmt.Sprintf("HTTP 500 Internal Server Error: Traceback (most recent call last):\n  File \"x.py\", line 5\nKeyError: 'no rate for order %d'", i), time.Hour)
	}
	failed("bills.parked", "bills-01", "bills", "KeyError: 'no rate for order 77'", 3*time.Minute)
	failed("orders.dlq", "shared-orders", "orders", "dial tcp 10.0.0.1:5432: connect: connection refused", 2*time.Hour)
	failed("orders.dlq", "shared-bills", "bills", "dial tcp 10.0.0.9:5432: connect: connection refused", 2*time.Hour)
	failed("orders.hold", "held", "orders", "dial tcp 10.0.0.7:5432: connect: connection refused", time.Minute)
	return broker.Fingerprint("KeyError: 'no rate for order 1'"), broker.Fingerprint("dial tcp 10.0.0.2:5432: connect: connection refused")
}

// TestParked_does_not_show_imported_messages_as_held: it does not come back by itself.
func TestParked_does_not_show_imported_messages_as_held(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.dlq", "imported", func(c *broker.Capture, _ *broker.Message) { c.Reason, c.Attempt = "", 1 })
	f.want(f.run("parked", "orders", "--from", "orders.dlq"), cmdutil.ExitOK, "orders; 1h ago; failed\n", "once fixed:  holdfast replay --from orders.dlq orders\n")
}

func TestParked_finds_all_queues_and_groups_by_cause(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.want(f.run("parked"), cmdutil.ExitOK, "nothing is parked in 4 queues")
	vat, refused := f.parkIncident()
	r := f.run("parked")
	f.want(r, cmdutil.ExitOK,
		"2 queues: 12 failed\n",
		"9  KeyError: 'no rate for order #'                   "+vat+"\n      orders + bills; 1h to 3m ago; parked\n",
		"3  dial tcp #:5432: connect: connection refused      "+refused+"\n      orders + bills; 2h to 1m ago; 2 parked, 1 held until 12:09 UTC by default\n",
		"holdfast replay --group "+vat+"\n")
	if strings.Contains(r.out, "orders-0") {
		t.Errorf("twelve messages are listed without being asked for:\n%s", r.out)
	}
	f.want(f.run("parked", "--group", vat, "--messages"), cmdutil.ExitOK, "2 queues: 9 failed", "orders-0", "KeyError: 'no rate for order 0'")
	f.want(f.run("parked", "--field", "customer.id=13"), cmdutil.ExitOK, "orders: 1 failed", "shared-orders")
	f.want(f.run("parked", "--output", "json"), cmdutil.ExitOK, `{"type":"group","id":"`+vat+`"`, `"queues":{"bills":1,"orders":8}`, `"role":"dead"`, `"last_10_minutes":1`)
	f.want(f.run("parked", "--from", "orders.dlq"), cmdutil.ExitOK, "orders.dlq: 2 messages\n", "bills + orders; ")
	f.want(f.run("parked", "orders", "--from", "orders.dlq"), cmdutil.ExitOK, "1 message", "orders.dlq: 1 belong to other queues: holdfast parked --from orders.dlq")
}

func TestParked_of_a_user_who_may_not_read_all(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkIncident()
	for i := range f.waiting {
		f.waiting[i].Messages = i // as some seconds ago
	}
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return sideEffectBroker{Broker: f.Peer(), mine: "orders.parked"}, nil
	}
	f.want(f.run("parked"), cmdutil.ExitOK, "at most 15 failed", "at least 8  KeyError",
		"not looked at: orders.dlq (1 message), orders.hold (2 messages), bills.parked (4 messages): your user has no permission for it")
}

// TestAQueueThatMayBeCountedAndNotRead is one of another team, on RabbitMQ 3: it does not keep people from their own.
func TestAQueueThatMayBeCountedAndNotRead(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	vat, refused := f.parkIncident()
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return unreadableQueueBroker{f.Peer(), "orders.dlq"}, nil
	}
	f.want(f.run("parked"), cmdutil.ExitOK, " 12 failed", "at least 9  KeyError", "at least 1  dial tcp", "not looked at: orders.dlq (2 messages): your user has no permission for it")
	f.want(f.run("replay", "--group", refused), cmdutil.ExitIncomplete, "orders.dlq was not looked at: your user has no permission for it")
	f.want(f.run("replay", "--group", vat), cmdutil.ExitOK, "replayed 9, ")
}

// unreadableQueueBroker is a broker on which everybody may count the messages of a queue, and its user may not read them.
type unreadableQueueBroker struct {
	*membroker.Broker
	queue string
}

func (b unreadableQueueBroker) Sift(
	ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	if queue == b.queue {
		return broker.Sifted{}, broker.ErrPermission
	}
	return b.Broker.Sift(ctx, queue, o, pick)
}

// sideEffectBroker is a broker on which browsing a queue counts as a delivery, disturbs somebody, or is
// refused: for all but mine, if that is set.
type sideEffectBroker struct {
	*membroker.Broker
	depth broker.Depth
	mine  string
	only  string // the queue of which depth tells; all if empty
}

func (b sideEffectBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, err := b.Broker.Depth(ctx, queue)
	if b.mine != "" && b.mine != queue {
		return depth, broker.ErrPermission
	}
	if b.only != "" && b.only != queue {
		return depth, err
	}
	depth.Charge, depth.Consumers, depth.Keeps = b.depth.Charge, b.depth.Consumers, b.depth.Keeps
	if depth.Charge != "" {
		depth.ReadCost = readcost.Fixed{Counting: readcost.AlwaysCounts, Unknown: "no API", Effect: depth.Charge}
	}
	return depth, err
}

func TestParked_needs_consent_for_side_effects(t *testing.T) {
	t.Parallel()
	for why, depth := range map[string]broker.Depth{
		"somebody consumes it": {Consumers: 1},
		"a look is counted":    {Charge: "a look is counted"},
	} {
		f := newFake(t)
		vat, refused := f.parkIncident()
		f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
			return sideEffectBroker{Broker: f.Peer(), depth: depth, only: "orders.dlq"}, nil
		}
		f.want(f.run("parked"), cmdutil.ExitOK, "at least 1  dial tcp", "not looked at: orders.dlq (2 messages): ", why)
		f.want(f.run("parked", "--allow-side-effects"), cmdutil.ExitOK, "   3  dial tcp", "browsing orders.dlq has a side effect: ", why,
			"holdfast replay --group "+vat+"\n") // which is in none of those queues
		f.want(f.run("replay", "--group", vat, "--dry-run", "--allow-side-effects"), cmdutil.ExitOK, "browsing orders.dlq has a side effect: ", why)
		f.want(f.run("parked", "--group", refused, "--output", "json"), cmdutil.ExitOK, `"waiting":0,"not_looked_at":2,"why":"`)
		f.want(f.run("replay", "--group", refused), cmdutil.ExitIncomplete, "orders.dlq was not looked at: ", why, "the result is incomplete")
		f.want(f.run("replay", "--group", vat), cmdutil.ExitOK, "replayed 9, ")
		f.wantDepth("orders.dlq", 2)
	}
}

func TestParked_asks_in_a_terminal_before_a_look_that_counts(t *testing.T) {
	t.Parallel()
	const question = "Read 2 messages anyway"
	run := func(depth broker.Depth, answer string, args ...string) (*fake, result) {
		f := newFake(t).terminal()
		f.parkIncident()
		f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
			return sideEffectBroker{Broker: f.Peer(), depth: depth, only: "orders.dlq"}, nil
		}
		return f, f.runWith(answer, args...)
	}
	counted := broker.Depth{Charge: "a look is counted"}
	f, r := run(counted, "y\n", "parked")
	f.want(r, cmdutil.ExitOK, "a look is counted", question, "   3  dial tcp")
	f, r = run(counted, "n\n", "parked")
	f.want(r, cmdutil.ExitOK, question, "at least 1  dial tcp", "not looked at: orders.dlq (2 messages): ")
	f, r = run(counted, "y\n", "parked", "--yes")
	f.want(r, cmdutil.ExitOK, "at least 1  dial tcp", "not looked at: orders.dlq (2 messages): ")
	counted.Consumers = 1 // the question does not cover that
	f, r = run(counted, "y\n", "parked")
	f.want(r, cmdutil.ExitOK, "at least 1  dial tcp", "not looked at: orders.dlq (2 messages): ")
}

// TestParked_names_the_queue_where_browsing_counts_as_a_delivery, so that those of others are left alone.
func TestParked_names_the_queue_where_browsing_counts_as_a_delivery(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.dlq", "dead-1")
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return sideEffectBroker{Broker: f.Peer(), depth: broker.Depth{Charge: "a look is counted"}}, nil
	}
	f.want(f.run("parked", "--allow-side-effects"), cmdutil.ExitOK, " --from orders.dlq --allow-side-effects\n")
}

// TestParked_while_somebody_replays slowly: the depth leaves out unacknowledged messages.
func TestParked_while_somebody_replays(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.waiting[3].Messages, f.waiting[3].Unacked = 43, 40
	all := []string{"40 failed", "not looked at: orders.parked (40 messages)", "had them unacknowledged"}
	f.want(f.run("parked"), cmdutil.ExitOK, all...)
	f.want(f.run("parked", "orders"), cmdutil.ExitOK, all...)
	f.env.Getenv = func(name string) string {
		return map[string]string{"HOLDFAST_BROKER": "amqp://u:secret@h/", "HOLDFAST_MANAGEMENT": "http://u:secret@h:15672"}[name]
	}
	f.want(f.run("parked", "orders"), cmdutil.ExitOK, all...)
	f.parkMany(3)
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return sideEffectBroker{Broker: f.Peer(), depth: broker.Depth{Consumers: 1}}, nil
	}
	f.want(f.run("parked", "orders"), cmdutil.ExitOK, append(all[1:], "43 failed", "at least 3  bank down")...)
}

func TestEveryCommandWarnsOfOtherReaders(t *testing.T) {
	t.Parallel()
	const warning = "somebody else has unacknowledged messages of orders.parked"
	consumed, taken := newFake(t), newFake(t)
	consumed.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return sideEffectBroker{Broker: consumed.Peer(), depth: broker.Depth{Consumers: 1}}, nil
	}
	taken.waiting[3].Messages, taken.waiting[3].Unacked = 40, 40
	taken.env.Getenv = func(name string) string {
		return map[string]string{"HOLDFAST_BROKER": "amqp://u:secret@h/", "HOLDFAST_MANAGEMENT": "http://u:secret@h:15672"}[name]
	}
	consumed.want(consumed.run("parked", "orders"), cmdutil.ExitOK, warning)
	taken.want(taken.run("replay", "orders"), cmdutil.ExitIncomplete, "If a node has died", "holdfast doctor names that node")
	for _, f := range []*fake{consumed, taken} {
		f.want(f.run("peek", "orders"), cmdutil.ExitOK, warning)
		for _, args := range [][]string{
			{"show", "orders", "#1"},
			{"edit", "orders", "#1"},
			{"answer", "orders", "#1", "--body", "42"},
			{"replay", "orders"},
			{"replay", "--group", "5b0c8f2a91de"},
			{"export", "orders"},
		} {
			f.want(f.run(args...), cmdutil.ExitIncomplete, warning)
		}
	}
}

func TestParked_does_not_call_empty_what_it_may_not_see(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return sideEffectBroker{Broker: f.Peer(), mine: "other"}, nil
	}
	if r := f.run("parked", "orders"); r.code != cmdutil.ExitUnreachable || r.out != "" {
		t.Errorf("exit code %d: %s", r.code, r.out)
	}
}

func TestParked_without_a_management_API(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.env.ListRabbitMQ = func(context.Context, app.Broker, string, string, string) ([]queues.FailureQueue, error) {
		return nil, fmt.Errorf("%w: no answer", broker.ErrUnreachable)
	}
	f.want(f.run("parked"), cmdutil.ExitUnreachable, "no answer", "or name the queues, as in: holdfast parked orders billing")
	f.env.Getenv = func(name string) string {
		return map[string]string{"HOLDFAST_BROKER": "nats://u:secret@h", "HOLDFAST_MANAGEMENT": "http://another:15672"}[name]
	}
	f.want(f.run("parked"), cmdutil.ExitUsage, "this broker cannot list its queues", "name the queues")
	f.want(f.run("replay", "--group", "5b0c8f2a91de"), cmdutil.ExitUsage, "this broker cannot list its queues")
}

func TestAGroupIsActedOnWhereverItIs(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	vat, refused := f.parkIncident()
	f.want(f.run("replay", "--group", vat, "--dry-run"), cmdutil.ExitOK, "would replay 9 of 9")
	f.want(f.run("replay", "--group", vat, "--limit", "9"), cmdutil.ExitOK, `8 to queue "orders"`, `1 to queue "bills"`, "replayed 9,")
	f.wantDepth("orders", 8)
	f.wantDepth("bills", 1)
	f.want(f.run("replay", "--group", refused, "--limit", "1"), cmdutil.ExitOK, "replayed 1")
	f.wantDepth("orders.dlq", 1)
	f.wantDepth("orders.hold", 1)
	f.want(f.run("replay", "--group", vat), cmdutil.ExitOK, "nothing matches")

	f = newFake(t)
	vat, refused = f.parkIncident()
	path := filepath.Join(t.TempDir(), "vat.jsonl")
	f.want(f.run("export", "--group", vat, "--file", path, "--remove"), cmdutil.ExitOK, "exported 9, kept 0")
	f.want(f.run("discard", "--group", refused), cmdutil.ExitUsage, "give --yes")
	f.want(f.run("discard", "--group", refused, "--yes"), cmdutil.ExitOK, "   2  dial tcp", "discarded 2, kept 0")
	f.want(f.run("discard", "orders", "bills", "--from", "holdfast.parked", "--yes"), cmdutil.ExitOK, "discarded 0")
	f.wantDepth("orders.dlq", 0)
	f.wantDepth("orders.hold", 1)
}

// TestReplay_of_messages_with_an_unknown_origin follows the advice that is given.
func TestReplay_of_messages_with_an_unknown_origin(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.Bind(membroker.Exchange, "orders.dlq", "orders.dlq")
	if err := f.Publish(t.Context(), broker.Target{Exchange: membroker.Exchange, Key: "orders.dlq"}, &broker.Message{ID: "m"}); err != nil {
		t.Fatal(err)
	}
	f.waiting[1].Sources = []string{"orders", "bills"}
	f.want(f.run("parked"), cmdutil.ExitOK, "holdfast show --from orders.dlq orders.dlq m", "replay sends them to the queue that you give with --to-queue")
	f.want(f.run("show", "orders.dlq", "--from", "orders.dlq", "m"), cmdutil.ExitOK, "nothing says where it was first published")
	f.want(f.run("parked", "orders", "--from", "orders.dlq"), cmdutil.ExitOK, " --from orders.dlq --to-queue orders --dry-run\n")
	f.want(f.run("discard", "orders", "--from", "orders.dlq", "--dry-run"), cmdutil.ExitOK, "1 message of unknown queues")
	f.want(f.run("replay", "orders", "--from", "orders.dlq", "--to-queue", "orders", "--dry-run"), cmdutil.ExitOK, "1 message of unknown queues")
	f.want(f.run("replay", "--from", "orders.dlq"), cmdutil.ExitIncomplete, "1 message left out", "--to-queue says where to send them", "the result is incomplete")
	f.want(f.run("replay", "--from", "orders.dlq", "--to-queue", "orders"), cmdutil.ExitOK, "replayed 1")
	f.wantDepth("orders", 1)
}

func TestSeveralQueuesAtOnce(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkIncident()
	f.want(f.run("replay", "orders", "bills", "--limit", "9"), cmdutil.ExitOK, `8 to queue "orders"`, `1 to queue "bills"`, "replayed 9,")
	f.wantDepth("orders", 8)
	f.wantDepth("bills", 1)
	f.want(f.run("discard", "orders", "bills", "--from", "orders.dlq", "--yes"), cmdutil.ExitOK, "discarded 2, kept 0")
	f.wantDepth("orders.dlq", 0)
}

// TestParked_lists_the_whole_shared_queue says how to go on in the shared queue. The doctor names it so.
func TestParked_lists_the_whole_shared_queue(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("holdfast.parked", "capture-01")
	r := f.run("parked", "holdfast")
	f.want(r, cmdutil.ExitOK, "   1  bank down", "holdfast replay --shared orders\n")
	f.want(f.runSuggested(r, "once fixed"), cmdutil.ExitOK)
	f.wantDepth("orders", 1)
}

// TestSuggestedCommandsWork has a shell read what is printed, for queues with names that a
// shell or the command line would take for something else.
func TestSuggestedCommandsWork(t *testing.T) {
	t.Parallel()
	for _, q := range []string{"or ders", "-x", "--yes", "$(reboot)", "it's", "a;b", "Aufträge", "#1", "a\nb"} {
		for _, args := range [][]string{{"parked", "--", q}, {"parked", "--from", q + ".parked"}} {
			f := newFake(t)
			f.DeclareQueue(q)
			f.DeclareQueue(q + ".parked")
			for i := range 2 * render.ShortList {
				f.park(q+".parked", fmt.Sprintf("capture-%02d", i), func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = q })
			}
			listed := f.run(args...)
			f.want(f.runSuggested(listed, "see one"), cmdutil.ExitOK, `{"id":"capture-00"}`)
			f.want(f.runSuggested(listed, "once fixed"), cmdutil.ExitOK)
			f.wantDepth(q, 2*render.ShortList)
		}
	}
}

func TestParked_says_in_which_namespace_nothing_waits(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.want(f.run("parked", "orders", "--broker", "nats://h"), cmdutil.ExitOK, "no failed messages", "only the namespace holdfast", "--namespace")
}

// The doctor suggests "parked shop" for the queue that the namespace shop shares.
func TestParked_suggests_a_replay_that_finds_the_shared_queue_of_another_namespace(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.DeclareQueue("shop.parked")
	f.park("shop.parked", "capture-01")
	f.want(f.run("parked", "shop"), cmdutil.ExitOK, "holdfast replay --from shop.parked orders\n")
}

func TestParked_suggests_a_show_that_finds_the_shared_queue(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("holdfast.parked", "capture-01")
	f.want(f.run("parked", "--shared"), cmdutil.ExitOK, "holdfast show --shared orders m-capture-01\n")
	f.want(f.run("parked", "orders", "--shared"), cmdutil.ExitOK, "holdfast show --shared orders m-capture-01\n")
	f.want(f.run("show", "--shared", "orders", "capture-01"), cmdutil.ExitOK, "capture-01")
}
