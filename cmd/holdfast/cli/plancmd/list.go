package plancmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// A plan is a bulk replay or discard of stored messages. This file lists plans, and the items of one plan: its
// messages, each with what has become of it.

// PrintOpenPlans lists the plans that have not ended, if there are any.
func PrintOpenPlans(session *storesession.Session) {
	if len(session.Snapshot.Plans) > 0 {
		session.Printf("")
		listPlans(session, session.Snapshot.Plans)
	}
}

// listPlans prints plans as JSON lines or as a table. EmitIfJSON and PrintRows each do nothing in the other format.
func listPlans(session *storesession.Session, plans []failures.Plan) {
	t := render.Table{Headers: []string{"PLAN", "KIND", "STAGE", "REACHED", "FAILED", "AGE", "BY", "WHY"}}
	for _, p := range plans {
		session.EmitIfJSON(planLine{LineType: storesession.LineType{Type: "plan"}, Plan: p, Left: p.ToGo()})
		reached := textfmt.Number(p.Total-p.ToGo()) + " of " + textfmt.Number(p.Total)
		t.AddRow(fmt.Sprint(p.ID), string(p.Kind), advice.StageName(p), reached,
			render.UnlessZero("", p.Failed()), render.Age(p.MadeAt, session.Snapshot.At), p.Author, p.Why)
	}
	session.PrintRows(t, "BY")
	for _, p := range plans {
		if p.Waits() && !session.JSON() { // it goes on by itself, after an interval or a release
			session.Notef("plan %d %s: %s", p.ID, advice.StagePhrase(&p), render.Printable(p.Note))
		}
	}
}

// planLine is a plan in --output json.
type planLine struct {
	storesession.LineType
	failures.Plan
	Left       int64    `json:"to_go"`
	Difference []string `json:"difference,omitempty"` // the diff of an edit
	Warnings   []string `json:"warnings,omitempty"`
}

// listItems prints one page of the plan's messages, each with what has become of it.
func (v *View) listItems(ctx context.Context, onlyTroubled bool, page storesession.PageFlags) error {
	items, err := v.Plans.Items(ctx, v.Plan.ID, onlyTroubled, page.Paging)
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
	if onlyTroubled {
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
		if item.State == failures.FailedAgain && item.Again > 0 { // Again is the number of the failed copy
			numbers = append(numbers, item.Again)
		}
	}
	// If the plan has an edit that can be changed, the way to send them again is holdfast plan edit instead.
	if len(numbers) > 0 && v.Plan.Stage.Final() && !v.Plan.CanChangeEdit() {
		flags := append(cmdutil.FlagArgs("rate", render.UnlessZero("", v.Plan.Rate)), "--dry-run")
		v.Suggest("after a fix", v.ReplayCommand(storebackend.NumberFilter(numbers...), flags...))
	}
}

// ItemText says what has become of a message in a plan, such as "failed again, now message 57". If another plan has
// changed the message's state, it names that plan.
func ItemText(item failures.Item) string {
	text := storesession.DisplayName(item.State)
	if item.ChangedBy == item.Plan {
		text = cmp.Or(planStateNames[item.State], text)
	} else if item.State != failures.Waiting {
		text += render.UnlessZero(" by plan ", item.ChangedBy)
	}
	// Again is the number under which a failed copy was stored. Mark flags a special case, such as a refused message.
	return text + render.UnlessZero(", now message ", item.Again) +
		render.UnlessZero(", ", storesession.DisplayName(item.Mark)) + render.UnlessZero(": ", cmdutil.RefusalsInFlagTerms(item.Note))
}
