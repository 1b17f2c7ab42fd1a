package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestParked_says_at_least_beside_each_count_of_a_partial_read(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.holdOutage("no such customer")
	listed := f.run("parked", "orders", "--limit", "3")
	f.want(listed, cmdutil.ExitOK, "orders: 6 failed", "at least 3  the database is down", "at least 1  no such customer")
	f.want(f.run("parked", "orders", "--limit", "3", "--output", "json"), cmdutil.ExitOK, `"count_at_least":true`)
	if whole := f.run("parked", "orders"); strings.Contains(whole.out, "at least") {
		t.Error(whole.out)
	}
	f.want(f.runSuggested(listed, "all groups"), cmdutil.ExitOK)
	f.wantDepth("orders", 6)
}
