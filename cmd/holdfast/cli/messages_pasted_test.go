package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestMessages_finds_a_pasted_error_with_an_equals_sign(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeFailures("declined: code=51", "declined: code=512, odd=1", "declined: code 51, bank: 7", "declined (code=51)")
		found := o.runLine("messages declined code=51", cmdutil.ExitOK, "2 of 2 messages", "errors with that text")
		o.runLine(o.suggestedCommand(found, "messages"), cmdutil.ExitOK, "2 of 2 messages")
		o.runLine("messages code=51 --output json", cmdutil.ExitOK, "c0000001", "c0000004")
		o.runLine("messages odd=1", cmdutil.ExitOK, "2 of 2 messages", "it finds 1 message")
		o.runLine("messages bank=7", cmdutil.ExitOK, "Nothing matches", "As text, it would be 1 message")
		o.runLine("messages body.code=51", cmdutil.ExitOK, "Nothing matches")
		o.runLine("messages code!=51", cmdutil.ExitOK, "Nothing matches")

		o.run(strings.Fields("discard code=51 --yes --why test")...)
		o.runLine("messages", cmdutil.ExitOK, "4 of 4 messages")
	})
}
