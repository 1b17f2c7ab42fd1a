package cli

import (
	"context"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// namespacedBroker gives a fixed answer to the search for other namespaces.
type namespacedBroker struct {
	*membroker.Broker
	others []optional.OtherParkedQueue
	err    error
}

func (b namespacedBroker) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.Operations = queues.Tools{FindParkedQueues: b.FindParkedQueues}
	return tools
}

func (b namespacedBroker) FindParkedQueues(context.Context, string) (optional.ParkedQueues, error) {
	return optional.ParkedQueues{Others: b.others}, b.err
}

func TestParked_speaks_of_namespaces_only_with_a_reason(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.env.Getenv = func(name string) string { return map[string]string{"HOLDFAST_BROKER": "nats://h"}[name] }
	runOn := func(b namespacedBroker, queue string) result {
		b.Broker = f.Peer()
		f.env.Open = func(context.Context, app.Config) (app.Broker, error) { return b, nil }
		return f.run("parked", queue)
	}
	inTeam := namespacedBroker{others: []optional.OtherParkedQueue{{Name: "team.orders.parked", Namespace: "team"}}}
	for queue, code := range map[string]int{"orders": cmdutil.ExitOK, "invoices": cmdutil.ExitUsage} {
		f.wantNone(runOn(namespacedBroker{}, queue), "namespace")
		f.want(runOn(inTeam, queue), code, "has used another namespace: give --namespace team")
		f.want(runOn(namespacedBroker{err: broker.ErrPermission}, queue), code, "this covers only the namespace holdfast")
	}
}

func TestParked_speaks_of_no_hold_of_a_missing_queue(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	r := f.run("parked", "gone", "orders")
	f.want(r, cmdutil.ExitUsage, "no consumer of gone was found")
	f.wantNone(r, "held", "namespace")
}

// retryingBroker stands for a service that puts each replayed copy into its own delay queue.
type retryingBroker struct {
	*membroker.Broker
	retries bool
}

func (b retryingBroker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	depth, err := b.Broker.Depth(ctx, queue)
	if queue == "orders.retry.10s" && b.retries {
		depth.Messages += len(b.Messages("orders"))
	}
	return depth, err
}

func TestReplay_warns_when_messages_enter_a_delay_queue(t *testing.T) {
	t.Parallel()
	const warning = "entered the delay queue orders.retry.10s"
	replay := func(retries bool) (*fake, result) {
		f := newFake(t)
		f.parkMany(2)
		f.DeclareQueue("orders.retry.10s")
		f.park("orders.retry.10s", "earlier")
		f.waiting = append(f.waiting, queues.FailureQueue{Name: "orders.retry.10s", Role: queues.RoleRetry, Sources: []string{"orders"}})
		f.env.Open = func(context.Context, app.Config) (app.Broker, error) { return retryingBroker{f.Peer(), retries}, nil }
		return f, f.run("replay", "orders", "--yes", "--wait=10ms")
	}
	f, r := replay(true)
	f.want(r, cmdutil.ExitNoNews, "2 messages "+warning, "holdfast parked orders")
	f, r = replay(false)
	f.want(r, cmdutil.ExitNoNews)
	f.wantNone(r, warning)
}
