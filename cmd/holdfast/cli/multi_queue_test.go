package cli

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// scanCountingBroker counts the scans.
type scanCountingBroker struct {
	app.Broker
	looks *int
}

func (b scanCountingBroker) Sift(ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error)) (broker.Sifted, error) {
	*b.looks++
	return b.Broker.Sift(ctx, queue, o, pick)
}

// newFakeWithSharedDLQ has two dead letters each of the queues a, b and c in orders.dlq.
func newFakeWithSharedDLQ(t *testing.T) *fake {
	t.Helper()
	f := newFake(t)
	for _, q := range []string{"a", "b", "c"} {
		f.DeclareQueue(q)
		for _, id := range []string{"-first", "-second"} {
			f.park("orders.dlq", q+id, func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = q })
		}
	}
	return f
}

func TestReplay_needs_no_more_scans_for_more_sources(t *testing.T) {
	t.Parallel()
	f, looks := newFakeWithSharedDLQ(t), 0
	f.park("orders.dlq", "orphan", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "absent" })
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return scanCountingBroker{f.Peer(), &looks}, nil
	}
	f.want(f.run("replay", "--from", "orders.dlq"), cmdutil.ExitUsage, "the target absent", `2 to queue "b"`, "nobody consumes c", "replayed 6, kept 1")
	if looks > 3 {
		t.Errorf("%d looks, and each may count towards a delivery limit", looks)
	}
	for _, q := range []string{"a", "b", "c"} {
		f.wantDepth(q, 2)
	}
}

func TestSeveralSourcesInOneQueue(t *testing.T) {
	t.Parallel()
	f := newFakeWithSharedDLQ(t)
	file := filepath.Join(t.TempDir(), "dead.jsonl")
	f.want(f.run("parked", "a", "c", "a", "--from", "orders.dlq"), cmdutil.ExitOK, "4 messages", "2 belong to other queues")
	f.want(f.run("export", "a", "c", "--from", "orders.dlq", "--file", file), cmdutil.ExitOK, "exported 4")
	f.want(f.run("replay", "--from", "orders.dlq", "--id", "#1", "--id", "#3"), cmdutil.ExitOK, "replayed 2")
	f.want(f.run("show", "b", "b-second", "--from", "orders.dlq"), cmdutil.ExitOK)
	f.want(f.run("discard", "a", "c", "--from", "orders.dlq", "--id", "#1", "--id", "#3", "--yes"), cmdutil.ExitOK, "discarded 2, kept 2")
}

func TestReplay_counts_a_failed_copy_towards_the_limit_of_all_queues(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	f.DeclareQueue("bills")
	f.DeclareQueue("bills.parked")
	f.park("bills.parked", "bill", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "bills" })
	f.RefuseCopies(1)
	f.want(f.run("replay", "orders", "bills", "--limit", "1"), cmdutil.ExitIncomplete, "failed 1")
	f.wantDepth("bills", 0)
}

func TestShared_without_a_name_leaves_other_queues_alone(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	const text = "no rate"
	for _, at := range []string{"holdfast.parked", "orders.parked", "orders.dlq"} {
		f.park(at, "capture-01", func(c *broker.Capture, _ *broker.Message) { c.Error = text })
	}
	group := broker.Fingerprint(text)
	f.want(f.run("parked", "--shared"), cmdutil.ExitOK, "1 failed", "holdfast replay --group "+group+" --shared\n")
	f.want(f.run("replay", "--shared", "--group", group), cmdutil.ExitOK, "replayed 1")
	f.wantDepth("orders", 1)
	f.park("holdfast.parked", "capture-02", func(c *broker.Capture, _ *broker.Message) { c.Error = text })
	f.want(f.run("discard", "--shared", "--group", group, "--yes"), cmdutil.ExitOK, "discarded 1")
	f.wantDepth("orders.parked", 1)
	f.wantDepth("orders.dlq", 1)
}

// show takes a queue and a message. The same operands must not make another command take the whole queue.
func TestStrayOperand_changes_nothing(t *testing.T) {
	verbs := []string{"discard --yes", "replay", "export --remove --file " + filepath.Join(t.TempDir(), "kept")}
	t.Run("broker", func(t *testing.T) {
		f := newFakeWithSharedDLQ(t)
		f.parkMany(2)
		for _, verb := range verbs {
			for _, operands := range []string{"orders 3", "orders 892b338c", "a 892b338c --from orders.dlq", "a #1 --from orders.dlq", "orders m-capture-01"} {
				f.want(f.run(strings.Fields(verb+" "+operands)...), cmdutil.ExitUsage, "nothing was done", "--id")
				f.wantDepth("orders.parked", 2)
				f.wantDepth("orders.dlq", 6)
			}
		}
	})
	t.Run("shared queue", func(t *testing.T) {
		f := newFakeWithSharedDLQ(t)
		f.park("orders.dlq", "ORD-17", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "a" })
		f.park("orders.dlq", "orphan", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "deleted" })
		for _, verb := range verbs {
			f.want(f.run(strings.Fields(verb+" a ORD-17 --from orders.dlq")...), cmdutil.ExitUsage, "nothing was done", "--id")
		}
		f.want(f.run("discard", "a", "bank", "--from", "orders.dlq", "--yes"), cmdutil.ExitUsage, "nothing was done", "--filter")
		f.wantDepth("orders.dlq", 8)
		f.DeclareQueue("2026")
		f.want(f.run("discard", "a", "2026", "deleted", "--from", "orders.dlq", "--yes"), cmdutil.ExitOK, "discarded 4")
	})
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		for _, verb := range verbs {
			for _, operands := range []string{"orders 3", "3 orders", "orders c0000002"} {
				o.runLine(verb+" --why x "+operands, cmdutil.ExitUsage, "nothing was done")
			}
		}
		o.runLine("discard orders bank --yes --why x", cmdutil.ExitUsage, "nothing was done", "--filter")
		o.runLine("groups", cmdutil.ExitOK, "Failed: 4 messages")
		o.runLine("discard orders --id c0000002 --yes --why x", cmdutil.ExitOK, "discarded 1")
	})
}

func TestStrayOperand_stops_a_discard_when_its_lookup_is_denied(t *testing.T) {
	t.Parallel()
	f := newFakeWithSharedDLQ(t)
	f.parkMany(2)
	permitted := "orders.parked"
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return sideEffectBroker{Broker: f.Peer(), mine: permitted}, nil
	}
	f.want(f.run("discard", "orders", "ORD-17", "--yes"), cmdutil.ExitUnreachable, "nothing was done", "ORD-17")
	f.wantDepth("orders.parked", 2)

	permitted = "orders.dlq"
	f.want(f.run("discard", "a", "ORD-17", "--from", "orders.dlq", "--yes"), cmdutil.ExitUsage, "nothing was done", "ORD-17")
	f.wantDepth("orders.dlq", 6)
	f.want(f.run("discard", "a", "b", "--from", "orders.dlq", "--yes"), cmdutil.ExitOK, "discarded 4")
}
