package plancmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// This file puts into words how far a plan, a bulk replay or discard of stored messages, has come. A replay publishes a
// copy of each message, and its consumer may then report what has become of that copy.

func printPlanProgress(out *render.Details, p *failures.Plan) {
	if p.Starter == "" || p.Stage == failures.Asked { // it is not started, or waits for an approval
		return
	}
	for _, why := range textfmt.LargestFirst(p.Skipped) {
		out.Field("not sent", textfmt.Number(p.Skipped[why])+": "+cmdutil.RefusalsInFlagTerms(why))
	}
	if p.Repeated > 0 {
		out.Field("sent again", textfmt.Number(p.Repeated)+" in doubt; their consumer may have got them twice")
	}
	if p.GaveUp > 0 {
		out.Field("gave up on", textfmt.Amount(p.GaveUp, "message")+"; the audit log says why")
	}
	if p.Trial.Assumed { // the trial is the first few messages, which must not fail if the plan is to go on
		out.Field("trial", "no consumer reported a result, and nothing failed in time, so it went on")
	}
	if p.Stage != failures.Stopped { // the title of a stopped plan has the error already
		out.Field("last error", p.Trial.Error)
	}
	if p.Stage.Active() {
		out.Field("carried by", p.Server)
	}
	out.Field("result", progressText(p))
}

// stageText describes the plan's stage. It begins with the same word as in holdfast plan list.
func stageText(p *failures.Plan) string {
	name := advice.StageName(*p)
	suffixes := map[string]string{
		"sent": ", expects news", "ready": ", not started", "asked": ", needs the approval of a second person",
		"trial": fmt.Sprint(", step ", p.Trial.Step), "stopped": " by itself",
	}
	return name + suffixes[name] + render.UnlessZero(": ", cmdutil.RefusalsInFlagTerms(p.Note))
}

// progressText counts the plan's messages by what has become of them, as in "done 40, failed again 2, to go 8".
func progressText(p *failures.Plan) string {
	var parts []string
	for _, s := range failures.States() {
		name := cmp.Or(planStateNames[s], storesession.DisplayName(s))
		// Quiet says that the copies without a report have left their queue, and have had time to fail, but did not.
		hasNoReport := s == failures.Sent || s == failures.NoNews
		if p.Quiet && hasNoReport {
			name = "taken without a new failure"
		}
		parts = storesession.AppendCount(parts, name, p.Fates[s])
	}
	// Some held messages had left their hold queue before the plan reached them.
	parts = storesession.AppendCount(parts, "back by themselves", p.Held.Gone)
	parts = storesession.AppendCount(parts, "still held", p.Held.Left)
	var skipped int64
	for _, n := range p.Skipped {
		skipped += n
	}
	parts = storesession.AppendCount(parts, "not sent", skipped)
	parts = storesession.AppendCount(parts, "in doubt", p.InDoubt)
	parts = storesession.AppendCount(parts, "sent without a confirm", p.Unconfirmed)
	if p.Stage.Final() {
		return strings.Join(storesession.AppendCount(parts, "not reached", p.ToGo()), ", ")
	}
	return strings.Join(storesession.AppendCount(parts, "to go", p.ToGo()), ", ")
}

// planStateNames has the words for the states that mean something else in a plan than in a list of messages. For
// example, a message that a plan has dealt with is Waiting again only if its discard was undone.
var planStateNames = map[failures.State]string{failures.Waiting: "undone", failures.Sent: "no news yet", failures.Retrying: "failed and retrying"}
