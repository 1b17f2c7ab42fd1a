package plancmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// View shows and follows one plan: a bulk operation on stored messages, such as a replay, which holdfast serve carries
// out.
type View struct {
	*storesession.Session
	Plan failures.Plan

	// A command may show the plan before and after its start. These keep it from printing anything twice.
	previewed bool     // the preview was printed
	warned    []string // the warnings that were printed

	superseded failures.Superseded // see [View.warnOfSuperseded]

	waiting planWait // bounds --wait
}

// name returns a text such as "plan 42, replay of 3 messages".
func (v *View) name() string {
	return fmt.Sprintf("plan %d, %s of %s", v.Plan.ID, v.Plan.Kind, textfmt.Amount(v.Plan.Total, "message"))
}

// subcommand returns "holdfast plan VERB ID" for the user to paste.
func (v *View) subcommand(verb string, flags ...string) string {
	return v.Command(fmt.Sprintf("plan %s %d", verb, v.Plan.ID), "", flags...)
}

// show prints the plan: its preview, unless that was printed already, and then its progress and any new warnings.
func (v *View) show(ctx context.Context) error {
	plan := &v.Plan
	details, err := v.Plans.Details(ctx, plan, &v.Snapshot)
	if err != nil {
		return err
	}
	if v.JSON() {
		return v.EmitJSON(planLine{
			LineType: storesession.LineType{Type: "plan"}, Plan: *plan, Left: plan.ToGo(),
			Difference: details.Changes, Warnings: details.Warnings,
		})
	}
	v.PrintTitle(v.name() + ": " + stageText(plan))
	out := render.Details{W: v.Stdout}
	if !v.previewed {
		v.printPreview(&out, &details)
		v.previewed = true
	} else { // only the fields that a start can change
		out.Field("made by", v.authorsText())
		out.Field("tries", advice.RetryTerms(plan))
	}
	printPlanProgress(&out, plan)
	for _, path := range plan.Backups {
		out.Field("originals", "saved on serve's machine, in "+path)
	}
	v.warn(details.Warnings)
	return nil
}

// warn prints each warning once.
func (v *View) warn(warnings []string) {
	for _, w := range warnings {
		if !slices.Contains(v.warned, w) {
			v.warned = append(v.warned, w)
			v.Warnf("%s", cmdutil.RefusalsInFlagTerms(w))
		}
	}
}

func (v *View) printPreview(out *render.Details, details *storebackend.PlanDetails) {
	plan := &v.Plan
	out.Field("why", plan.Why)
	out.Field("made by", v.authorsText())
	out.Field("filter", cmp.Or(string(plan.Filter), "all failed messages"))
	if storebackend.Unstarted(plan) {
		printSelection(out, plan.Filter.Describe(plan.MadeAt), details.Sample, details.Compared)
		printFirstBody(v.Session, out, details.FirstBody)
	}
	out.Field("options", strings.Join(cmdutil.ReplayFlagArgs(plan.Request), " "))
	out.Field("hash", plan.Hash)
	v.printGroupsAndTargets(out, details.Titles)
	printPlanOptions(out, plan)
	printPlanExclusions(v.Session, out, &plan.Preview)
	printHeldLeftOut(v.Session, out, &plan.Held)
	// "edit" lists instructions such as "set body.currency=EUR", and "changes" is a diff. After the start, the diff is
	// shown only if there are no instructions.
	out.Lines("edit", strings.Join(plan.Changes, "\n"))
	if len(plan.Changes) == 0 || storebackend.Unstarted(plan) {
		out.Lines("changes", strings.Join(details.Changes, "\n"))
	}
}

// authorsText says who made the plan and when, and who started and approved it.
func (v *View) authorsText() string {
	plan := &v.Plan
	return plan.Author + ", " + v.Ago(plan.MadeAt) + render.UnlessZero("; started by ", plan.Starter) + render.UnlessZero("; approved by ", plan.Approver)
}

// printGroupsAndTargets prints the groups of errors that the plan covers, and the queues to which it sends.
func (v *View) printGroupsAndTargets(out *render.Details, titles map[string]string) {
	for _, id := range textfmt.LargestFirst(v.Plan.Groups) {
		out.Field("group", fmt.Sprintf("%s (%s)%s", id, textfmt.Number(v.Plan.Groups[id]), render.UnlessZero(": ", titles[id])))
	}
	if n := v.Plan.Held.Total; n > 0 { // messages that wait on the broker for a later try, and are not in the store
		out.Field("held", textfmt.Number(n)+" of them; they go last")
	}
	const withCounts = true
	v.printTargets(out, withCounts)
	v.printSources(out)
}

// printSources prints the queues whose messages a discard drops. Other plans have targets instead.
func (v *View) printSources(out *render.Details) {
	if v.Plan.Kind == failures.Discard {
		out.Field("queues", v.sourcesText())
	}
}

// printTargets prints the queues to which the plan sends. withCounts adds how many messages each gets.
func (v *View) printTargets(out *render.Details, withCounts bool) {
	for _, t := range v.Plan.Targets {
		text := t.Queue + " on " + t.Broker
		if withCounts {
			text += " (" + textfmt.Number(t.Count) + ")"
		}
		poll := t.Seen // serve's last poll of the queue. Consumers is -1 if the broker does not say
		isCurrent := v.Plan.Observed(t, &v.Snapshot.Status)
		hasSucceeded := poll.Trouble == ""
		if isCurrent && hasSucceeded && poll.Consumers >= 0 {
			text += fmt.Sprintf(": %s, a backlog of %d", textfmt.Count(poll.Consumers, "consumer"), poll.Ready)
		}
		out.Field("to", text)
	}
}

// printPlanOptions says how a plan that has not ended will send its messages. A replay normally begins with a trial: it
// sends a few messages, and stops if they fail again.
func printPlanOptions(out *render.Details, p *failures.Plan) {
	if p.Stage.Final() {
		return
	}
	rate := "no limit"
	if p.Rate > 0 {
		rate = fmt.Sprintf("%v a second", p.Rate)
	}
	out.Field("rate", rate)
	if p.Kind != failures.Replay {
		return
	}
	out.Field("order", "oldest first; live messages may overtake them")
	if p.NoTrial {
		out.Field("trial", "none: it does not stop if messages fail")
	} else if p.Total > 1 {
		out.Field("trial", "1 message, then 5, then a tenth. A step passes when its messages succeed, or when none has failed after "+advice.FormatDuration(p.Silence()))
	}
	if n := p.Held.WithoutTrial; n > 0 {
		out.Field("no trial", textfmt.Amount(n, "held message")+": without a store, no report can come on this broker")
	}
	out.Field("tries", advice.RetryTerms(p))
	if p.LeaveDoubtful {
		out.Field("in doubt", "such a message stays failed, and is not sent again")
	}
}

// printPlanExclusions lists the messages that match the filter but are not in the plan, by reason.
func printPlanExclusions(session *storesession.Session, out *render.Details, preview *failures.Preview) {
	for _, why := range textfmt.LargestFirst(preview.Refused) {
		out.Field("left out", textfmt.Number(preview.Refused[why])+" refused: "+cmdutil.RefusalsInFlagTerms(why))
	}
	for _, otherPlan := range textfmt.LargestFirst(preview.Taken) {
		out.Field("left out", describeTaken(session, otherPlan, preview.Taken[otherPlan]))
	}
	if preview.Beyond > 0 {
		out.Field("left out", textfmt.Number(preview.Beyond)+" beyond the limit")
	}
	if preview.Newer.N == 1 { // Newer counts the matches that arrived after the plan was made
		out.Field("left out", "1 newer one is not part of this")
	} else if preview.Newer.N > 1 {
		out.Field("left out", storesession.FormatCount(preview.Newer, "newer one")+" are not part of this")
	}
}

// writeEditedBody writes the body that the plan's edit will send, for holdfast plan show --body.
func writeEditedBody(ctx context.Context, v *View) error {
	body, masked, err := v.Payloads.EditedBody(ctx, &v.Plan)
	if err != nil {
		return err
	}
	if masked {
		v.Warnf("the console has left hidden values out of this body")
	}
	return v.WriteBody(body)
}

// describeTaken says that another plan has n of the matching messages, and how to see that plan or to free them.
func describeTaken(session *storesession.Session, id, n int64) string {
	other := advice.FindOtherPlan(&session.Snapshot.Status, id)
	text := fmt.Sprintf("%s in plan %d; ", textfmt.Number(n), id)
	cancel := session.Command(fmt.Sprint("plan cancel ", id), "")
	switch {
	case other.IsReplaying:
		return text + other.WhyNotToCancel(n) + ": " + session.Command(fmt.Sprint("plan show ", id), "") + ". To stop it and free the rest: " + cancel
	case other.IsVisible:
		return text + "cancel that one to free them for a new plan: " + cancel
	}
	return text + other.WhyNotToCancel(n)
}

// takenError is the error of a command that has planned nothing, because other plans have all its messages.
func takenError(session *storesession.Session, taken map[int64]int64) error {
	lines := []string{"nothing was planned: a message can be in only one open plan"}
	for _, id := range textfmt.LargestFirst(taken) {
		lines = append(lines, describeTaken(session, id, taken[id]))
	}
	return cmdutil.Incomplete(strings.Join(lines, "\n"))
}
