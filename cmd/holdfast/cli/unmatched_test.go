package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestAFilterThatMatchesNothingWarns(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(3)
	f.park("orders.hold", "held")
	const none, comma = "the filter matches none", "a comma does not make a list"
	for _, line := range []string{"replay", "replay --dry-run", "discard", "export", "resume"} {
		for _, filter := range []string{"--field qty=20,21", "--header v=1,2", "--key a,b", "--error a,b"} {
			f.want(f.run(strings.Fields(line+" orders "+filter)...), cmdutil.ExitOK, none, comma)
		}
		if got := f.run(strings.Fields(line + " orders --field qty=20")...).errOut; strings.Count(got, none) != 1 || strings.Contains(got, comma) {
			t.Errorf("%s without a comma says %s", line, got)
		}
	}
	f.want(f.run("replay", "--from", "orders.parked", "--key", "a,b"), cmdutil.ExitOK, "nothing matches", comma)
	if got := f.run("replay", "orders", "--id", "capture-02").errOut; strings.Contains(got, none) {
		t.Errorf("a filter that matches says %s", got)
	}
}

func TestDiscard_says_that_it_is_a_dry_run(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.want(f.run("discard", "orders", "--dry-run"), cmdutil.ExitOK, "dry run: would discard 0 of 0")
	f.parkMany(3)
	f.want(f.run("discard", "orders", "--dry-run", "--limit", "2"), cmdutil.ExitOK, "   2  bank down", "dry run: would discard 2 of 3")
	f.wantDepth("orders.parked", 3)
}
