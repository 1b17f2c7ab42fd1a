package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestPeek_has_columns_that_tell_messages_apart(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for i, currency := range []string{"SEK", `\u001b[2J`} {
		f.park("orders.parked", fmt.Sprint("capture-", i), func(_ *broker.Capture, m *broker.Message) {
			m.Body = fmt.Appendf(nil, `{"id":%d,"currency":"%s","channel":"web"}`, i, currency)
		})
	}
	differing, chosen := f.run("peek", "orders"), f.run("peek", "orders", "--columns", "body.channel")
	f.want(differing, cmdutil.ExitOK, "body.id", "body.currency", "web")
	f.want(chosen, cmdutil.ExitOK, "body.channel", "web", "#2")
	if strings.Contains(differing.out, "body.channel") || strings.Contains(differing.out, "\x1b") || strings.Contains(chosen.out, "SEK") {
		t.Errorf("%q\n%q", differing.out, chosen.out)
	}
	f.want(f.run("peek", "orders", "--columns", "body.currency", "--output=json"), cmdutil.ExitOK, `"columns":{"body.currency":"SEK"}`, `"position":1`)
	f.want(f.run("peek", "orders", "--columns", "currency"), cmdutil.ExitUsage, "body.PATH")
}
