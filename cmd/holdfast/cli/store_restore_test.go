package cli

import (
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestStore_declares_and_dismisses_a_restore(t *testing.T) {
	inBothForms(t, func(_ *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		o.runLine("store dismiss-restore", cmdutil.ExitIncomplete, "no warning")
		o.runLine("store declare-restore --why snapshot", cmdutil.ExitOK, "is recorded")
		o.runLine("messages", cmdutil.ExitOK, "the store was restored")
		o.runLine("store dismiss-restore --why checked", cmdutil.ExitOK, "has ended")
		o.wantUnsaid(o.run("messages"), "the store was restored")
		o.runLine("audit", cmdutil.ExitOK, "store restored", "snapshot", "restore dismissed", "checked")
	})
}
