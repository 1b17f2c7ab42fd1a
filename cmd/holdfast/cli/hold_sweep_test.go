package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// sweep says when a consumer has the last two messages of orders.hold.
type sweep struct {
	counts, scans int
	duringCount   func(n int) bool
	duringScan    func(n int) bool
}

type sweptBroker struct {
	*membroker.Broker
	*sweep
}

func (sweptBroker) Traits() broker.Traits { return broker.Traits{SweepsHolds: true} }

func (b sweptBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, err := b.Broker.Depth(ctx, queue)
	if queue == "orders.hold" && b.duringCount != nil {
		b.counts++
		if b.duringCount(b.counts) {
			depth.Messages = max(depth.Messages-2, 0)
			depth.Consumers = 1
		}
	}
	return depth, err
}

func (b sweptBroker) Sift(
	ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	if queue == "orders.hold" && b.duringScan != nil {
		b.scans++
		if b.duringScan(b.scans) {
			o.Limit -= 2
		}
		if o.Limit <= 0 {
			return broker.Sifted{}, nil
		}
	}
	return b.Broker.Sift(ctx, queue, o, pick)
}

func newSweptFake(t *testing.T, s sweep) *fake {
	f := newFake(t)
	f.holdOutage("the database is down")
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) { return sweptBroker{f.Peer(), &s}, nil }
	return f
}

func TestHeld_messages_are_found_whenever_a_sweep_comes(t *testing.T) {
	t.Parallel()
	for at := 1; at <= 6; at++ {
		once := func(n int) bool { return n == at }
		for name, s := range map[string]sweep{"count": {duringCount: once}, "scan": {duringScan: once}} {
			t.Run(fmt.Sprint(name, at), func(t *testing.T) {
				f := newSweptFake(t, s)
				f.want(f.run("replay", "orders"), cmdutil.ExitOK, "   6  the database is down", "replayed 6, kept 0, failed 0;")
				f.wantDepth("orders", 6)
				f = newSweptFake(t, s)
				f.want(f.run("discard", "orders", "--dry-run"), cmdutil.ExitOK, "leaves 5 held messages in")
				f = newSweptFake(t, s)
				f.want(f.run("queue", "show", "orders"), cmdutil.ExitOK, "5 held")
			})
		}
	}
}

func TestHeld_messages_that_stay_hidden_make_a_look_incomplete(t *testing.T) {
	t.Parallel()
	const doubt = "orders.hold may have more held messages that match"
	from := func(first int) func(int) bool { return func(n int) bool { return n >= first } }
	for _, first := range []int{1, 2} {
		f := newSweptFake(t, sweep{duringScan: from(first)})
		f.want(f.run("replay", "orders"), cmdutil.ExitIncomplete, doubt, "holdfast resume orders\n")
		f.wantDepth("orders.hold", 2)
		f = newSweptFake(t, sweep{duringScan: from(first)})
		f.want(f.run("replay", "orders", "--dry-run"), cmdutil.ExitOK, doubt)
	}
	f := newSweptFake(t, sweep{duringScan: from(1)})
	f.want(f.run("discard", "orders", "--dry-run"), cmdutil.ExitOK, doubt, "--from orders.hold orders")
	f = newSweptFake(t, sweep{duringCount: from(1)})
	f.want(f.run("parked", "orders"), cmdutil.ExitOK, "orders: at least 4 failed", "held messages of orders could not be counted", "has some of its messages")
}

type busyConsumerBroker struct{ *membroker.Broker }

func (b busyConsumerBroker) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.Operations = queues.Tools{Sample: b.Sample}
	return tools
}

func (busyConsumerBroker) Sample(context.Context, string) (flow.Sample, error) {
	return flow.Sample{Unsettled: 2}, nil
}

func TestSummary_counts_the_messages_that_consumers_have(t *testing.T) {
	t.Parallel()
	byAPI, byDriver := newFake(t), newFake(t)
	byAPI.waiting = append(byAPI.waiting, queues.FailureQueue{Name: "orders", Messages: 2, Unacked: 2, Counted: true})
	byDriver.env.Open = func(context.Context, app.Config) (app.Broker, error) { return busyConsumerBroker{byDriver.Peer()}, nil }
	for _, f := range []*fake{byAPI, byDriver} {
		for _, command := range []string{"parked orders", "queue show orders"} {
			f.want(f.run(strings.Fields(command)...), cmdutil.ExitOK, " retrying, 2 waiting (2 of them with consumers)\n")
			f.want(f.run(strings.Fields(command+" -o json")...), cmdutil.ExitOK, `"waiting":2,`, `"with_consumers":2`)
		}
	}
}

func TestDiscard_keeps_its_limit_and_knows_the_id_of_a_held_message(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.holdOutage("down")
	f.want(f.run("discard", "orders", "--limit", "1", "--dry-run"), cmdutil.ExitOK, "discard --limit 1 --from orders.hold orders")
	f.want(f.run("discard", "orders", "--id", "held-1", "--id", "nobody", "--yes"), cmdutil.ExitIncomplete, "left alone: held-1\n", "no such message: nobody\n")
}

func TestReplay_of_held_messages_alone_reports_no_empty_result(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.holdOutage("no such customer")
	if r := f.run("replay", "orders", "--filter", "error:database", "--dry-run"); strings.Contains(r.errOut, "matches none") {
		t.Error(r.errOut)
	}
	f.want(f.run("discard", "orders", "--yes"), cmdutil.ExitOK)
	if r := f.run("replay", "orders"); !strings.HasPrefix(r.out, "replayed 5,") {
		t.Error(r.out)
	}
}
