package searchcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/groupblock"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// The command holdfast groups is the overview of what fails. A group is the messages that failed for the same reason.
// The list combines the messages in the failure store with those that are held: they have failed their last attempt,
// and wait on the broker for a later try. Start with [overview.show].

// NewGroups returns the command holdfast groups.
func NewGroups(r *cmdutil.Runtime) *cobra.Command {
	var db storesession.Flags
	var page storesession.PageFlags
	cmd := &cobra.Command{
		Use:   "groups [FILTER]",
		Short: "Show what fails, since when and where: the overview of the failure store",
		Long: "Groups lists the groups in the failure store, the largest first. A group is messages that failed\n" +
			"for the same reason. It includes those that are held after their last attempt, which serve reads.\n\n" + storesession.FilterHelp,
		Example: "  holdfast groups\n  holdfast groups 'queue:orders.*' since:2h\n  holdfast groups show 5b0c",
		Args:    cobra.ArbitraryArgs,
		RunE: db.RunE(r, func(ctx context.Context, session *storesession.Session, args []string) error {
			if session.CSV() {
				return WriteGroupsCSV(ctx, session, storebackend.FilterFromArgs(args), page.Given)
			}
			return overview{session, storebackend.FilterFromArgs(args)}.show(ctx, page.Size)
		}),
	}
	db.Add(cmd)
	page.AddLimit(cmd, render.MaxGroups)
	cmd.AddCommand(newGroupShow(r, &db), newGroupSet(r, &db), newGroupJoin(r, &db), newGroupPart(r, &db), newGroupSplit(r, &db))
	return cmd
}

// storedGroupLine is a group of stored messages in --output json.
type storedGroupLine struct {
	storesession.LineType
	failures.Group
	Common *columns.Common `json:"common,omitempty"`
}

// overview shows the groups of the messages that match a filter.
type overview struct {
	*storesession.Session
	filter failures.Filter
}

// ShowOverview prints the same as holdfast groups.
func ShowOverview(ctx context.Context, session *storesession.Session, f failures.Filter) error {
	return overview{Session: session, filter: f}.show(ctx, render.MaxGroups)
}

func (o overview) show(ctx context.Context, limit int) error {
	list, err := ListFailed(ctx, o.Session, o.filter, limit)
	if err != nil {
		return err
	}
	defer o.warnOfQueueIncidents()
	defer o.WarnIfIncomplete()
	if o.JSON() || list.Total > 0 { // without groups, this is left to listMessages below
		defer storesession.WarnUnchecked(o.Runtime, list.Stored.Unchecked)
	}
	switch {
	case o.JSON():
		o.emitGroups(list)
		return nil
	case list.Total > 0:
		o.PrintTitle(o.headline(list))
		o.printGroups(ctx, list)
		o.printQueues(list)
	case list.Failed > 0: // the brokers count failed messages, but their errors were not read
		o.PrintTitle(o.countText(list) + ".")
	default:
		// The empty list of messages explains why nothing matches. Do not repeat the notes that it prints.
		err = listMessages(ctx, o.Session, o.filter, storesession.PageFlags{Paging: failures.Paging{Size: render.ShortList}})
		printed := missedTopicNotes(o.Session, o.filter)
		list.Unstored.Notes = slices.DeleteFunc(list.Unstored.Notes, func(note string) bool { return slices.Contains(printed, note) })
	}
	list.PrintNotes(o.Session)
	plancmd.PrintOpenPlans(o.Session)
	o.Printf("")
	o.Printf("%s", o.CountersText())
	if len(list.Groups) == 0 {
		return err
	}
	o.Notef("")
	first := list.Groups[0]
	if first.IsOnlyHeld() { // the store has none of its messages, so groups show has nothing to add
		if !incident.IsSecretTitle(first.Title) {
			suggestReplay(o.Session, "replay them", withConsumerGroupsOf(o.filter, first.Group).Without("group").And("group", first.ID), false)
		}
		return nil
	}
	o.Suggest("the first", o.Command("groups show "+first.ID, ""))
	return o.advise(ctx, first.Group)
}

// emitGroups prints the list as JSON. Stored and held groups get separate lines, because programs rely on the type
// "group" and the summary's "groups" and "messages" to count only what the store has.
func (o overview) emitGroups(list FailedGroups) {
	for _, g := range list.Stored.Groups {
		o.EmitIfJSON(storedGroupLine{storesession.LineType{Type: "group"}, g, nil})
	}
	for _, g := range list.Unstored.Held {
		o.EmitIfJSON(heldGroupLine{storesession.LineType{Type: "held_group"}, g})
	}
	o.EmitIfJSON(struct {
		storesession.StatusLine
		Groups    int              `json:"groups"`
		Messages  failures.Count   `json:"messages"`
		Unchecked triage.Unchecked `json:"unchecked,omitzero"`
		queues.FailedCount
		Notes []string `json:"notes,omitempty"`
	}{o.StatusLine(o.Problems()), list.Stored.Total, list.Stored.Messages, list.Stored.Unchecked, list.FailedCount, list.Unstored.Notes})
}

// warnOfQueueIncidents names the queues that holdfast serve has found in trouble, such as a stalled one. Their messages
// are stuck on the broker, where no group counts them.
func (o overview) warnOfQueueIncidents() {
	all := o.Snapshot.QueueIncidents
	for _, text := range all[:min(len(all), render.ShortList)] {
		o.Warnf("%s", render.Printable(text))
	}
	if more := len(all) - render.ShortList; more > 0 {
		o.Warnf("… and %s: see the console's overview", textfmt.Count(more, "more incident"))
	}
}

func (o overview) countText(list FailedGroups) string {
	head := "Failed"
	if o.filter != "" {
		head = "Matching"
	}
	return fmt.Sprintf("%s: %s %s", head, list.FailedText(), textfmt.Noun(list.Failed, "message"))
}

func (o overview) headline(list FailedGroups) string {
	text := o.countText(list)
	if ungrouped := list.Unstored.Ungrouped.Failed; ungrouped > 0 {
		text += ", " + textfmt.Number(list.Failed-ungrouped) + " of them"
	}
	text += " in " + textfmt.Count(list.Total, "group") + ". "
	g := list.Groups[0]
	began := o.failedAgo(g.Group, g.FirstAt) + releaseSuffix(g.FirstRelease)
	if list.Total == 1 {
		return text + "It began " + began + "."
	}
	return text + fmt.Sprintf("The first has %s and began %s.", list.CountText(g), began)
}

// failedAgo says how long ago a time of g was. If some messages do not say when they failed, the group's times are
// those of their arrival in the store, and are not shown.
func (o overview) failedAgo(g failures.Group, at time.Time) string {
	if g.Undated {
		return "at an unknown time"
	}
	return o.Ago(at)
}

func (o overview) failedAt(g failures.Group, at time.Time) string {
	text := fmt.Sprintf("%s (%s)", localTime(at), o.Ago(at))
	if g.Undated {
		return "unknown; stored " + text
	}
	return text
}

func ageOrDash(session *storesession.Session, undated bool, at time.Time) string {
	if undated {
		return "-"
	}
	return render.Age(at, session.Snapshot.At)
}

func releaseSuffix(release string) string {
	if release == failures.UnknownRelease {
		return ""
	}
	return render.UnlessZero(", with release ", release)
}

// printGroups gives each group several lines, as holdfast parked does.
func (o overview) printGroups(ctx context.Context, list FailedGroups) {
	for i, listed := range list.Groups {
		g := listed.Group
		where := textfmt.Count(len(g.Queues), "queue")
		if len(g.Queues) == 1 {
			where = cmp.Or(textfmt.LargestFirst(g.Queues)[0], "unknown queue")
		}
		about := fmt.Sprintf("group %s, %s, began %s%s, last %s", g.ID, where, o.failedAgo(g, g.FirstAt), render.UnlessZero(" in release ", advice.KnownRelease(g.FirstRelease)), o.failedAgo(g, g.LastAt))
		if listed.Held > 0 {
			about += "; " + groupblock.CountText(listed.Held, list.IsPartial()) + " held"
		}
		var lead *columns.Lead
		if i < render.MaxGroups { // finding a lead reads messages, and --limit may ask for hundreds of groups
			lead = FindLead(ctx, o.Session, o.filter, &g)
		}
		title := fingerprint.ShortTitle(groupblock.WithQueues(g.Headline, g.Queues))
		o.Printf("")
		o.Printf("%s", render.Truncate(render.Printable(fmt.Sprintf("%9s  %s%s", list.CountText(listed), groupBadges(g), title)), o.TextWidth()))
		if codeLocation := fingerprint.Place(g.Headline); codeLocation != "" {
			fmt.Fprintln(o.Stdout, o.Dim(render.Truncate(strings.Repeat(" ", 11)+render.Printable(codeLocation), o.TextWidth())))
		}
		for _, line := range []string{render.UnlessZero("for example: ", g.Example), about, lead.Text(), o.notes(g.Notes)} {
			if line != "" {
				o.Printf("%s", render.Truncate(render.Printable(strings.Repeat(" ", 11)+line), o.TextWidth()))
			}
		}
	}
	if more := list.Total - len(list.Groups); more > 0 {
		o.Printf("… and %s: see --limit, or give a filter", textfmt.Count(more, "smaller group"))
	}
}

// groupBadges returns the words that precede a group's title. BACK means that the failure has returned after it was
// resolved, or after its group was emptied.
func groupBadges(g failures.Group) (badges string) {
	names := []string{"NEW", "BACK", "GROWING", "MUTED"}
	for i, has := range []bool{g.New && !g.Back, g.Back, g.Growing, g.Muted} {
		if has {
			badges += names[i] + "  "
		}
	}
	return badges
}

// notes joins what people have recorded about a group into one line.
func (o overview) notes(notes failures.Notes) string {
	var all []string
	if notes.ResolvedBy != "" {
		all = append(all, "resolved by "+notes.ResolvedBy+" "+o.Ago(notes.ResolvedAt))
	}
	if notes.Owner != "" {
		all = append(all, "owner "+notes.Owner)
	}
	return strings.Join(slices.DeleteFunc(append(all, notes.Link, notes.Note), func(s string) bool { return s == "" }), ", ")
}

// printQueues prints the failed messages of each queue. It prints nothing if there is a filter, because these numbers
// are unfiltered, and would not agree with those of the groups.
func (o overview) printQueues(list FailedGroups) {
	if o.filter != "" {
		return
	}
	backlogs := o.Snapshot.Backlogs
	severalBrokers := slices.ContainsFunc(backlogs, func(b failures.Backlog) bool { return b.Broker != backlogs[0].Broker })
	t := render.Table{Headers: []string{"QUEUE", " FAILED", "OLDEST", "TAKEN FROM"}}
	for _, b := range backlogs[:min(len(backlogs), render.ShortList)] {
		if severalBrokers {
			b.Place += " on " + b.Broker
		}
		t.AddRow(cmp.Or(b.Queue, "(unknown)"), fmt.Sprintf("%7s", textfmt.Number(b.Waiting)), ageOrDash(o.Session, b.Undated, b.Oldest), b.Place)
	}
	more := len(backlogs) - len(t.Rows)
	held := list.heldByQueue()
	for _, queue := range textfmt.LargestFirst(held)[:min(len(held), render.ShortList)] {
		t.AddRow(queue, fmt.Sprintf("%7s", textfmt.Number(held[queue])), "-", "(held on the broker)")
	}
	more += max(len(held)-render.ShortList, 0)
	o.Printf("")
	o.PrintRows(t, "QUEUE")
	if more > 0 {
		o.Printf("… and %s: %s", textfmt.Count(more, "more queue"), o.Command("store status", ""))
	}
}

// advise suggests what to do about g: list its messages, and replay them if that can work.
func (o overview) advise(ctx context.Context, g failures.Group) error {
	f := o.filter
	if !f.Has("group") { // two conditions on the group are alternatives, and would widen the filter
		f = f.And("group", g.ID)
	}
	o.Suggest("its messages", o.Command("messages", f))
	next, err := o.Groups.Advice(ctx, &o.Snapshot, o.filter, g.ID)
	if err != nil {
		return err
	}
	if next.Do != "" {
		o.Suggest("advice", render.Printable(next.Do+". "+next.Because))
	}
	if IsSecretGroup(o.Session, &g) { // a replay would refuse its messages
		return nil
	}
	f = withConsumerGroupsOf(f, g)
	if g.States[failures.Waiting] > 0 && next.KeepsTrying() {
		o.Suggest("keep trying", o.ReplayCommand(f.Without("state").Pinned(o.Snapshot.At, o.Snapshot.Newest), "--keep-trying", "--why REASON"))
	} else if g.States[failures.Waiting] > 0 {
		suggestReplay(o.Session, "replay them", f.Pinned(o.Snapshot.At, o.Snapshot.Newest), g.Reasons[string(broker.ReasonMalformed)] == g.Count)
	}
	return nil
}

// IsSecretGroup reports whether all messages of g match sensitive_keys, the store's rule for messages with secrets,
// which no replay sends. Usually the group's title says so. But after the rule has changed, the title is old until the
// store has grouped its messages again, so this also compares the rule with their queues.
func IsSecretGroup(session *storesession.Session, g *failures.Group) bool {
	rule, _ := sensitive.Parse(session.Snapshot.Policy.SensitiveKeys) // the store has checked them
	hasOtherQueue := slices.ContainsFunc(textfmt.LargestFirst(g.Queues), func(queue string) bool { return !rule.Covers(queue) })
	return incident.IsSecretTitle(g.Title) || (len(g.Queues) > 0 && !hasOtherQueue)
}

// suggestReplay suggests a dry run of a replay of f. It drops any condition on the state, so that the replay takes only
// failed messages: one that was replayed, and on which no consumer has reported, may have been processed. malformed
// says that their consumer could not decode them, and a replay takes such messages only with --malformed.
func suggestReplay(session *storesession.Session, purpose string, f failures.Filter, malformed bool) {
	var flags []string
	if malformed {
		flags = []string{"--malformed"}
	}
	if f.Has("state") {
		purpose = "the failed"
		f = f.Without("state")
	}
	session.Suggest(purpose, session.ReplayCommand(f, append(flags, "--dry-run")...))
}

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
			common, err := session.Groups.Common(ctx, g.ID)
			if err != nil {
				return err
			}
			o := overview{Session: session}
			session.EmitIfJSON(storedGroupLine{storesession.LineType{Type: "group"}, g, common})
			if !session.JSON() {
				o.printDetails(g)
				printCommon(session, common, g.ID)
			}
			session.PrintHistory(history.Items)
			if history.Next != 0 {
				session.Suggest("all actions", session.Command("audit --group "+g.ID, ""))
			}
			return o.advise(ctx, g)
		}),
	}
}

func (o overview) printDetails(g failures.Group) {
	o.PrintTitle(groupBadges(g) + fingerprint.ShortTitle(g.Label()))
	if codeLocation := fingerprint.Place(g.Label()); codeLocation != "" {
		fmt.Fprintln(o.Stdout, o.Dim(render.Printable(codeLocation)))
	}
	if g.Hint != "" {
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
	out.Field("first", o.failedAt(g, g.FirstAt)+releaseSuffix(g.FirstRelease))
	out.Field("last", o.failedAt(g, g.LastAt)+releaseSuffix(g.LastRelease))
	out.Field("24 hours", hourlySparkline(g.Hours[:]))
	for i, b := range g.Blanks { // a title has # for each part of the error that differs between messages
		values := formatLargestCounts(b.Values)
		if b.Many {
			values = "many different values, probably ids"
		}
		out.Field(fmt.Sprintf("values of # %d", i+1), values)
	}
	out.Lines("notes", o.notes(g.Notes))
	if g.Muted {
		out.Field("muted until", localTime(g.MutedUntil))
	}
	if len(g.Teams) > 1 {
		o.printTeamNotes(&out, g.Teams)
	}
}

func (o overview) printTeamNotes(out *render.Details, teams []failures.TeamNotes) {
	for _, t := range teams {
		text := cmp.Or(o.notes(t.Notes), "no notes")
		if t.Muted {
			text += ", muted until " + localTime(t.MutedUntil)
		}
		out.Field("team", cmp.Or(t.Team, "(none)")+": "+text)
	}
}

func localTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.RFC3339)
}

// hourlySparkline draws the failures of each hour as a bar, scaled to the worst hour.
func hourlySparkline(hours []int64) string {
	bars, most := []rune("·▁▂▃▄▅▆▇█"), slices.Max(hours)
	if most <= 0 {
		return "no failure"
	}
	var chart []rune
	for _, n := range hours {
		chart = append(chart, bars[(max(n, 0)*int64(len(bars)-1)+most-1)/most])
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
