package plancmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/groupblock"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// maxBodyWidth keeps the body of the first message to about two lines of the preview.
const maxBodyWidth = 200

// showShortPreview prints the preview for a command that makes and starts a plan in one go, such as holdfast replay:
// the groups of errors, the first body, and what is left out. holdfast plan show prints everything.
func (v *View) showShortPreview(details *storebackend.PlanDetails) error {
	plan := &v.Plan
	if err := printGroups(v.Session, plan.Groups, details.Titles); err != nil {
		return err
	}
	out := render.Details{W: v.Stdout}
	if needsExamples(plan.Filter) {
		printSelection(&out, plan.Filter.Describe(plan.MadeAt), details.Sample, details.Compared)
	}
	printFirstBody(v.Session, &out, details.FirstBody)
	severalTargets := len(plan.Targets) > 1
	willAsk := v.StdinTerminal && !v.Yes
	if severalTargets || !willAsk { // otherwise the question names the target queue
		withCounts := severalTargets
		v.printTargets(&out, withCounts)
	}
	if !willAsk {
		v.printSources(&out)
	}
	printPlanExclusions(v.Session, &out, &plan.Preview)
	printHeldLeftOut(v.Session, &out, &plan.Held)
	out.Lines("edit", strings.Join(plan.Changes, "\n"))
	out.Lines("changes", strings.Join(details.Changes, "\n"))
	v.previewed = true
	v.warn(details.Warnings)
	return nil
}

// question returns the question before the start. It is the command's only one, so it also counts rest, the messages
// that the command sends from the broker.
func (v *View) question(s storebackend.Schedule, rest Rest) string {
	plan := &v.Plan
	messages := textfmt.Amount(plan.Total+int64(rest.Messages), "message")
	if rest.IsEstimate {
		messages = "about " + messages
	}
	switch {
	case plan.Kind == failures.Discard && plan.OnCopy:
		return "Discard " + messages + v.queuesPhrase(nil) + " from the broker? This cannot be undone."
	case plan.Kind == failures.Discard:
		return "Discard " + messages + v.queuesPhrase(nil) + "?"
	}
	return "Replay " + messages + v.queuesPhrase(rest.Queues) + cmdutil.RatePhrase(plan.Rate) + schedulePhrase(s) + "?"
}

// queuesPhrase names each queue whose messages a discard drops, or else each to which the plan and the rest send.
func (v *View) queuesPhrase(ofRest []string) string {
	if v.Plan.Kind == failures.Discard {
		return render.UnlessZero(" of ", v.sourcesText())
	}
	names := slices.Clone(ofRest)
	for _, target := range v.Plan.Targets {
		names = append(names, target.Queue)
	}
	return render.UnlessZero(" to ", cmdutil.ListQueues(names))
}

func (v *View) sourcesText() string {
	var names []string
	for _, q := range v.Plan.Queues {
		names = append(names, q.Name())
	}
	if len(names) == 0 && v.Plan.Total > 0 { // A plan of release 0.0.9 has only the queues of all that matched.
		names = slices.Collect(maps.Keys(v.Plan.Sources))
	}
	return cmdutil.ListQueues(names)
}

func printGroups(session *storesession.Session, counts map[string]int64, titles map[string]string) error {
	var blocks []groupblock.Block
	for _, id := range textfmt.LargestFirst(counts) {
		blocks = append(blocks, groupblock.Block{ID: id, Count: counts[id], Headline: cmp.Or(titles[id], "(no error)")})
	}
	if err := groupblock.PrintShort(&session.Printer, session.Stdout, blocks); err != nil {
		return err
	}
	if len(blocks) > 0 {
		session.Printf("")
	}
	return nil
}

// needsExamples reports whether the preview should show some matching messages. If a filter picks among the messages of
// a group, as by a word in the body, the list of groups does not show what it has found.
func needsExamples(f failures.Filter) bool {
	root, err := filter.Parse(string(f), time.Now())
	if err != nil {
		return true
	}
	return root.Contains(func(c *filter.Node) bool {
		return !c.Is("queue", "place", "broker", "team", "group", "reason", "upto") && !c.IsExact("group")
	})
}

// printFirstBody prints the body of the first message that a replay will send. The store has masked it by its own
// policy. This also applies the rules of HOLDFAST_CONFIG, which the store does not know.
func printFirstBody(session *storesession.Session, out *render.Details, first failures.FirstBody) {
	if first.Text == "" {
		return
	}
	// MaskedByConsole flags a message to which the store's policy has been applied, so that Hiding skips that policy.
	m := &broker.Stored{Message: &broker.Message{Body: []byte(first.Text), Formats: session.Formats}, Native: map[string]string{cmdutil.MaskedByConsole: "true"}}
	body := session.Hiding().Stored(m).Message.Body
	oneLine := strings.Join(strings.Fields(string(body)), " ")
	out.Field("first body", render.Truncate(render.Printable(oneLine), maxBodyWidth))
}

// printHeldLeftOut lists the matching messages that are held on the broker for a later try, and that the plan does not
// take.
func printHeldLeftOut(session *storesession.Session, out *render.Details, held *failures.HeldPart) {
	for _, left := range held.LeftOut {
		out.Field("left out", left.String())
	}
	if len(held.LeftOut) > 0 {
		session.Notef("held messages come back by themselves while a consumer runs. To return the whole hold now: holdfast resume %s", render.Printable(textfmt.ShellOperands(held.LeftOut[0].Queue)))
	}
}

// printSelection prints what a filter selects, in words, and some messages that it has found. compared has, by message
// number, their values in the fields that the filter compares.
func printSelection(out *render.Details, selects string, sample []failures.Summary, compared map[int64]string) {
	out.Field("selects", selects)
	for _, m := range sample {
		out.Field("such as", fmt.Sprintf("number %d%s%s%s%s", m.Number, render.UnlessZero(", id ", m.ID), render.UnlessZero(", of ", m.Queue),
			render.UnlessZero(", where ", compared[m.Number]), render.UnlessZero(": ", m.Error)))
	}
}
