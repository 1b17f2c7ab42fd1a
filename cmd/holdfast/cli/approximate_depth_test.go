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
)

// cloudBroker reports a stale count, and knows its queues by URL too.
type cloudBroker struct {
	*membroker.Broker
	count   int
	fresh   string // a queue whose count is right
	doubt   string
	scans   int
	needs   []broker.Needs
	refusal error
}

func newCloudFake(t *testing.T, count int) (*fake, *cloudBroker) {
	f, b := newFake(t), &cloudBroker{count: count}
	f.env.Getenv = func(name string) string { return map[string]string{"HOLDFAST_BROKER": "sqs:test"}[name] }
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		b.Broker = f.Peer()
		return b, nil
	}
	return f, b
}

func (b *cloudBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, err := b.Broker.Depth(ctx, queue)
	if queue != b.fresh {
		depth.Messages = b.count
	}
	fanout := map[string]string{"topic": "all subscribers get it"}[queue]
	return broker.Depth{Messages: depth.Messages, Approximate: true, Blind: true, Fanout: fanout, ReadCost: depth.ReadCost}, err
}

func (*cloudBroker) Traits() broker.Traits { return broker.Traits{Billed: true} }

func (b *cloudBroker) Sift(ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error)) (broker.Sifted, error) {
	sum, err := b.Broker.Sift(ctx, queue, o, pick)
	sum.Incomplete = b.doubt
	b.scans++
	return sum, err
}

func (b *cloudBroker) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.QueueName = b.QueueName
	tools.FailureQueueFinder = b
	tools.Provisioner = b
	tools.GrantChecker = b
	return tools
}

func (*cloudBroker) QueueName(_ context.Context, queue string) string {
	return strings.TrimPrefix(queue, "https://host/")
}

func (*cloudBroker) FailureQueues(context.Context, string) ([]broker.FailureQueue, error) {
	return []broker.FailureQueue{{Queue: "graveyard", Sources: []string{"bills"}}}, nil
}

func (b *cloudBroker) Provision(_ context.Context, needs []broker.Needs) (broker.Script, error) {
	b.needs = needs
	return broker.Script{Format: "terraform", Text: "resource {}\n"}, nil
}

func (b *cloudBroker) CheckGrants(context.Context, broker.Needs) error { return b.refusal }

func TestCloud_a_stale_count_ends_no_scan(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"parked orders": " 20 failed", "peek orders --limit 0": "20 of 20 shown", "show orders #20": "#20", "export orders": `"position":20`,
		"replay orders --yes": "replayed 20, kept 0", "replay orders --dry-run": "20 of 20", "replay --from orders.parked": "replayed 20, kept 0",
		"discard orders --yes": "discarded 20, kept 0", "discard orders --dry-run": "20 of 20",
	} {
		for _, count := range []int{0, 12, 20} {
			t.Run(fmt.Sprint(line, count), func(t *testing.T) {
				f, b := newCloudFake(t, count)
				b.fresh = "orders.hold" // What a hold counts and does not hand out is added to the total.
				f.parkMany(20)
				f.want(f.run(strings.Fields(line)...), cmdutil.ExitOK, want)
			})
		}
	}
}

func TestCloud_a_move_that_sees_fewer_than_it_counted_is_incomplete(t *testing.T) {
	t.Parallel()
	for line, code := range map[string]int{
		"parked orders": cmdutil.ExitOK, "peek orders --limit 0": cmdutil.ExitOK, "replay orders --dry-run": cmdutil.ExitOK,
		"replay orders --yes": cmdutil.ExitIncomplete, "replay --from orders.parked": cmdutil.ExitIncomplete, "replay orders --limit 30 --yes": cmdutil.ExitIncomplete,
		"discard orders --yes": cmdutil.ExitIncomplete, "export orders": cmdutil.ExitIncomplete, "resume orders": cmdutil.ExitIncomplete,
	} {
		for _, n := range []int{0, 20} {
			t.Run(fmt.Sprint(line, n), func(t *testing.T) {
				f, _ := newCloudFake(t, 50)
				f.parkMany(n)
				f.want(f.run(strings.Fields(line)...), code, "the count was about 50")
			})
		}
	}
}

func TestCloud_a_limit_or_a_selection_makes_no_move_incomplete(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"replay orders --limit 5 --yes": "replayed 5", "discard orders --limit 5 --yes": "discarded 5", "replay orders --id #3 --yes": "replayed 1",
	} {
		t.Run(line, func(t *testing.T) {
			f, _ := newCloudFake(t, 20)
			f.parkMany(20)
			f.want(f.run(strings.Fields(line)...), cmdutil.ExitOK, want)
		})
	}
}

func TestCloud_a_doubtful_total_says_so(t *testing.T) {
	t.Parallel()
	for line, code := range map[string]int{
		"parked orders": cmdutil.ExitOK, "peek orders": cmdutil.ExitOK, "replay orders --dry-run": cmdutil.ExitOK, "show orders nobody": cmdutil.ExitIncomplete,
		"replay orders": cmdutil.ExitIncomplete, "discard orders --yes": cmdutil.ExitIncomplete, "export orders": cmdutil.ExitIncomplete, "resume orders": cmdutil.ExitIncomplete,
	} {
		for _, n := range []int{0, 2} {
			t.Run(fmt.Sprint(line, n), func(t *testing.T) {
				f, b := newCloudFake(t, n)
				b.doubt = "seven are hidden"
				f.parkMany(n)
				f.want(f.run(strings.Fields(line)...), code, b.doubt)
			})
		}
	}
}

func TestCloud_a_replay_by_URL_scans_once(t *testing.T) {
	t.Parallel()
	f, b := newCloudFake(t, 1)
	f.park("orders.dlq", "a")
	f.want(f.run("replay", "https://host/orders", "--from", "https://host/orders.dlq", "--yes"), cmdutil.ExitOK, "replayed 1")
	if b.scans != 1 {
		t.Errorf("%d scans", b.scans)
	}
}

func TestCloud_the_driver_finds_dead_letter_queues(t *testing.T) {
	t.Parallel()
	f, _ := newCloudFake(t, 0)
	for _, q := range []string{"bills", "graveyard", "topic"} {
		f.DeclareQueue(q)
	}
	f.park("graveyard", "a", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "bills" })
	f.want(f.run("parked"), cmdutil.ExitOK, "bills: 1 failed")
	f.want(f.run("replay", "bills", "--to-queue", "topic", "--dry-run"), cmdutil.ExitOK, "all subscribers get it")
	f.want(f.run("replay", "bills"), cmdutil.ExitOK, "replayed 1")
}

func TestCloud_provision_and_check(t *testing.T) {
	t.Parallel()
	f, b := newCloudFake(t, 0)
	f.want(f.run("provision", "orders", "--role", "consumer=app", "--role", "store", "--from", "dead"), cmdutil.ExitOK, "resource {}", "receipt_queue: main")
	if got := fmt.Sprint(b.needs); got != "[{consumer orders [] main app} {store orders [dead] main }]" {
		t.Errorf("asked for %s", got)
	}
	for _, line := range []string{"", "orders --role king", "orders --receipt-queue A/B", "--from dead --role consumer"} {
		f.want(f.run(strings.Fields("provision "+line)...), cmdutil.ExitUsage)
	}
	f.want(newFake(t).run("provision", "orders"), cmdutil.ExitUsage, "this broker")
	b.refusal = fmt.Errorf("%w: allow sending", broker.ErrPermission)
	if r := f.run("consume", "--queue", "orders", "--http", "http://127.0.0.1:1", "--check"); r.code == cmdutil.ExitOK || !strings.Contains(r.errOut, "allow sending") {
		t.Errorf("%+v", r)
	}
}
