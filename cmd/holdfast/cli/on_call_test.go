package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestOnCall_a_trace_is_shown_once_and_its_title_is_short(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeFailures("com.shop.tax.RateException: no rate\n\tat com.shop.Tax.find(Tax.java:7)")
		o.runLine("groups", cmdutil.ExitOK, " RateException: no rate\n           in Tax.find\n")
		out := o.runLine("show 1", cmdutil.ExitOK, "ORD-1").out
		if strings.Count(out, "Tax.java") != 1 || strings.Index(out, "ORD-1") > strings.Index(out, "Tax.java") {
			t.Errorf("the body must come before the only trace:\n%s", out)
		}
	})
}

func TestOnCall_the_advice_to_keep_trying_has_its_command(t *testing.T) {
	inBothForms(t, func(_ *testing.T, o *storeFixture) {
		o.storeFailures("dial tcp 10.0.0.1:5432: connection refused")
		o.runLine("groups", cmdutil.ExitOK, "Keep trying", "holdfast replay ", "--keep-trying")
	})
}

func TestOnCall_a_link_from_another_team_says_whom_to_ask(t *testing.T) {
	o := newConsoleFixture(t)
	group, _ := o.storeUsualFailures()
	o.vars["HOLDFAST_ACTOR"] = "hugo"
	for _, id := range []string{group, "000000000000"} {
		o.runLine("groups show "+id, cmdutil.ExitIncomplete, "no group "+id+" in your queues", "ask whoever runs this console")
	}
}

func TestOnCall_check_names_the_team_of_each_queue(t *testing.T) {
	t.Parallel()
	f, env := newFakeWithConfig(t, "brokers: {default: {queues: [ORDERS/billing, MAIL/send]}}\nteams: {shop: {owns: 'queue:ORDERS/*'}, mail: {owns: 'queue:MIAL/*'}}")
	env["HOLDFAST_BROKER"] = "embedded:" + filepath.Join(t.TempDir(), "broker")
	f.want(f.run("serve", "--check"), cmdutil.ExitOK,
		`ORDERS/billing on the broker "default" belongs to team shop`, `MAIL/send on the broker "default" belongs to no team`, "team mail owns none")
}

func TestOnCall_a_suggested_replay_takes_no_search_word_for_a_queue(t *testing.T) {
	inBothForms(t, func(_ *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		o.runLine(o.suggestedCommand(o.runLine("messages bank", cmdutil.ExitOK), "replay"), cmdutil.ExitOK, "3 stored messages")
	})
}
