package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestCSV_names_a_queue_that_does_not_reach_the_store(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeUsualFailures()
	o.serve("orders.parked", "typo")
	const gap = "new failures in typo on main do not reach the store"
	o.waitUntil("groups", gap)
	for _, path := range []string{"messages.csv", "failures.csv", "queues.csv"} {
		if _, last, _ := strings.Cut(o.download(path), "INCOMPLETE: "); !strings.Contains(last, gap) {
			t.Errorf("%s has the gaps %q", path, last)
		}
	}
	for _, line := range []string{"messages", "groups", "messages --store " + o.databaseURL} {
		o.runLine(line+" -o csv", cmdutil.ExitIncomplete, "INCOMPLETE: "+gap)
	}
}
