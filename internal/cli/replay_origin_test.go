package cli

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
)

func TestReplay_wants_a_claimed_queue_confirmed(t *testing.T) {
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
