package cli

import (
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestPlan_previews_changes_and_takes_the_flags_of_keep_trying(t *testing.T) {
	inBothForms(t, func(_ *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		o.runLine("plan new bank --why x --set currency=EUR", cmdutil.ExitUsage, "write it like")
		o.runLine("plan new bank --why x --remove body.nothing", cmdutil.ExitIncomplete, "3 refused: cannot remove body.nothing")
		o.runLine("edit state:waiting --set body.currency=EUR --dry-run", cmdutil.ExitOK, `"currency": "EUR"`, "would replay 4 stored")
		o.runLine("plan new bank --why x --set body.c=EUR --rename body.c=currency", cmdutil.ExitOK, "replay of 3 messages", "message 3:", `"currency": "EUR"`)
		o.runLine("plan start 2 --tries 3", cmdutil.ExitUsage, "need --keep-trying")
		o.runLine("plan start 2 --keep-trying --tries 3 --interval 5m", cmdutil.ExitOK, "grow from 5 min", "at most 3 times")
		o.runLine("audit --plan 2", cmdutil.ExitOK, "told to keep trying")
	})
}

func TestReplay_that_keeps_trying_takes_later_failures_of_a_queue_with_one_message(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeFailures("bank 3 is down")
		o.serve("orders.parked")
		o.runLine("replay orders --keep-trying --why x --yes", cmdutil.ExitOK)
		plan, err := o.store.Plans.Get(t.Context(), 1)
		o.must(err)
		if plan.Retry == nil || !plan.Retry.TakesNewer {
			t.Errorf("the plan for %q takes no later failure", plan.Filter)
		}
	})
}
