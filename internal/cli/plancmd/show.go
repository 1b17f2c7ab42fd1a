package plancmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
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

	waiting planWait
}

// planLine is a plan in --output json.
type planLine struct {
	storesession.LineType
	failures.Plan
	Left       int64    `json:"to_go"`
	Difference []string `json:"difference,omitempty"` // the diff of an edit
	Warnings   []string `json:"warnings,omitempty"`
}

func listPlans(session *storesession.Session, plans []failures.Plan) {
	t := render.Table{Headers: []string{"PLAN", "KIND", "STAGE", "REACHED", "FAILED", "AGE", "BY", "WHY"}}
	for _, p := range plans {
		session.EmitIfJSON(planLine{LineType: storesession.LineType{Type: "plan"}, Plan: p, Left: p.ToGo()})
		t.AddRow(fmt.Sprint(p.ID), string(p.Kind), advice.StageName(p), textfmt.Number(p.Total-p.ToGo())+" of "+textfmt.Number(p.Total),
			render.UnlessZero("", p.Failed()), render.Age(p.MadeAt, session.Snapshot.At), p.Author, p.Why)
	}
	session.PrintRows(t, "BY")
	for _, p := range plans {
		if p.Waits() && !session.JSON() {
			session.Notef("plan %d %s: %s", p.ID, advice.StagePhrase(&p), render.Printable(p.Note))
		}
	}
}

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
		return v.EmitJSON(planLine{storesession.LineType{Type: "plan"}, *plan, plan.ToGo(), details.Changes, details.Warnings})
	}
	v.PrintTitle(v.name() + ": " + stageText(plan))
	out := render.Details{W: v.Stdout}
	if !v.previewed {
		v.printPreview(&out, &details)
		v.previewed = true
	} else { // only the fields that a start can change
		out.Field("made by", v.people())
		out.Field("tries", advice.RetryTerms(plan))
	}
	printPlanProgress(&out, plan)
	v.warn(details.Warnings)
	return nil
}

// warn prints each warning once.
func (v *View) warn(warnings []string) {
	for _, w := range warnings {
		if !slices.Contains(v.warned, w) {
			v.warned = append(v.warned, w)
			v.Warnf("%s", cmdutil.WordRefusals(w))
		}
	}
}

func (v *View) printPreview(out *render.Details, details *storebackend.PlanDetails) {
	plan := &v.Plan
	out.Field("why", plan.Why)
	out.Field("made by", v.people())
	out.Field("filter", cmp.Or(string(plan.Filter), "all failed messages"))
	if storebackend.Unstarted(plan) {
		printSelection(out, plan.Filter.Describe(plan.MadeAt), details.Sample, details.Compared)
		printFirstBody(v.Session, out, details.FirstBody)
	}
	out.Field("options", strings.Join(cmdutil.ReplayFlagArgs(plan.Request), " "))
	out.Field("hash", plan.Hash)
	v.printScope(out, details.Titles)
	printPlanOptions(out, plan)
	printPlanExclusions(v.Session, out, &plan.Preview)
	printHeldLeftOut(v.Session, out, &plan.Held)
	out.Lines("edit", strings.Join(plan.Changes, "\n"))
	if len(plan.Changes) == 0 || storebackend.Unstarted(plan) {
		out.Lines("changes", strings.Join(details.Changes, "\n"))
	}
}

func (v *View) people() string {
	plan := &v.Plan
	return plan.Author + ", " + v.Ago(plan.MadeAt) + render.UnlessZero("; started by ", plan.Starter) + render.UnlessZero("; approved by ", plan.Approver)
}

// stageText describes the plan's stage. It begins with the same word as in holdfast plan list.
func stageText(p *failures.Plan) string {
	name := advice.StageName(*p)
	suffixes := map[string]string{
		"sent": ", expects news", "ready": ", not started", "asked": ", needs the approval of a second person",
		"trial": fmt.Sprint(", step ", p.Trial.Step), "stopped": " by itself",
	}
	return name + suffixes[name] + render.UnlessZero(": ", cmdutil.WordRefusals(p.Note))
}

// printScope prints the groups of errors that the plan covers, and the queues to which it sends.
func (v *View) printScope(out *render.Details, titles map[string]string) {
	for _, id := range textfmt.LargestFirst(v.Plan.Groups) {
		out.Field("group", fmt.Sprintf("%s (%s)%s", id, textfmt.Number(v.Plan.Groups[id]), render.UnlessZero(": ", titles[id])))
	}
	if n := v.Plan.Held.Total; n > 0 {
		out.Field("held", textfmt.Number(n)+" of them; they go last")
	}
	v.printTargets(out, true)
}

// printTargets prints the queues to which the plan sends. withCounts adds how many messages each gets.
func (v *View) printTargets(out *render.Details, withCounts bool) {
	for _, t := range v.Plan.Targets {
		text := t.Queue + " on " + t.Broker
		if withCounts {
			text += " (" + textfmt.Number(t.Count) + ")"
		}
		if v.Plan.Sighted(t, &v.Snapshot.Status) && t.Seen.Trouble == "" && t.Seen.Consumers >= 0 {
			text += fmt.Sprintf(": %s, a backlog of %d", textfmt.Count(t.Seen.Consumers, "consumer"), t.Seen.Ready)
		}
		out.Field("to", text)
	}
}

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
		out.Field("left out", textfmt.Number(preview.Refused[why])+" refused: "+cmdutil.WordRefusals(why))
	}
	for _, otherPlan := range textfmt.LargestFirst(preview.Taken) {
		remark := advice.FindOtherPlan(&session.Snapshot.Status, otherPlan).WhyNotToCancel(preview.Taken[otherPlan])
		if remark == "" {
			remark = "cancel that one to free them for a new plan"
		}
		out.Field("left out", fmt.Sprintf("%s in plan %d; %s", textfmt.Number(preview.Taken[otherPlan]), otherPlan, remark))
	}
	if preview.Beyond > 0 {
		out.Field("left out", textfmt.Number(preview.Beyond)+" beyond the limit")
	}
	if preview.Newer.N == 1 {
		out.Field("left out", "1 newer one is not part of this")
	} else if preview.Newer.N > 1 {
		out.Field("left out", storesession.FormatCount(preview.Newer, "newer one")+" are not part of this")
	}
}

func printPlanProgress(out *render.Details, p *failures.Plan) {
	if p.Starter == "" || p.Stage == failures.Asked { // it is not started, or waits for an approval
		return
	}
	for _, why := range textfmt.LargestFirst(p.Skipped) {
		out.Field("not sent", textfmt.Number(p.Skipped[why])+": "+cmdutil.WordRefusals(why))
	}
	if p.Repeated > 0 {
		out.Field("sent again", textfmt.Number(p.Repeated)+" in doubt; their consumer may have got them twice")
	}
	if p.GaveUp > 0 {
		out.Field("gave up on", textfmt.Amount(p.GaveUp, "message")+"; the audit log says why")
	}
	if p.Trial.Assumed {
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

// planStateNames has the words for the states that mean something else in a plan than in a list of messages. For
// example, a message that a plan has dealt with is Waiting again only if its discard was undone.
var planStateNames = map[failures.State]string{failures.Waiting: "undone", failures.Sent: "no news yet", failures.Retrying: "failed and retrying"}

// progressText counts the plan's messages by what has become of them, as in "done 40, failed again 2, to go 8".
func progressText(p *failures.Plan) string {
	var parts []string
	for _, s := range failures.States() {
		name := cmp.Or(planStateNames[s], storesession.DisplayName(s))
		// In a quiet plan, the messages without a report were consumed, and have not failed again in time.
		if p.Quiet && (s == failures.Sent || s == failures.NoNews) {
			name = "taken without a new failure"
		}
		parts = storesession.AppendCount(parts, name, p.Fates[s])
	}
	parts = storesession.AppendCount(storesession.AppendCount(parts, "back by themselves", p.Held.Gone), "still held", p.Held.Left)
	var skipped int64
	for _, n := range p.Skipped {
		skipped += n
	}
	parts = storesession.AppendCount(storesession.AppendCount(parts, "not sent", skipped), "in doubt", p.InDoubt)
	parts = storesession.AppendCount(parts, "sent without a confirm", p.Unconfirmed)
	if p.Stage.Final() {
		return strings.Join(storesession.AppendCount(parts, "not reached", p.ToGo()), ", ")
	}
	return strings.Join(storesession.AppendCount(parts, "to go", p.ToGo()), ", ")
}

// targetUnchecked reports whether holdfast serve has yet to check a target queue for this plan.
func (v *View) targetUnchecked(t failures.Target) bool { return t.Seen.At.Before(v.Plan.MadeAt) }

// advise suggests the commands that fit the plan's stage.
func (v *View) advise() {
	plan := &v.Plan
	var waitFlag []string
	if plan.Kind != failures.Discard {
		waitFlag = []string{"--wait"}
	}
	switch plan.Stage {
	case failures.Ready:
		v.Suggest("start it", v.subcommand("start", waitFlag...))
	case failures.Asked: // a second person must approve it
		v.Suggest("they type", v.subcommand("approve"))
	case failures.Paused, failures.Stopped:
		if plan.Waits() { // it goes on by itself, and starting it now would replay into the same failure
			v.Suggest("check on it", v.subcommand("show"))
			break
		}
		v.Suggest("continue", v.subcommand("start", waitFlag...))
		v.adviseAfterFailures()
	case failures.Trying, failures.Running:
		v.Suggest("follow it", v.subcommand("show", "--wait"))
	}
	v.adviseOtherEdit()
	if !plan.Stage.Final() {
		v.Suggest("cancel it", v.subcommand("cancel"))
	}
	if plan.Edit != nil && !plan.Stage.Final() && !v.Remote() {
		v.Suggest("whole body", v.subcommand("show", "--body"))
	}
	if int64(len(plan.Refused)+len(plan.Skipped))+plan.InDoubt+plan.Failed() > 0 {
		v.Suggest("the troubles", v.subcommand("show", "--troubled"))
	}
	if keep := cmp.Or(plan.KeepClosed, v.Snapshot.Policy.KeepClosed); plan.Fates[failures.Discarded] > 0 && v.Snapshot.At.Sub(plan.ChangedAt) < keep {
		v.Suggest("undo ("+textfmt.Age(keep)+")", v.subcommand("undo"))
	}
}

func (v *View) adviseAfterFailures() {
	if plan := &v.Plan; plan.Stage == failures.Stopped && plan.Kind == failures.Replay && !plan.NoTrial && (plan.Trial.Failed > 0 || plan.Trial.Heard < plan.Trial.Sent) {
		v.Suggest("after a fix", v.subcommand("start", "--after-release"))
		v.Suggest("in an outage", v.subcommand("start", "--keep-trying"))
		v.Suggest("send anyway", v.subcommand("start", "--despite-failures"))
	}
}

// listItems prints one page of the plan's messages, each with what has become of it.
func (v *View) listItems(ctx context.Context, troubled bool, page storesession.PageFlags) error {
	items, err := v.Plans.Items(ctx, v.Plan.ID, troubled, page.Paging)
	if err != nil {
		return err
	}
	t := render.Table{Headers: []string{"NUMBER", "ID", "WHAT BECAME OF IT"}}
	for _, item := range items.Items {
		v.EmitIfJSON(struct {
			storesession.LineType
			failures.Item
		}{storesession.LineType{Type: "item"}, item})
		if v.StdoutTerminal {
			item.ID = "" // the number identifies the message, and the error needs the room
		}
		t.AddRow(fmt.Sprint(item.Number), item.ID, ItemText(item))
	}
	v.PrintRows(t)
	if len(t.Rows) == 0 {
		v.Notef("the store has no such messages of plan %d", v.Plan.ID)
	}
	v.suggestAnotherReplay(items.Items)
	flag := "--messages"
	if troubled {
		flag = "--troubled"
	}
	page.SuggestNextPage(v.Session, items.Next, fmt.Sprint("plan show ", v.Plan.ID), "", flag)
	return nil
}

// suggestAnotherReplay suggests a new replay of the messages that have failed again, and were stored under new numbers.
// Their own plan does not send them a second time.
func (v *View) suggestAnotherReplay(items []failures.Item) {
	var numbers []int64
	for _, item := range items {
		if item.State == failures.FailedAgain && item.Again > 0 {
			numbers = append(numbers, item.Again)
		}
	}
	if len(numbers) > 0 && v.Plan.Stage.Final() && !v.Plan.CanChangeEdit() {
		v.Suggest("after a fix", v.ReplayCommand(storebackend.NumberFilter(numbers...), "--dry-run"))
	}
}

// ItemText says what has become of a message in a plan. If another plan has changed its state, it names that plan.
func ItemText(item failures.Item) string {
	text := storesession.DisplayName(item.State)
	if item.ChangedBy == item.Plan {
		text = cmp.Or(planStateNames[item.State], text)
	} else if item.State != failures.Waiting {
		text += render.UnlessZero(" by plan ", item.ChangedBy)
	}
	return text + render.UnlessZero(", now message ", item.Again) + render.UnlessZero(", ", storesession.DisplayName(item.Mark)) + render.UnlessZero(": ", cmdutil.WordRefusals(item.Note))
}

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

// PrintOpenPlans lists the plans that have not ended, if there are any.
func PrintOpenPlans(session *storesession.Session) {
	if len(session.Snapshot.Plans) > 0 {
		session.Printf("")
		listPlans(session, session.Snapshot.Plans)
	}
}
