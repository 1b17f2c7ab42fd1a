package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/difference"
	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/triage"
)

// planView shows and follows one plan.
type planView struct {
	*desk
	plan failures.Plan
}

type planLine struct {
	tagged
	failures.Plan
	Left       int64    `json:"to_go"`
	Difference []string `json:"difference,omitempty"`
	Warnings   []string `json:"warnings,omitempty"`
}

func (d *desk) listPlans(plans []failures.Plan) {
	t := table{heads: []string{"PLAN", "KIND", "STAGE", "REACHED", "FAILED", "AGE", "BY", "WHY"}}
	for _, p := range plans {
		d.object(planLine{tagged: tagged{"plan"}, Plan: p, Left: p.ToGo()})
		t.add(fmt.Sprint(p.ID), string(p.Kind), string(p.Stage), english.Figure(p.Total-p.ToGo())+" of "+english.Figure(p.Total),
			unlessZero("", p.Failed()), age(p.MadeAt, d.status.At), p.Author, p.Why)
	}
	d.rows(t, "BY")
}

func (p *planView) name() string {
	return fmt.Sprintf("plan %d, %s of %s", p.plan.ID, p.plan.Kind, english.Amount(p.plan.Total, "message"))
}

func (p *planView) verb(verb string, flags ...string) string {
	return p.command(fmt.Sprintf("plan %s %d", verb, p.plan.ID), "", flags...)
}

func (p *planView) show(ctx context.Context) error {
	changes, err := p.changes(ctx)
	if err != nil {
		return err
	}
	plan, warnings := &p.plan, p.plan.Warnings(&p.status)
	if p.json() {
		return p.emit(planLine{tagged{"plan"}, *plan, plan.ToGo(), changes, warnings})
	}
	p.title(p.name() + ": " + stageText(plan))
	v := view{w: p.Stdout}
	v.field("why", plan.Why)
	v.field("made by", plan.Author+", "+p.ago(plan.MadeAt)+unlessZero("; started by ", plan.Starter)+unlessZero("; approved by ", plan.Approver))
	v.field("filter", cmp.Or(string(plan.Filter), "all waiting messages"))
	v.field("options", strings.Join(replayOptions(plan.Request), " "))
	v.field("hash", plan.Hash)
	p.scope(ctx, &v)
	v.manner(plan)
	v.leftOut(plan)
	v.lines("changes", strings.Join(changes, "\n"))
	v.progress(plan)
	for _, w := range warnings {
		p.warn("%s", w)
	}
	return nil
}

func stageText(p *failures.Plan) string {
	if p.Stage == failures.Finished && p.Awaited() > 0 {
		return "sent, waits for news"
	}
	words := map[failures.Stage]string{
		failures.Ready: "ready, not started", failures.Asked: "waits for the approval of a second person",
		failures.Trying: fmt.Sprintf("trial, step %d", p.Trial.Step), failures.Stopped: "stopped by itself", failures.Finished: "finished",
	}
	return cmp.Or(words[p.Stage], string(p.Stage)) + unlessZero(": ", p.Note)
}

// scope says which failures the plan has, and where they go.
func (p *planView) scope(ctx context.Context, v *view) {
	for _, id := range english.LargestFirst(p.plan.Groups) {
		g, _ := p.Groups.Get(ctx, id) // retention may have removed it, and then the id has to do
		v.field("group", fmt.Sprintf("%s (%s)%s", id, english.Figure(p.plan.Groups[id]), unlessZero(": ", g.Title)))
	}
	for _, t := range p.plan.Targets {
		text := fmt.Sprintf("%s on %s (%s)", t.Queue, t.Broker, english.Figure(t.Count))
		if p.plan.Sighted(t, &p.status) && t.Seen.Trouble == "" && t.Seen.Consumers >= 0 {
			text += fmt.Sprintf(": %s, a backlog of %d", english.Count(t.Seen.Consumers, "consumer"), t.Seen.Ready)
		}
		v.field("to", text)
	}
}

func (v *view) manner(p *failures.Plan) {
	if p.Stage.Final() {
		return
	}
	rate := "no limit"
	if p.Rate > 0 {
		rate = fmt.Sprintf("%v a second", p.Rate)
	}
	v.field("rate", rate)
	if p.Kind != failures.Replay {
		return
	}
	v.field("order", "oldest first; live messages may overtake them")
	if p.NoTrial {
		v.field("trial", "none: it does not stop if messages fail")
	} else if p.Total > 1 {
		v.field("trial", fmt.Sprintf("1 message, then 5, then a tenth; %v of silence count as success", p.Silence()))
	}
	if p.LeaveDoubtful {
		v.field("in doubt", "such a message goes on waiting, and is not sent again")
	}
}

func (v *view) leftOut(p *failures.Plan) {
	for _, why := range english.LargestFirst(p.Refused) {
		v.field("left out", english.Figure(p.Refused[why])+" refused: "+why)
	}
	for _, other := range english.LargestFirst(p.Taken) {
		v.field("left out", fmt.Sprintf("%s in plan %d; cancel that one to free them for a new plan", english.Figure(p.Taken[other]), other))
	}
	if p.Beyond > 0 {
		v.field("left out", english.Figure(p.Beyond)+" beyond the limit")
	}
	if p.Newer.N == 1 {
		v.field("left out", "1 newer one is not part of this")
	} else if p.Newer.N > 1 {
		v.field("left out", atLeast(p.Newer, "newer one")+" are not part of this")
	}
}

func (v *view) progress(p *failures.Plan) {
	if p.Starter == "" || p.Stage == failures.Asked {
		return
	}
	for _, why := range english.LargestFirst(p.Skipped) {
		v.field("not sent", english.Figure(p.Skipped[why])+": "+why)
	}
	if p.Repeated > 0 {
		v.field("sent again", english.Figure(p.Repeated)+" in doubt; their consumer may have got them twice")
	}
	if p.Trial.Assumed {
		v.field("trial", "it has taken silence for success")
	}
	if p.Stage != failures.Stopped { // its note has the error
		v.field("last error", p.Trial.Error)
	}
	if p.Stage.Active() {
		v.field("carried by", p.Server)
	}
	v.field("result", progressText(p))
}

// fateWords are the states that mean something else in a plan than in a list.
var fateWords = map[failures.State]string{failures.Waiting: "undone", failures.Sent: "no news yet", failures.Retrying: "failed and retrying"}

func progressText(p *failures.Plan) string {
	var parts []string
	for _, s := range failures.States() {
		parts = withCount(parts, cmp.Or(fateWords[s], inWords(s)), p.Fates[s])
	}
	var skipped int64
	for _, n := range p.Skipped {
		skipped += n
	}
	parts = withCount(withCount(parts, "not sent", skipped), "in doubt", p.InDoubt)
	parts = withCount(parts, "sent without a confirm", p.Unconfirmed)
	if p.Stage.Final() {
		return strings.Join(withCount(parts, "not reached", p.ToGo()), ", ")
	}
	return strings.Join(withCount(parts, "to go", p.ToGo()), ", ")
}

// changes shows an edit or an answer as the store has it, so that the approver sees what will be sent.
func (p *planView) changes(ctx context.Context) ([]string, error) {
	e := p.plan.Edit
	if e == nil {
		return nil, nil
	}
	items, err := p.Plans.Items(ctx, p.plan.ID, false, failures.Paging{Size: 1})
	if err != nil || len(items.Items) == 0 {
		return nil, err
	}
	lines := []string{e.What + unlessZero(", key ", e.Key) + unlessZero(", content type ", e.ContentType)}
	if p.plan.Kind == failures.Answer {
		return append(lines, difference.Marked("+", difference.Readable(e.Body))...), nil
	}
	m, err := p.Messages.Get(ctx, items.Items[0].Number)
	if err != nil {
		return nil, err
	}
	for _, line := range difference.Of(m.Stored, triage.Edit{Body: e.Body, Headers: e.Headers}) {
		lines = append(lines, printable(line)) // a line break in a header must not pass for another change
	}
	return lines, nil
}

// unseen reports whether a server has yet to look at a queue for this plan.
func (p *planView) unseen(t failures.Target) bool { return t.Seen.At.Before(p.plan.MadeAt) }

func (p *planView) advise() {
	plan := &p.plan
	var watch []string
	if plan.Kind != failures.Discard {
		watch = []string{"--watch"}
	}
	switch plan.Stage {
	case failures.Ready:
		p.suggest("start it", p.verb("start", watch...))
	case failures.Asked:
		p.suggest("they type", p.verb("approve"))
	case failures.Paused, failures.Stopped:
		p.suggest("continue", p.verb("start", watch...))
	case failures.Trying, failures.Running:
		p.suggest("follow it", p.verb("show", "--watch"))
	}
	if !plan.Stage.Final() {
		p.suggest("cancel it", p.verb("cancel"))
	}
	if plan.Edit != nil && !plan.Stage.Final() {
		p.suggest("whole body", p.verb("show", "--body"))
	}
	if int64(len(plan.Refused)+len(plan.Skipped))+plan.InDoubt+plan.Failed() > 0 {
		p.suggest("the troubles", p.verb("show", "--troubled"))
	}
	if plan.Fates[failures.Discarded] > 0 && p.status.At.Sub(plan.ChangedAt) < p.status.Policy.KeepClosed {
		p.suggest("undo ("+english.Age(p.status.Policy.KeepClosed)+")", p.verb("undo"))
	}
}

func (p *planView) listItems(ctx context.Context, troubled bool, page pageFlags) error {
	items, err := p.Plans.Items(ctx, p.plan.ID, troubled, page.Paging)
	if err != nil {
		return err
	}
	t := table{heads: []string{"NUMBER", "ID", "WHAT BECAME OF IT"}}
	for _, item := range items.Items {
		p.object(struct {
			tagged
			failures.Item
		}{tagged{"item"}, item})
		if p.StdoutTerminal {
			item.ID = "" // the number names it, and the error needs the room
		}
		t.add(fmt.Sprint(item.Number), item.ID, itemText(item))
	}
	if p.rows(t); len(t.rows) == 0 {
		p.say("the store has no such messages of plan %d", p.plan.ID)
	}
	flag := "--messages"
	if troubled {
		flag = "--troubled"
	}
	page.more(p.desk, items.Next, fmt.Sprint("plan show ", p.plan.ID), "", flag)
	return nil
}

func itemText(i failures.Item) string {
	text := inWords(i.State)
	if i.ChangedBy == i.Plan {
		text = cmp.Or(fateWords[i.State], text)
	} else if i.State != failures.Waiting {
		text += unlessZero(" by plan ", i.ChangedBy)
	}
	return text + unlessZero(", now message ", i.Again) + unlessZero(", ", inWords(i.Mark)) + unlessZero(": ", i.Note)
}
