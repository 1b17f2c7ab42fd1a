package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestGroupsShowPrintsItsAdviceInLines(t *testing.T) {
	const page = "The server encountered an internal error and was unable to complete your request. Either the server is overloaded or there is an error in the application."
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeFailures(page, page, page, page)
		show := o.suggestedCommand(o.run("groups"), "groups show")
		if r := o.runLine(show, cmdutil.ExitOK, "\nimport traceback\n", "\nDifferences"); strings.Contains(r.out, `\n`) {
			t.Errorf("a line break is escaped:\n%s", r.out)
		}
	})
}

func TestMalformedMessagesGetTheAdviceOfTheConsole(t *testing.T) {
	const want = "Fix the consumer or the sender first"
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.park("orders.parked", "cut-short", func(c *broker.Capture, _ *broker.Message) { c.Reason = broker.ReasonMalformed })
		o.runLine("parked orders", cmdutil.ExitOK, want)
		o.drainOnce("orders.parked")
		o.must(o.store.CatchUp(t.Context()))
		o.runLine("groups", cmdutil.ExitOK, want)
	})
}
