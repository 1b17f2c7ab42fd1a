package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cause"
	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/triage"
)

// mostNames is how many names a summary line lists.
const mostNames = 3

func (l *listing) print(looked []spot) error {
	groups := l.groups.Sorted()
	if l.json() {
		for _, g := range groups {
			if err := l.emit(causeLine{"group", g}); err != nil {
				return err
			}
		}
		return nil
	}
	defer l.tellLeftOut()
	if l.seen == 0 && len(l.closed) == 0 {
		return l.printNothing(looked)
	}
	heading := fmt.Sprintf("%s, %s, %s", english.Count(l.seen, "message"), english.Count(len(groups), "cause"), english.Count(len(l.sources()), "queue"))
	switch {
	case l.seen == 0:
		heading = "none of these messages was looked at"
	case len(l.closed) > 0:
		heading += "; others were not looked at"
	}
	fmt.Fprintln(l.Stdout, l.heading(heading))
	fmt.Fprintln(l.Stdout)
	if err := l.printShares(); err != nil {
		return err
	}
	l.printGroups(groups)
	if l.seen > 0 && (l.each || l.seen <= few) {
		fmt.Fprintln(l.Stdout)
		if err := l.messages.write(l.root, len(l.sources()) > 1); err != nil {
			return err
		}
	}
	if v := l.place.drained; slices.ContainsFunc(l.shares, func(s *share) bool { return v.places[s.at.Queue] != nil }) {
		l.say("")
		v.desk.suggest("the store", v.desk.command("groups", ""))
	} else if len(groups) > 0 {
		l.advise(groups[0])
	}
	return nil
}

func (l *listing) printNothing(looked []spot) error {
	if app.VHostOf(l.urlFrom(l.url, brokerVariables)) == "" { // only on RabbitMQ do all namespaces park in the same queue
		l.notes = append(l.notes, "this covers only the namespace "+l.namespace+": if the service uses another, give --namespace")
	}
	_, err := fmt.Fprintln(l.Stdout, l.nothing(looked))
	return err
}

func (l *listing) tellLeftOut() {
	if l.unfit > 0 {
		l.notes = append(l.notes, fmt.Sprintf("%d more do not match the filter", l.unfit))
	}
	if l.unseen > 0 {
		l.notes = append(l.notes, fmt.Sprintf("%d more were not looked at (--limit 0 looks at all)", l.unseen))
	}
	places := map[string][]string{}
	for _, c := range l.closed {
		places[c.why] = append(places[c.why], fmt.Sprintf("%s (%s)", c.Queue, english.Count(c.messages, "message")))
	}
	for _, why := range slices.Sorted(maps.Keys(places)) {
		l.notes = append(l.notes, fmt.Sprintf("not looked at: %s: %s", strings.Join(places[why], ", "), why))
	}
	for _, note := range l.notes {
		l.say("%s", note)
	}
}

func (l *listing) nothing(looked []spot) string {
	what := "waits"
	if !l.selection.Empty() {
		what = "that fits waits"
	}
	if len(l.place.drained.noted) > 0 {
		what += " in the failure store or"
	}
	if len(looked) > mostNames {
		return fmt.Sprintf("nothing %s in %d queues", what, len(looked))
	}
	var names []string
	for _, s := range looked {
		names = append(names, printable(s.Queue))
	}
	if len(names) == 0 {
		return "nothing waits: no queue here takes parked, held or dead-lettered messages"
	}
	return fmt.Sprintf("nothing %s in %s", what, strings.Join(names, ", "))
}

func (l *listing) sources() map[string]bool {
	all := map[string]bool{}
	for _, s := range l.shares {
		all[s.Source] = true
	}
	return all
}

// kinds is what a place is, where its name does not say it.
var kinds = map[doctor.Role]string{
	doctor.RoleHold: " (held: they come back by themselves)", doctor.RoleDead: " (dead letters)", doctor.RoleStrays: " (their queue is gone)",
}

func (l *listing) printShares() error {
	t := table{heads: []string{"QUEUE", "MESSAGES", "OLDEST", "LAST 10 MIN", "WHERE"}, elastic: []int{0}}
	slices.SortStableFunc(l.shares, func(a, b *share) int { return b.Count - a.Count })
	for _, s := range l.shares {
		t.add(printable(cmp.Or(s.Source, "(unknown)")), fmt.Sprintf("%8d", s.Count), age(s.Oldest, l.Now()), fmt.Sprintf("%+11d", s.Growth),
			printable(s.at.Queue)+kinds[s.at.found.Role])
	}
	for _, c := range l.closed {
		t.add("(not looked at)", fmt.Sprintf("%8d", c.messages), "-", fmt.Sprintf("%11s", "-"), printable(c.Queue)+kinds[c.found.Role])
	}
	return t.write(l.Stdout, l.width(), l.heading)
}

// printGroups gives each cause two lines: there is no room for an error beside its figures.
func (l *listing) printGroups(groups []*triage.Group) {
	const indent = "          "
	for i, g := range groups {
		if i == mostGroups {
			fmt.Fprintf(l.Stdout, "\n… and %s (--output json lists all)\n", english.Count(len(groups)-i, "more cause"))
			return
		}
		about := []string{"group " + g.ID, names(g.Queues), names(l.reasons[g.ID])}
		if when := l.when(g); when != "" {
			about = append(about, when)
		}
		fmt.Fprintf(l.Stdout, "\n%8d  %s\n", g.Count, cut(printable(g.Title), max(l.width()-len(indent), 0)))
		fmt.Fprintln(l.Stdout, cut(indent+strings.Join(about, ", "), l.width()))
	}
}

func (l *listing) when(g *triage.Group) string {
	first, last := age(g.First, l.Now()), age(g.Last, l.Now())
	switch {
	case g.Last.IsZero():
		return ""
	case first == last:
		return last + " ago"
	default:
		return first + " to " + last + " ago"
	}
}

// names lists the names with the most messages.
func names(counts map[string]int) string {
	all := slices.Sorted(maps.Keys(counts))
	slices.SortStableFunc(all, func(a, b string) int { return counts[b] - counts[a] })
	for i, name := range all {
		all[i] = printable(cmp.Or(name, "(unknown)"))
	}
	if len(all) > mostNames {
		all = append(all[:mostNames-1], fmt.Sprintf("%d more", len(all)-mostNames+1))
	}
	return strings.Join(all, " + ")
}

// messageTable lists single messages.
type messageTable struct {
	rows     [][]string
	replayed bool
	keyed    bool // a key says more than the queue's name
}

func (t *messageTable) add(r *root, source string, e triage.Entry) {
	t.replayed, t.keyed = t.replayed || e.Replays > 0, t.keyed || e.Key != source
	t.rows = append(t.rows, []string{
		r.shortID(e), printable(cmp.Or(source, "(unknown)")), printable(why(e)), number(e.Attempt), age(e.FailedAt, r.Now()),
		strconv.FormatInt(e.Replays, 10), printable(e.Key), printable(orDash(cause.Line(e.Error))),
	})
}

// write leaves out the columns that say nothing.
func (t *messageTable) write(r *root, severalQueues bool) error {
	out := table{heads: []string{"ID", "QUEUE", "REASON", "ATTEMPT", "AGE", "REPLAYS", "KEY", "ERROR"}, rows: t.rows}
	if !t.replayed {
		out.drop("REPLAYS")
	}
	if !severalQueues {
		out.drop("QUEUE")
	}
	if !t.keyed {
		out.drop("KEY")
	}
	for i, head := range out.heads {
		if head == "QUEUE" || head == "KEY" {
			out.elastic = append(out.elastic, i)
		}
	}
	return out.write(r.Stdout, r.width(), r.heading)
}

// shortID is short on a terminal: the first characters do as an id everywhere. A message
// without an id is known by its place.
func (r *root) shortID(e triage.Entry) string {
	const short = 12
	switch {
	case e.ID == "" && e.MessageID == "":
		return fmt.Sprintf("#%d", e.Position)
	case e.ID == "":
		return printable(e.MessageID)
	case r.StdoutTerminal && len(e.ID) > short && e.Library == "":
		return printable(e.ID[:short])
	default:
		return printable(e.ID)
	}
}

// why is a message's reason in a word, also for those that Holdfast did not
// park.
func why(e triage.Entry) string {
	switch {
	case e.Reason != "":
		return string(e.Reason)
	case e.CaptureError != "":
		return "(bad capture)"
	case e.DeadLettered != "":
		return "(dead: " + e.DeadLettered + ")"
	case e.Library != "":
		return "(" + e.Library + ")"
	case e.Lap > 0:
		return "(held)"
	case e.ID != "":
		return "(failed)" // and somebody has put it here, as an import does
	default:
		return "(foreign)"
	}
}

func number(n int) string {
	if n == 0 {
		return "-"
	}
	return strconv.Itoa(n)
}
