package cli

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
)

func TestMalformedMessagesGetTheAdviceOfTheConsole(t *testing.T) {
	const want = "Fix the sender, then edit or discard"
	o := newStoreFixture(t)
	o.park("orders.parked", "cut-short", func(c *broker.Capture, _ *broker.Message) { c.Reason = broker.ReasonMalformed })
	o.runLine("parked orders", cmdutil.ExitOK, want)
	o.drainOnce("orders.parked")
	o.must(o.store.CatchUp(t.Context()))
	o.runLine("groups", cmdutil.ExitOK, want)
}
