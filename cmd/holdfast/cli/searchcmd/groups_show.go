package searchcmd

import (
	"cmp"
	"context"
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
)

// The command holdfast groups show prints everything about one group, which is the stored messages that failed for the
// same reason.

func newGroupShow(r *cmdutil.Runtime, db *storesession.Flags) *cobra.Command {
	return &cobra.Command{
		Use:   "show GROUP",
		Short: "Show everything about one group; four characters of its id are enough",
		Args:  storesession.ExactArgs(1),
		RunE: db.RunE(r, func(ctx context.Context, session *storesession.Session, args []string) error {
			g, err := session.Groups.Get(ctx, args[0])
			if err != nil {
				return err
			}
			history, err := session.Audit(ctx, failures.AuditFilter{Group: g.ID}, failures.Paging{Size: render.ShortList})
			if err != nil {
				return err
			}
			common, err := session.Groups.Common(ctx, g.ID) // the fields that its messages share; may be nil
			if err != nil {
				return err
			}
			o := overview{Session: session}
			session.EmitIfJSON(storedGroupLine{storesession.LineType{Type: "group"}, g, common})
			if !session.JSON() {
				o.printDetails(g)
				printCommonFields(session, common, g.ID)
			}
			session.PrintHistory(history.Items)
			if history.Next != 0 {
				session.Suggest("all actions", session.Command("audit --group "+g.ID, ""))
			}
			return o.suggestForGroup(ctx, g)
		}),
	}
}

func (o overview) printDetails(g failures.Group) {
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
	out.Field("messages", cmp.Or(strings.Join(storesession.StateCounts(g.States), ", "), "none"))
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
