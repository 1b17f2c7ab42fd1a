package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
)

func TestDryRun_leaves_out_what_a_plan_would_and_stores_nothing(t *testing.T) {
	inBothForms(t, func(_ *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		o.runLine("replay error:bank --set body.odd=maybe --dry-run", cmdutil.ExitOK, "3 refused", "would replay 0 stored")
		o.runLine("plan new number:1 --why first", cmdutil.ExitOK, "plan 1,")
		o.runLine("replay queue:orders --limit 2 --dry-run", cmdutil.ExitOK, "1 in plan 1", "1 beyond the limit", "would replay 2 stored")
		o.runLine("discard queue:none --dry-run --output json", cmdutil.ExitOK, `"moved":0`, `"sample":[]`)
	})
}

func TestAfterALogin_a_queue_needs_no_broker(t *testing.T) {
	inBothForms(t, func(_ *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		delete(o.vars, "HOLDFAST_BROKER")
		if !strings.HasPrefix(o.vars["HOLDFAST_STORE"], "http") {
			o.runLine("discard orders --yes --why test", cmdutil.ExitUsage, "which broker?")
			return
		}
		o.runLine("parked orders", cmdutil.ExitOK, "queue:orders", "no such file")
		o.runLine("peek orders.parked --limit 1", cmdutil.ExitOK, "place:orders.parked", "ORD-1")
		o.runLine("replay mail --dry-run", cmdutil.ExitOK, "would replay 0 stored")
		o.runLine("discard mail queue:orders --yes --why test", cmdutil.ExitUsage, "either in the filter")
		o.runLine("discard orders --id c0000001 --yes --why test", cmdutil.ExitOK, "number:1", "discarded 1")
		o.runLine("discard orders --id c0000001 --yes --why test", cmdutil.ExitIncomplete, "no such message")
		o.runLine("resume orders --limit 1", cmdutil.ExitUsage, "a whole hold")
		o.runLine("discard orders --error file --yes --why test", cmdutil.ExitOK, "discarded 1")
	})
}

func TestAMoveSaysEachThingOnce(t *testing.T) {
	o := newStoreFixture(t)
	o.storeUsualFailures()
	wantTimes := func(line string, code int, text string, want int) {
		r := o.runLine(line, code)
		if got := strings.Count(r.out+r.errOut, text); got != want {
			t.Errorf("%s says %q %d times", line, text, got)
		}
	}
	wantTimes("replay orders --keep-trying", cmdutil.ExitIncomplete, "plan new", 0)
	wantTimes("discard 1 --yes --why test", cmdutil.ExitOK, "bank # is down", 1)
	for _, id := range []string{"a", "b", "c"} {
		o.park("orders.dlq", id, func(c *broker.Capture, _ *broker.Message) { c.Reason = broker.ReasonMalformed })
	}
	wantTimes("replay --from orders.dlq", cmdutil.ExitIncomplete, "--malformed", 1)
	wantTimes("replay --from orders.dlq --output json", cmdutil.ExitIncomplete, `"code":"malformed"`, 3)
}

func TestDryRun_sends_nothing_to_a_missing_queue(t *testing.T) {
	o := newStoreFixture(t)
	o.storeFailures("no tax code")
	r := failures.Request{Kind: failures.Replay, Queue: "gone"}
	got, err := o.store.Plans.DryRun(t.Context(), r, failures.DryRunBroker{Name: "main", Driver: o.Broker})
	if err != nil || got.Moved != 0 || len(got.Refused) != 1 {
		t.Errorf("%+v: %v", got, err)
	}
}
