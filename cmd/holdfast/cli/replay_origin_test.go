package cli

import (
	"strings"
	"testing"
	"testing/iotest"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestReplay_wants_a_claimed_queue_confirmed(t *testing.T) {
	t.Parallel()
	for _, confirm := range [][]string{{"billing"}, {"billing", "orders"}, {"--accept-origin"}} {
		f := newFake(t)
		f.DeclareQueue("billing")
		m := &broker.Message{ID: "m", Headers: map[string]any{"NServiceBus.FailedQ": "billing", "NServiceBus.ExceptionInfo.Message": "declined"}}
		if err := f.Publish(t.Context(), broker.Target{Queue: "orders.dlq"}, m); err != nil {
			t.Fatal(err)
		}
		f.want(f.run("show", "billing", "--from", "orders.dlq", "m"), cmdutil.ExitOK, "even the queue", "deleted by   ServiceControl")

		replay := []string{"replay", "--from", "orders.dlq", "--group", broker.Fingerprint("declined")}
		f.want(f.run(replay...), cmdutil.ExitIncomplete, "name that queue")
		f.wantDepth("billing", 0)
		f.want(f.run(append(replay, confirm...)...), cmdutil.ExitOK, "replayed 1")
		f.wantDepth("billing", 1)
	}
}

func (f *fake) claimQueues(place string, queues ...string) {
	for _, queue := range queues {
		f.DeclareQueue(queue)
		m := &broker.Message{ID: queue, Headers: map[string]any{"NServiceBus.FailedQ": queue, "NServiceBus.ExceptionInfo.Message": "declined"}}
		if err := f.Publish(f.t.Context(), broker.Target{Queue: place}, m); err != nil {
			f.t.Fatal(err)
		}
	}
}

func TestReplay_asks_about_each_claimed_queue(t *testing.T) {
	t.Parallel()
	f := newFake(t).terminal()
	f.claimQueues("orders.dlq", "admin", "billing")
	f.want(f.run("replay", "orders.dlq", "--dry-run"), cmdutil.ExitOK, `"admin"`, `"billing"`, "would replay 2")
	f.env.Stdin = iotest.OneByteReader(strings.NewReader("n\ny\ny\n"))
	f.want(f.run("replay", "orders.dlq"), cmdutil.ExitIncomplete, `Is "admin" the right queue?`, "replayed 1, kept 1")
	f.wantDepth("admin", 0)
	f.wantDepth("billing", 1)
}

func TestReplay_takes_no_blind_yes_for_a_claimed_queue(t *testing.T) {
	t.Parallel()
	for _, f := range []*fake{newFake(t), newFake(t).terminal()} {
		f.claimQueues("orders.dlq", "admin")
		f.want(f.run("replay", "orders.dlq", "--yes", "--dry-run"), cmdutil.ExitOK, "would replay 0")
		f.want(f.run("replay", "orders.dlq", "--yes"), cmdutil.ExitIncomplete, "--from orders.dlq admin")
		f.wantDepth("admin", 0)
	}
}

func TestReplay_asks_about_the_claimed_queues_of_stored_messages(t *testing.T) {
	o := newStoreFixture(t)
	o.claimQueues("orders.dlq", "admin", "billing")
	o.drainOnce("orders.dlq")
	o.must(o.store.CatchUp(t.Context()))
	o.serve("orders.dlq")
	o.terminal().env.Stdin = iotest.OneByteReader(strings.NewReader("n\ny\ny\n"))
	o.runLine("replay orders.dlq --why fixed", cmdutil.ExitIncomplete, `Is "admin" the right queue?`, "not confirmed")
	o.waitUntil("peek --from billing --no-store", "1 of 1")
	o.wantDepth("admin", 0)
}
