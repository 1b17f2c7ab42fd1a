package searchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// The command holdfast groups show prints everything about one group, which is the messages that failed for the
// same reason.

func newGroupShow(r *cmdutil.Runtime, db *storesession.Flags) *cobra.Command {
	return &cobra.Command{
		Use:   "show GROUP",
		Short: "Show everything about one group; four characters of its id are enough",
		Args:  storesession.ExactArgs(1),
		RunE: db.RunE(r, func(ctx context.Context, session *storesession.Session, args []string) error {
			return overview{Session: session}.showGroup(ctx, args[0])
		}),
	}
}

// groupDetailsLine is the group of holdfast groups show in --output json. Its FailedCount includes the Held messages, and
// those that were not read.
type groupDetailsLine struct {
	storedGroupLine
	queues.FailedCount
	Held    int64            `json:"held"`
	NotRead []failed.NotRead `json:"not_read,omitempty"`
}

func (o overview) showGroup(ctx context.Context, id string) error {
	g, err := o.Groups.Get(ctx, id)
	answer, countErr := o.Failed().Count(ctx, failures.Filter("").And("group", cmp.Or(g.ID, id)))
	if errors.Is(err, failures.ErrNotFound) && answer.HeldCount > 0 { // the store does not know a group that is only held
		return ShowOverview(ctx, o.Session, failures.Filter("").And("group", id))
	}
	if err := cmp.Or(err, countErr); err != nil {
		return err
	}
	history, err := o.Audit(ctx, failures.AuditFilter{Group: g.ID}, failures.Paging{Size: render.ShortList})
	if err != nil {
		return err
	}
	common, err := o.Groups.Common(ctx, g.ID) // the fields that its stored messages share; may be nil
	if err != nil {
		return err
	}
	o.EmitIfJSON(groupDetailsLine{storedGroupLine{storesession.LineType{Type: "group"}, g, common}, answer.All(), answer.HeldCount, answer.NotRead})
	if !o.JSON() {
		o.printDetails(g, answer)
		printCommonFields(o.Session, common, g.ID)
	}
	PrintNotes(o.Session, answer.Notes)
	o.PrintHistory(history.Items)
	if history.Next != 0 {
		o.Suggest("all actions", o.Command("audit --group "+g.ID, ""))
	}
	return o.suggestForGroup(ctx, g)
}

func (o overview) printDetails(g failures.Group, answer failed.Answer) {
	o.PrintTitle(groupBadges(g) + fingerprint.ShortTitle(g.Label()))
	if codeLocation := fingerprint.Place(g.Label()); codeLocation != "" {
		fmt.Fprintln(o.Stdout, o.Dim(render.Printable(codeLocation)))
	}
	if g.Hint != "" { // how to get a better error; it may have code to copy, so keep its lines
		for line := range strings.SplitSeq("\n"+g.Hint+"\n", "\n") {
			o.Printf("%s", strings.ReplaceAll(line, "\t", "    "))
		}
	}
	out := render.Details{W: o.Stdout}
	out.Field("for example", g.Example)
	out.Field("group", g.ID)
	out.Field("split by", g.SplitBy)
	out.Field("joined", strings.Join(g.Joined, ", "))
	stored := cmp.Or(strings.Join(storesession.StateCounts(g.States), ", "), "none")
	if answer.HeldCount > 0 {
		verb := "are"
		if answer.HeldCount == 1 {
			verb = "is"
		}
		out.Field("messages", fmt.Sprintf("%s, of which %s %s held", answer.All().FailedMessages(), textfmt.Number(answer.HeldCount), verb))
		out.Field("in the store", stored)
	} else {
		out.Field("messages", stored)
	}
	out.Field("queues", formatLargestCounts(g.Queues))
	out.Field("reasons", formatLargestCounts(g.Reasons))
	out.Field("first", o.failureTimeText(g, g.FirstAt)+releaseSuffix(g.FirstRelease))
	out.Field("last", o.failureTimeText(g, g.LastAt)+releaseSuffix(g.LastRelease))
	out.Field("24 hours", hourlySparkline(g.Hours[:]))
	for i, b := range g.Blanks { // a title has # for each part of the error that differs between messages
		values := formatLargestCounts(b.Values)
		if b.Many {
			values = "many different values, probably ids"
		}
		out.Field(fmt.Sprintf("values of # %d", i+1), values)
	}
	out.Lines("notes", o.notesText(g.Notes))
	for _, id := range g.Joined {
		out.Lines("note of "+id, strings.Join(g.JoinedNotes[id], "\n"))
	}
	if g.Muted {
		out.Field("muted until", localTime(g.MutedUntil))
	}
	if len(g.Teams) > 1 {
		o.printTeamNotes(&out, g.Teams)
	}
}

func (o overview) printTeamNotes(out *render.Details, teams []failures.TeamNotes) {
	for _, t := range teams {
		text := cmp.Or(o.notesText(t.Notes), "no notes")
		if t.Muted {
			text += ", muted until " + localTime(t.MutedUntil)
		}
		out.Field("team", cmp.Or(t.Team, "(none)")+": "+text)
	}
}

// failureTimeText formats the time of the first or last failure of g. If some of its messages do not say when they
// failed (Undated), the time may be that of their arrival in the store.
func (o overview) failureTimeText(g failures.Group, at time.Time) string {
	text := fmt.Sprintf("%s (%s)", localTime(at), o.Ago(at))
	if g.Undated {
		return "unknown; stored " + text
	}
	return text
}

func localTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.RFC3339)
}

// hourlySparkline draws the failures of each hour as a bar, scaled to the worst hour.
func hourlySparkline(hours []int64) string {
	bars := []rune("·▁▂▃▄▅▆▇█")
	most := slices.Max(hours)
	if most <= 0 {
		return "no failure"
	}
	var chart []rune
	maxHeight := int64(len(bars) - 1)
	for _, n := range hours {
		height := (max(n, 0)*maxHeight + most - 1) / most // rounded up, so that a single failure shows
		chart = append(chart, bars[height])
	}
	return fmt.Sprintf("%s now; at most %s in an hour", string(chart), textfmt.Number(most))
}

// formatLargestCounts lists names with their counts, the largest first, and cuts a long list short.
func formatLargestCounts(counts map[string]int64) string {
	var parts []string
	for i, name := range textfmt.LargestFirst(counts) {
		if i == render.MaxGroups {
			parts = append(parts, fmt.Sprintf("%d more", len(counts)-i))
			break
		}
		parts = append(parts, fmt.Sprintf("%s (%s)", cmp.Or(name, "unknown"), textfmt.Number(counts[name])))
	}
	return strings.Join(parts, ", ")
}

// printCommonFields prints the fields that a group's messages share, and then those that have a few different values.
// It suggests splitting the group by the first of the latter.
func printCommonFields(session *storesession.Session, common *columns.Common, groupID string) {
	if common == nil {
		return
	}
	if len(common.Shared) > 0 {
		session.Printf("")
		session.Printf("Of the failed messages, %s have", common.Subject())
	}
	for _, field := range common.Shared {
		session.Printf("  %s", render.Printable(field.Name+": "+field.Values[0].Value)) // the shared value
	}
	if len(common.Varying) == 0 {
		return
	}
	session.Printf("")
	session.Printf("Differences among %s", common.Subject())
	for _, field := range common.Varying {
		var shares []string
		for _, s := range field.Values {
			shares = append(shares, fmt.Sprintf("%s (%d)", s.Value, s.Count))
		}
		session.Printf("  %s", render.Printable(field.Name+": "+strings.Join(shares, ", ")+render.UnlessZero(", missing in ", field.Missing)))
	}
	session.Notef("")
	session.Suggest("split it", session.Command("groups split "+groupID+" "+render.Printable(textfmt.ShellWord(common.Varying[0].Name)), ""))
}
