package cli

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cause"
	"github.com/holdfast-mq/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	// few is how many messages are listed without being asked for.
	few = 10

	// mostGroups and mostNames are how much of a long list people get.
	mostGroups = 20
	mostNames  = 3
)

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
	heading := fmt.Sprintf("%s, %s, %s", count(l.seen, "message"), count(len(groups), "cause"), count(len(l.sources()), "queue"))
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
		places[c.why] = append(places[c.why], fmt.Sprintf("%s (%s)", c.Queue, count(c.messages, "message")))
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
		t.add(printable(orText(s.Source, "(unknown)")), fmt.Sprintf("%8d", s.Count), age(s.Oldest, l.Now()), fmt.Sprintf("%+11d", s.Growth),
			printable(s.at.Queue)+kinds[s.at.found.Role])
	}
	for _, c := range l.closed {
		t.add("(not looked at)", fmt.Sprintf("%8d", c.messages), "-", fmt.Sprintf("%11s", "-"), printable(c.Queue)+kinds[c.found.Role])
	}
	return t.write(l.Stdout, l.width(), l.heading)
}

// width is how wide text may be; 0 is no limit.
func (s *screen) width() int {
	if s.StdoutTerminal {
		return s.Width
	}
	return 0
}

// printGroups gives each cause two lines: there is no room for an error beside its figures.
func (l *listing) printGroups(groups []*triage.Group) {
	const indent = "          "
	for i, g := range groups {
		if i == mostGroups {
			fmt.Fprintf(l.Stdout, "\n… and %s (--output json lists all)\n", count(len(groups)-i, "more cause"))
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
		all[i] = printable(orText(name, "(unknown)"))
	}
	if len(all) > mostNames {
		all = append(all[:mostNames-1], fmt.Sprintf("%d more", len(all)-mostNames+1))
	}
	return strings.Join(all, " + ")
}

// advise says what to type next about a cause. It says nothing where other filters are in
// force, which would be lost, or where the broker was named by a flag, which may have a
// password.
func (l *listing) advise(g *triage.Group) {
	others := l.selection
	others.Groups = nil
	if l.url != "" || l.place.management.url != "" || !others.Empty() {
		return
	}
	var queues []string
	if len(l.queues) > 0 {
		queues = slices.Sorted(maps.Keys(g.Queues))
		if len(queues) > 0 && queues[0] == "" { // nothing says whose some are: whoever typed it knows
			queues = l.queues
		}
	}
	where := l.whereFlags(g, queues)
	l.say("")
	if show := l.examples[g.ID]; show != "" {
		l.say("one of them:   %s", show)
	}
	if !l.each && l.seen > few {
		l.say("all of them:   %s", l.command("parked --group "+g.ID+where+" --messages", queues))
	}
	if l.reasons[g.ID][string(broker.ReasonMalformed)] == g.Count {
		where += " --malformed"
	}
	l.adviseReplay(g, where, queues)
}

// whereFlags are the flags with which the next command finds the messages of g.
func (l *listing) whereFlags(g *triage.Group, queues []string) string {
	switch {
	case l.place.from != "":
		return " --from " + shell.Word(l.place.from)
	case l.place.shared, slices.Contains(l.queues, l.namespace): // its parked queue is the one that all share
		return " --shared"
	case len(l.queues) == 1 && !slices.Contains(queues, l.queues[0]): // as in the shared queue of another namespace
		parked, _ := l.places.ParkedPlace(l.queues[0])
		return " --from " + shell.Word(parked)
	case l.place.charge && len(l.queues) == 0:
		return l.spare(g)
	}
	return ""
}

// spare keeps what is typed next from looks that have a price, at queues where g is not: each brings
// their messages closer to their end.
func (l *listing) spare(g *triage.Group) (where string) {
	l.place.charge = false
	for queue := range l.whereabouts[g.ID] {
		l.place.charge = l.place.charge || l.place.priced[queue]
		where = " --from " + shell.Word(queue)
	}
	if !l.place.charge || len(l.whereabouts[g.ID]) > 1 {
		return ""
	}
	return where
}

func (l *listing) adviseReplay(g *triage.Group, where string, queues []string) {
	_, unknown := g.Queues[""]
	switch {
	case l.reasons[g.ID]["(held)"] == g.Count: // they come back by themselves
	case l.adviseUnrecorded(g), l.adviseUnclear(g):
	case !unknown && len(queues) == 0 && l.claimed[g.ID] && len(l.whereabouts[g.ID]) == 1: // replay refuses them unless their queue is named
		if where == "" {
			where = " --from " + shell.Word(slices.Collect(maps.Keys(l.whereabouts[g.ID]))[0])
		}
		l.say("replay them:   %s", l.command("replay --group "+g.ID+where+" --dry-run", slices.Sorted(maps.Keys(g.Queues))))
		l.say("               check the queue first: only the messages name it, and their producer could have chosen it")
	case !unknown || len(g.Queues) > 1:
		l.say("replay them:   %s", l.command("replay --group "+g.ID+where+" --dry-run", queues))
	case len(l.queues) == 1:
		l.say("replay them:   %s", l.command("replay --group "+g.ID+where+" --to-queue "+shell.Word(l.queues[0])+" --dry-run", nil))
	default:
		l.say("nothing says where they came from: replay sends them to the queue that you give with --to-queue")
	}
}

// show is the command that shows e. Where nothing says whose it is, any name does.
func (l *listing) show(e triage.Entry) string {
	words := "show"
	if e.OriginQueue == "" {
		e.OriginQueue = e.Queue
	}
	if own, _ := l.places.ParkedPlace(e.OriginQueue); own != e.Queue {
		words += " --from " + shell.Word(e.Queue)
	} else if l.place.shared { // only that flag made it the queue's own place
		words += " --shared"
	}
	id := orText(e.ID, orText(e.MessageID, fmt.Sprintf("#%d", e.Position)))
	return l.command(words, []string{e.OriginQueue, id})
}

// command completes a command that somebody can copy, whatever the names of the queues are.
func (l *listing) command(words string, queues []string) string {
	words = "holdfast " + words
	if l.place.noStore {
		words += " --no-store"
	}
	if l.place.charge {
		words += " --accept-charge"
	}
	if l.namespace != app.DefaultNamespace {
		words += " --namespace " + shell.Word(l.namespace)
	}
	if len(queues) > 0 {
		words += " " + shell.Operands(queues...)
	}
	return words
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
		r.shortID(e), printable(orText(source, "(unknown)")), printable(why(e)), number(e.Attempt), age(e.FailedAt, r.Now()),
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

func orDash(s string) string { return orText(s, "-") }

func orText(s, otherwise string) string {
	if s == "" {
		return otherwise
	}
	return s
}
