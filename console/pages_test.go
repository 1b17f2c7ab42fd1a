package console

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/triage"
)

// renderMain renders the content of a page.
func renderMain(t *testing.T, page string, view any) string {
	t.Helper()
	return renderData(t, page, templateData{View: view})
}

// renderData is renderMain for a test that needs more than the view.
func renderData(t *testing.T, page string, data templateData) string {
	t.Helper()
	if data.You == nil {
		data.You = &principal{}
	}
	var out strings.Builder
	tmpl, err := templateFor(page, "./")
	if err == nil {
		err = tmpl.ExecuteTemplate(&out, "main", data)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestACancelledPlanDoesNotClaimThatAllAreSent(t *testing.T) {
	t.Parallel()
	for total, want := range map[int64]string{120: "It has not reached 119, which stay failed. It expects news of 1.", 1: "All are sent. It expects news of 1."} {
		p := &failures.Plan{Stage: failures.Cancelled}
		p.Kind, p.Total, p.Fates = failures.Replay, total, map[failures.State]int64{failures.Retrying: 1}
		if got := renderMain(t, "plan", planPage{Plan: p, Status: &failures.Status{}, MayOperate: true}); !strings.Contains(got, want) {
			t.Errorf("want %q in %s", want, got)
		}
	}
}

// With a long backoff schedule, every message may fail for an hour before the first one reaches the store.
func TestAnEmptyOverviewMentionsRetries(t *testing.T) {
	t.Parallel()
	for _, removed := range []int64{0, 1} {
		page := overviewPage{Retrying: 200, Status: failures.Status{Books: failures.Books{Removed: removed}}}
		if got, want := renderMain(t, "overview", page), "200 messages are retrying"; !strings.Contains(got, want) {
			t.Errorf("want %q in %s", want, got)
		}
	}
}

func TestAPlanSaysWhatItHasNotDone(t *testing.T) {
	t.Parallel()
	_, malformed := (&triage.ReplayOptions{}).Copy(&broker.Stored{Message: &broker.Message{}, Capture: &broker.Capture{Reason: broker.ReasonMalformed}})
	p := &failures.Plan{Stage: failures.Finished}
	p.Kind, p.Total, p.Fates = failures.Replay, 3, map[failures.State]int64{failures.Done: 2}
	p.Skipped, p.Refused = map[string]int64{"the queue is full": 1}, map[string]int64{malformed.Error(): 1}
	got := renderMain(t, "plan", planPage{Plan: p, Outcomes: planOutcomes(p), Items: []failures.Item{{Note: malformed.Error()}}, Status: &failures.Status{}, MayOperate: true})
	for _, want := range []string{"2 done, none failed again, 1 not sent</h1>", "dropped it on purpose", "tick “Also replay”"} {
		if !strings.Contains(got, want) {
			t.Errorf("want %q in %s", want, got)
		}
	}
	if strings.Contains(got, "--malformed") {
		t.Errorf("the page names a flag of the command line: %s", got)
	}
}

func TestThePlansCountARetryingCopyAsFailed(t *testing.T) {
	t.Parallel()
	p := &failures.Plan{Stage: failures.Stopped}
	p.Fates = map[failures.State]int64{failures.Retrying: 2, failures.FailedAgain: 1}
	if got, want := renderMain(t, "plans", planList{Rows: []planRow{{Plan: p}}}), "3 <i>failed again"; !strings.Contains(got, want) {
		t.Errorf("want %q in %s", want, got)
	}
}

func TestAMessageSaysWhatItsPlanHasDone(t *testing.T) {
	t.Parallel()
	for state, want := range map[failures.State]string{
		failures.Retrying:  "Plan 5</a> has replayed it. The copy has failed, and its consumer will retry it.",
		failures.Discarded: "Plan 5</a> has discarded it.",
	} {
		var page messagePage
		page.Plan, page.State = 5, state
		if got := renderMain(t, "message", page); !strings.Contains(got, want) {
			t.Errorf("want %q in %s", want, got)
		}
	}
	for _, state := range failures.States() {
		if whatPlanDid[state] == "" && state != failures.Waiting {
			t.Errorf("no sentence for %s", state)
		}
	}
}

// On Kafka, for one, other groups may get the copy. Only a plan's preview asks the broker.
func TestAMessageDoesNotSayWhereItsCopyGoes(t *testing.T) {
	t.Parallel()
	var page messagePage
	page.State = failures.Waiting
	page.Queue = "profiles/v2"
	if got := renderMain(t, "message", page); strings.Count(got, page.Queue) != 1 || !strings.Contains(got, "It failed in "+page.Queue) {
		t.Errorf("want the queue only as the place of the failure: %s", got)
	}
}

func TestAPlanWithoutASuccessSaysWhatWasSent(t *testing.T) {
	t.Parallel()
	for want, fates := range map[string]map[failures.State]int64{
		"3 to go": {}, "1 sent, no news yet": {failures.Sent: 1}, "3 sent, no news": {failures.NoNews: 3},
		"3 failed again": {failures.FailedAgain: 3}, "1 failed again, 2 without news": {failures.FailedAgain: 1, failures.Sent: 2},
	} {
		p := &failures.Plan{Stage: failures.Running}
		p.Kind, p.Total, p.Fates = failures.Replay, 3, fates
		if got := (planPage{Plan: p}).Headline(); got != "Replay of 3 messages: "+want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAStartAcceptsOnlyALengthLimitThatThePageShows(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for at, want := range map[time.Time]bool{now: true, now.Add(-time.Second): false} {
		p := &failures.Plan{Stage: failures.Ready, MadeAt: now}
		p.Kind, p.Twins = failures.Replay, 1
		p.Targets = []failures.Target{{Count: 2, Bytes: 10, Seen: failures.Observation{At: at, Consumers: 1, Rules: failures.QueueRules{MaxBytes: new(int64(9))}}}}
		p.Total = 2
		status := &failures.Status{Served: true}
		refused := renderMain(t, "plan", planPage{Plan: p, Status: status, MayOperate: true})
		if strings.Contains(refused, "accept_overflow") || strings.Contains(refused, `type="checkbox" name="accept_risk" value="overflow"`) != want {
			t.Errorf("without a rate, want a box to tick: %s", refused)
		}
		p.Rate = 1
		inSight, _, _ := strings.Cut(renderMain(t, "plan", planPage{Plan: p, Warnings: p.Warnings(status), Status: status, MayOperate: true}), "more-warnings")
		if strings.Contains(inSight, "accept_overflow") != want || strings.Contains(inSight, "above 9 bytes") != want {
			t.Errorf("want %v: %s", want, inSight)
		}
	}
}

func TestAPlanShowsItsHashOnlyForAnApproval(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		stage          failures.Stage
		approval, want bool
	}{
		{failures.Ready, false, false},
		{failures.Ready, true, true},
		{failures.Asked, true, true},
		{failures.Finished, true, false},
	} {
		p := &failures.Plan{Stage: c.stage}
		p.Hash = "0123456789ab"
		page := planPage{Plan: p, Status: &failures.Status{Policy: failures.Policy{Approval: c.approval}}, MayOperate: true}
		got := renderData(t, "plan", templateData{View: page, You: &principal{}})
		if shown := strings.Contains(got, "<code>"+p.Hash); shown != c.want {
			t.Errorf("%s, approval %t: the hash is shown: %t", c.stage, c.approval, shown)
		}
	}
}

func TestAPlanOpensItsSelectionWhileItsFilterNeedsChecking(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		stage  failures.Stage
		filter failures.Filter
		open   bool
	}{
		{failures.Ready, "group:5b0c queue:orders broker:default upto:9", false},
		{failures.Ready, "group:5b0c body.sum>9 upto:9", true},
		{failures.Asked, "group:5b0c OR bank", true},
		{failures.Finished, "group:5b0c body.sum>9 upto:9", false},
	} {
		p := &failures.Plan{Stage: c.stage}
		p.Filter = c.filter
		got := renderMain(t, "plan", planPage{Plan: p, Status: &failures.Status{}, MayOperate: true})
		_, selection, _ := strings.Cut(got, `<details id="selection"`)
		selection, _, _ = strings.Cut(selection, "</details>")
		if strings.HasPrefix(selection, " open") != c.open || !strings.Contains(selection, "group:5b0c") {
			t.Errorf("%s, %s: want the filter, and open=%t, in %q", c.stage, c.filter, c.open, selection)
		}
	}
}

func TestABrokerIsNamedOnlyAmongSeveral(t *testing.T) {
	t.Parallel()
	p := &failures.Plan{Stage: failures.Ready}
	p.Targets = []failures.Target{{Broker: "east", Queue: "orders"}}
	var message messagePage
	message.Broker = "east"
	for page, view := range map[string]any{"plan": planPage{Plan: p, Status: &failures.Status{}}, "message": message} {
		for _, several := range []bool{false, true} {
			got := renderData(t, page, templateData{View: view, ShowsBrokers: several})
			if named := strings.Contains(got, "on broker east"); named != several {
				t.Errorf("%s, several brokers %t: the broker is named: %t", page, several, named)
			}
		}
	}
}
