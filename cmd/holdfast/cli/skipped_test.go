package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

func TestSkipping_everything_is_no_success(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for _, place := range []string{"orders.dlq", "holdfast.parked"} {
		f.park(place, "theirs", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "bills" })
	}
	for _, line := range []string{"replay", "replay --to-queue orders", "discard --yes", "export"} {
		f.want(f.run(strings.Fields(line+" orders --from orders.dlq")...), cmdutil.ExitIncomplete, "holdfast parked --from orders.dlq")
		f.want(f.run(strings.Fields(line+" orders --shared")...), cmdutil.ExitOK)
	}
}

func TestReplay_sends_one_of_a_fanouts_copies(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.DeclareQueue("mail.dlq")
	f.waiting = append([]queues.FailureQueue{{Name: "mail.dlq", Role: queues.RoleDead}}, f.waiting...)
	for _, place := range []string{"mail.dlq", "orders.dlq"} {
		f.park(place, "payment", func(c *broker.Capture, _ *broker.Message) { c.Reason = "" })
	}
	group := fingerprint.ID("bank down")
	f.want(f.run("parked"), cmdutil.ExitOK, "replay --group "+group+" --from orders.dlq")
	f.want(f.run("replay", "--group", group, "--dry-run"), cmdutil.ExitOK, "would replay 1 of 2 (refused 1)")
	f.want(f.run("replay", "--group", group), cmdutil.ExitOK, "replayed 1", "removed 1 other dead letter")
	f.want(f.run("replay", "--group", group), cmdutil.ExitOK, "nothing matches")
	f.wantDepth("orders", 1)
}
