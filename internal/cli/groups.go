package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/english"
)

const filterHelp = "A FILTER is words and fields, and a message must match all of them. Words are found in the error,\n" +
	"the headers and the body. The fields are queue, place, broker, group, reason, state, number, upto, after,\n" +
	"since, before, id, host, release, key, type and library. Without state, only waiting messages match.\n" +
	"There are no operators such as -word, a!=b or OR. To search for such a text, put it in double quotes."

func newGroups(r *root) *cobra.Command {
	var db deskFlags
	var page pageFlags
	cmd := &cobra.Command{
		Use:     "groups [FILTER]",
		Short:   "Show what fails, since when and where: the overview of the failure store",
		Long:    "Groups shows the failures in the store by cause, the largest first.\n\n" + filterHelp,
		Example: "  holdfast groups\n  holdfast groups 'queue:orders.*' since:2h\n  holdfast groups show 5b0c",
		Args:    cobra.ArbitraryArgs,
		RunE: db.run(r, func(ctx context.Context, d *desk, args []string) error {
			return overview{d, filterOf(args)}.show(ctx, page.Size)
		}),
	}
	db.add(cmd)
	page.addLimit(cmd, mostGroups)
	cmd.AddCommand(newGroupShow(r, &db), newGroupSet(r, &db), newGroupJoin(r, &db), newGroupPart(r, &db), newGroupSplit(r, &db))
	return cmd
}

type storedGroupLine struct {
	tagged
	failures.Group
}

// overview shows the groups of the messages that match a filter.
type overview struct {
	*desk
	filter failures.Filter
}

// showOverview prints the same as holdfast groups without arguments.
func (d *desk) showOverview(ctx context.Context) error {
	return overview{desk: d}.show(ctx, mostGroups)
}

func (o overview) show(ctx context.Context, limit int) error {
	l, err := o.Groups.List(ctx, o.filter, limit)
	if err != nil {
		return err
	}
	defer o.caveats()
	switch {
	case o.json():
		for _, g := range l.Groups {
			o.object(storedGroupLine{tagged{"group"}, g})
		}
		o.object(struct {
			storeStatusLine
			Groups   int            `json:"groups"`
			Messages failures.Count `json:"messages"`
		}{o.statusLine(o.troubles()), l.Total, l.Messages})
		return nil
	case l.Total == 0:
		err = o.listMessages(ctx, o.filter, pageFlags{failures.Paging{Size: few}}) // it says which kind of empty
	default:
		o.title(o.headline(l))
		o.groups(l)
		o.queues()
	}
	o.openPlans()
	o.print("")
	o.print("%s", booksText(o.status.Books))
	if l.Total > 0 {
		o.say("")
		o.suggest("the first", o.command("groups show "+l.Groups[0].ID, ""))
		o.advise(l.Groups[0])
	}
	return err
}

func (o overview) headline(l failures.GroupList) string {
	g, head := l.Groups[0], "Waiting"
	if o.filter != "" {
		head = "Matching"
	}
	text := fmt.Sprintf("%s: %s in %s. ", head, atLeast(l.Messages, "message"), english.Count(l.Total, "group"))
	if l.Total == 1 {
		return text + "It began " + o.ago(g.FirstAt) + withRelease(g.FirstRelease) + "."
	}
	return text + fmt.Sprintf("The first has %s and began %s%s.", english.Figure(g.Count), o.ago(g.FirstAt), withRelease(g.FirstRelease))
}

func withRelease(release string) string {
	if release == failures.UnknownRelease {
		return ""
	}
	return unlessZero(", with release ", release)
}

// groups gives each cause two lines, as parked does.
func (o overview) groups(l failures.GroupList) {
	for _, g := range l.Groups {
		where := english.Count(len(g.Queues), "queue")
		if len(g.Queues) == 1 {
			where = cmp.Or(english.LargestFirst(g.Queues)[0], "unknown queue")
		}
		about := fmt.Sprintf("group %s, %s, began %s%s, last %s", g.ID, where, o.ago(g.FirstAt), unlessZero(" in release ", g.FirstRelease), o.ago(g.LastAt))
		o.print("")
		o.print("%s", cut(printable(fmt.Sprintf("%9s  %s%s", english.Figure(g.Count), groupMarks(g), g.Title)), o.width()))
		for _, line := range []string{about, o.notes(g)} {
			if line != "" {
				o.print("%s", cut(printable(strings.Repeat(" ", 11)+line), o.width()))
			}
		}
	}
	if more := l.Total - len(l.Groups); more > 0 {
		o.print("… and %s: see --limit, or give a filter", english.Count(more, "smaller group"))
	}
}

func groupMarks(g failures.Group) (marks string) {
	names := []string{"NEW", "BACK", "GROWING", "MUTED"}
	for i, has := range []bool{g.New && !g.Back, g.Back, g.Growing, g.Muted} {
		if has {
			marks += names[i] + "  "
		}
	}
	return marks
}

func (o overview) notes(g failures.Group) string {
	var all []string
	if g.ResolvedBy != "" {
		all = append(all, "resolved by "+g.ResolvedBy+" "+o.ago(g.ResolvedAt))
	}
	if g.Owner != "" {
		all = append(all, "owner "+g.Owner)
	}
	return strings.Join(slices.DeleteFunc(append(all, g.Link, g.Note), func(s string) bool { return s == "" }), ", ")
}

// queues is left out under a filter, because its numbers would not be those of the groups.
func (o overview) queues() {
	if o.filter != "" {
		return
	}
	all := o.status.Backlogs
	several := slices.ContainsFunc(all, func(b failures.Backlog) bool { return b.Broker != all[0].Broker })
	t := table{heads: []string{"QUEUE", "WAITING", "OLDEST", "TAKEN FROM"}}
	for _, b := range all[:min(len(all), few)] {
		if several {
			b.Place += " on " + b.Broker
		}
		t.add(cmp.Or(b.Queue, "(unknown)"), fmt.Sprintf("%7s", english.Figure(b.Waiting)), age(b.Oldest, o.status.At), b.Place)
	}
	o.print("")
	o.rows(t, "QUEUE")
	if more := len(all) - len(t.rows); more > 0 {
		o.print("… and %s: %s", english.Count(more, "more queue"), o.command("store status", ""))
	}
}

func (o overview) advise(g failures.Group) {
	f := o.filter
	if !f.Has("group") { // a second one would widen the filter
		f = f.And("group", g.ID)
	}
	o.suggest("its messages", o.command("messages", f))
	if g.States[failures.Waiting] > 0 {
		o.suggestReplay("replay them", f.Pinned(o.status.At, o.status.Books.Arrived-o.status.Books.Unread), g.Reasons[string(broker.ReasonMalformed)] == g.Count)
	}
}

// suggestReplay takes only waiting messages. Those without news may have been processed.
func (d *desk) suggestReplay(purpose string, f failures.Filter, malformed bool) {
	var flags []string
	if malformed {
		flags = []string{"--malformed"}
	}
	if f.Has("state") {
		purpose, f = "those waiting", f.Without("state")
	}
	d.suggest(purpose, d.planCommand(f, flags...))
}

func newGroupShow(r *root, db *deskFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "show GROUP",
		Short: "Show everything about one group; four characters of its id are enough",
		Args:  operands(1),
		RunE: db.run(r, func(ctx context.Context, d *desk, args []string) error {
			g, err := d.Groups.Get(ctx, args[0])
			if err != nil {
				return err
			}
			history, err := d.Audit(ctx, failures.AuditFilter{Group: g.ID}, failures.Paging{Size: few})
			if err != nil {
				return err
			}
			o := overview{desk: d}
			if d.object(storedGroupLine{tagged{"group"}, g}); !d.json() {
				o.details(g)
			}
			d.history(history.Items)
			if history.Next != 0 {
				d.suggest("all actions", d.command("audit --group "+g.ID, ""))
			}
			o.advise(g)
			return nil
		}),
	}
}

func (o overview) details(g failures.Group) {
	o.title(groupMarks(g) + g.Title)
	v := view{w: o.Stdout}
	v.field("group", g.ID)
	v.field("joined", strings.Join(g.Joined, ", "))
	v.field("messages", cmp.Or(strings.Join(stateCounts(g.States), ", "), "none"))
	v.field("queues", breakdown(g.Queues))
	v.field("reasons", breakdown(g.Reasons))
	v.field("first", fmt.Sprintf("%s (%s)%s", stamp(g.FirstAt), o.ago(g.FirstAt), withRelease(g.FirstRelease)))
	v.field("last", fmt.Sprintf("%s (%s)%s", stamp(g.LastAt), o.ago(g.LastAt), withRelease(g.LastRelease)))
	v.field("24 hours", hourBars(g.Hours[:]))
	for i, b := range g.Blanks {
		values := breakdown(b.Values)
		if b.Many {
			values = "many different values, probably ids"
		}
		v.field(fmt.Sprintf("# number %d", i+1), values)
	}
	v.lines("notes", o.notes(g))
	if g.Muted {
		v.field("muted until", stamp(g.MutedUntil))
	}
}

func hourBars(hours []int64) string {
	bars, most := []rune("·▁▂▃▄▅▆▇█"), slices.Max(hours)
	if most <= 0 {
		return "no failure"
	}
	var chart []rune
	for _, n := range hours {
		chart = append(chart, bars[(max(n, 0)*int64(len(bars)-1)+most-1)/most])
	}
	return fmt.Sprintf("%s now; at most %s in an hour", string(chart), english.Figure(most))
}
