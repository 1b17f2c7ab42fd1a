package browsecmd

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// maxNames is how many names a summary line lists.
const maxNames = 3

func (l *parkedListing) print(looked []queuesession.ListedQueue) error {
	groups := l.sortedGroups()
	if err := l.printSummaries(); err != nil {
		return err
	}
	if l.JSON() {
		if len(groups) == 0 {
			l.NoteEmbeddedFolder()
		}
		if err := errors.Join(l.emitRetries(), l.emitGaps()); err != nil {
			return err
		}
		for _, g := range groups {
			if err := l.EmitJSON(parkedGroupLine{"group", g, l.exampleError(g)}); err != nil {
				return err
			}
		}
		return nil
	}
	defer l.printLeftOut()
	if l.CSV() {
		return nil
	}
	if l.seen+len(l.skipped)+len(l.returning) == 0 {
		return l.printNothing(looked)
	}
	fmt.Fprintln(l.Stdout, l.Heading(l.heading(len(groups))))
	fmt.Fprintln(l.Stdout)
	if err := l.printQueueTable(); err != nil {
		return err
	}
	l.printGroups(groups)
	if l.seen > 0 && l.showsMessages() {
		fmt.Fprintln(l.Stdout)
		if err := l.messages.write(l.Runtime, len(l.sources()) > 1); err != nil {
			return err
		}
	}
	l.explainHeld(groups)
	if v := l.location.Broker; slices.ContainsFunc(l.summaries, func(s *sourceSummary) bool { return v.StoredQueues[s.queue.Queue] != nil }) {
		l.Notef("")
		v.Store.Suggest("the store", v.Store.Command("groups", ""))
	} else if len(groups) > 0 {
		l.advise(groups[0])
	}
	return nil
}

func (l *parkedListing) showsMessages() bool {
	return l.listMessages || l.seen <= render.ShortList && !l.groupsOnly
}

func (l *parkedListing) heading(groups int) string {
	var parts []string
	if l.seen > 0 {
		parts = append(parts, fmt.Sprintf("%s, %s, %s", textfmt.Count(l.seen, "message"), textfmt.Count(groups, "group"), textfmt.Count(len(l.sources()), "queue")))
	}
	retries := 0
	for _, q := range l.returning {
		retries += q.Messages
	}
	if retries > 0 {
		parts = append(parts, textfmt.Count(retries, "message")+" retrying")
	}
	switch {
	case len(parts) == 0:
		return "none of these messages was looked at"
	case len(l.skipped) > 0:
		parts = append(parts, "others were not looked at")
	}
	return strings.Join(parts, "; ")
}

// gapLine says in --output json what was not read.
type gapLine struct {
	Type string `json:"type"` // always "not_read"
	queues.Gap
}

func (l *parkedListing) allGaps() []queues.Gap {
	gaps := slices.Concat(l.location.Gaps, l.gaps)
	for _, s := range l.skipped {
		gaps = append(gaps, queues.Gap{Queue: s.Queue, Why: s.Why})
	}
	return gaps
}

func (l *parkedListing) emitGaps() (err error) {
	if !l.JSON() {
		return nil
	}
	for _, gap := range l.allGaps() {
		err = errors.Join(err, l.EmitJSON(gapLine{"not_read", gap}))
	}
	return err
}

func (l *parkedListing) emitRetries() (err error) {
	if l.groupsOnly {
		return nil
	}
	for _, q := range l.returning {
		err = errors.Join(err, l.EmitJSON(queueSummaryLine{Type: "summary", Queue: q.Name, Role: q.Role, Of: q.OnlySource(), Waiting: q.Messages, Sources: []*sourceSummary{}}))
	}
	return err
}

func (l *parkedListing) printNothing(looked []queuesession.ListedQueue) error {
	if vhost := app.VHostOf(l.FlagOrEnv(l.BrokerURL, cmdutil.BrokerVariables)); vhost != "" {
		l.notes = append(l.notes, fmt.Sprintf("this covers only the virtual host %q: holdfast doctor --all-vhosts looks at all", vhost))
	} else { // only on RabbitMQ do all namespaces park in the same queue
		l.notes = append(l.notes, "this covers only the namespace "+l.Namespace+": if the service uses another, give --namespace")
	}
	if queuesession.OnKafka(l.Runtime) && len(l.queues) == 0 && l.location.From == "" {
		l.notes = append(l.notes, "Kafka hides the topics for which your user has no permission: holdfast provision prints the ACLs")
	}
	question := coverage.Messages(!l.selection.Empty())
	if question == coverage.Failures && (len(looked) == 0 || l.suspected) {
		question = coverage.Parked
	}
	if len(l.queues) == 0 && l.location.From == "" {
		l.notes = append(l.notes, "a message on which a consumer fails again and again is in no such queue: holdfast doctor looks for that, and so does holdfast parked QUEUE")
	} else if len(looked) == 0 && !l.suspected {
		l.notes = append(l.notes, "holdfast doctor checks what becomes of a message that fails there")
	}
	_, err := fmt.Fprintln(l.Stdout, l.scope(looked).Empty(question))
	l.NoteEmbeddedFolder()
	return err
}

func (l *parkedListing) printLeftOut() {
	if l.unmatched > 0 {
		l.notes = append(l.notes, fmt.Sprintf("%d more do not match the filter", l.unmatched))
	}
	if l.beyondLimit > 0 {
		l.notes = append(l.notes, fmt.Sprintf("%d more were not looked at (--limit 0 looks at all)", l.beyondLimit))
	}
	places := map[string][]string{}
	for _, c := range l.skipped {
		places[c.Why] = append(places[c.Why], fmt.Sprintf("%s (%s)", c.Queue, textfmt.Count(c.Messages, "message")))
	}
	for _, why := range slices.Sorted(maps.Keys(places)) {
		l.notes = append(l.notes, fmt.Sprintf("not looked at: %s: %s", strings.Join(places[why], ", "), why))
	}
	for _, gap := range l.gaps {
		l.notes = append(l.notes, "not read: "+gap.String())
	}
	for _, note := range l.notes {
		l.Notef("%s", note)
	}
}

func (l *parkedListing) scope(looked []queuesession.ListedQueue) coverage.Scope {
	var names []string
	for _, q := range looked {
		names = append(names, q.Queue)
	}
	if len(names) == 0 {
		names = l.queues
	}
	if len(names) == 0 {
		names = []string{"this broker (no parked, hold or dead-letter queue was found)"}
	}
	s := l.location.Scope(names...)
	for _, gap := range l.gaps {
		s.AddGap(gap.String())
	}
	s.AddGapIf(l.unchecked > 0, coverage.Unchecked)
	return s
}

func (l *parkedListing) sources() map[string]bool {
	all := map[string]bool{}
	for _, s := range l.summaries {
		all[s.Source] = true
	}
	return all
}

// roleLabels explain queues whose role is not clear from their name.
var roleLabels = map[queues.Role]string{
	queues.RoleHold: " (held: a Holdfast consumer returns them)", queues.RoleDead: " (dead letters)", queues.RoleStrays: " (their queue is gone)",
}

func (l *parkedListing) printQueueTable() error {
	t := render.Table{Headers: []string{"QUEUE", "MESSAGES", "OLDEST", "LAST 10 MIN", "WHERE"}, Shrinkable: []int{0}}
	slices.SortStableFunc(l.summaries, func(a, b *sourceSummary) int { return b.Count - a.Count })
	for _, s := range l.summaries {
		growth := fmt.Sprintf("%11s", s.growthText())
		t.AddRow(render.Printable(cmp.Or(s.Source, "(unknown)")), fmt.Sprintf("%8d", s.Count), render.Age(s.Oldest, l.Now()), growth,
			render.Printable(s.queue.Queue)+roleLabels[s.queue.Found.Role])
	}
	for _, q := range l.returning {
		t.AddRow(render.Printable(cmp.Or(q.OnlySource(), "(unknown)")), fmt.Sprintf("%8d", q.Messages), "-", fmt.Sprintf("%11s", "-"), render.Printable(q.Name)+" (retrying)")
	}
	for _, c := range l.skipped {
		t.AddRow("(not looked at)", fmt.Sprintf("%8d", c.Messages), "-", fmt.Sprintf("%11s", "-"), render.Printable(c.Queue)+roleLabels[c.Found.Role])
	}
	return t.Write(l.Stdout, l.TextWidth(), l.Heading)
}

// growthText is a range if some messages have no time, since each of them may be new.
func (s *sourceSummary) growthText() string {
	switch {
	case s.Oldest.IsZero():
		return "-"
	case s.undated > 0:
		return fmt.Sprintf("+%d to %d", s.Growth, s.Growth+s.undated)
	}
	return fmt.Sprintf("+%d", s.Growth)
}

// printGroups gives each group several lines: there is no room for an error beside its figures.
func (l *parkedListing) printGroups(groups []*triage.Group) {
	const indent = "          "
	for i, g := range groups {
		if i == render.MaxGroups {
			fmt.Fprintf(l.Stdout, "\n… and %s (--output json lists all)\n", textfmt.Count(len(groups)-i, "more group"))
			return
		}
		about := []string{"group " + g.ID, topNames(g.Queues), topNames(l.reasons[g.ID])}
		if when := l.ageRange(g); when != "" {
			about = append(about, when)
		}
		fmt.Fprintf(l.Stdout, "\n%8d  %s\n", g.Count, render.Truncate(render.Printable(fingerprint.ShortTitle(g.Headline)), max(l.TextWidth()-len(indent), 0)))
		if example := l.exampleError(g); example != "" {
			fmt.Fprintln(l.Stdout, render.Truncate(indent+"for example: "+render.Printable(example), l.TextWidth()))
		}
		if place := fingerprint.Place(g.Headline); place != "" {
			fmt.Fprintln(l.Stdout, l.Dim(render.Truncate(indent+render.Printable(place), l.TextWidth())))
		}
		fmt.Fprintln(l.Stdout, render.Truncate(indent+strings.Join(about, ", "), l.TextWidth()))
		if g.Hint != "" {
			fmt.Fprintln(l.Stdout, indent+strings.ReplaceAll(g.Hint, "\n", "\n"+indent))
		}
	}
}

func (l *parkedListing) ageRange(g *triage.Group) string {
	first, last := render.Age(g.First, l.Now()), render.Age(g.Last, l.Now())
	switch {
	case g.Last.IsZero():
		return ""
	case first == last:
		return last + " ago"
	default:
		return first + " to " + last + " ago"
	}
}

// topNames lists the names with the most messages.
func topNames(counts map[string]int) string {
	all := slices.Sorted(maps.Keys(counts))
	slices.SortStableFunc(all, func(a, b string) int { return counts[b] - counts[a] })
	for i, name := range all {
		all[i] = render.Printable(cmp.Or(name, "(unknown)"))
	}
	if len(all) > maxNames {
		all = append(all[:maxNames-1], fmt.Sprintf("%d more", len(all)-maxNames+1))
	}
	return strings.Join(all, " + ")
}

// messageTable lists single messages.
type messageTable struct {
	rows        [][]string
	showReplays bool
	showKey     bool // a key says more than the queue's name
}

func (t *messageTable) add(r *cmdutil.Runtime, source string, e triage.Entry) {
	t.showReplays = t.showReplays || e.Replays > 0
	t.showKey = t.showKey || e.Key != source
	t.rows = append(t.rows, []string{
		shortID(r, e), render.Printable(cmp.Or(source, "(unknown)")), render.Printable(queuesession.ReasonLabel(e)), numberOrDash(e.Attempt), render.Age(e.FailedAt, r.Now()),
		strconv.FormatInt(e.Replays, 10), render.Printable(e.Key), render.Printable(render.OrDash(fingerprint.Line(e.Error))),
	})
}

// write leaves out the columns that say nothing.
func (t *messageTable) write(r *cmdutil.Runtime, severalQueues bool) error {
	out := render.Table{Headers: []string{"ID", "QUEUE", "REASON", "ATTEMPT", "AGE", "REPLAYS", "KEY", "ERROR"}, Rows: t.rows}
	if !t.showReplays {
		out.DropColumn("REPLAYS")
	}
	if !severalQueues {
		out.DropColumn("QUEUE")
	}
	if !t.showKey {
		out.DropColumn("KEY")
	}
	for i, head := range out.Headers {
		if head == "QUEUE" || head == "KEY" {
			out.Shrinkable = append(out.Shrinkable, i)
		}
	}
	return out.Write(r.Stdout, r.TextWidth(), r.Heading)
}

// shortID shortens an id on a terminal, to the prefix that every command and a store's filter accept. A message without an id is
// named by its position.
func shortID(r *cmdutil.Runtime, e triage.Entry) string {
	const short = 8
	switch {
	case e.LibraryID != "":
		return render.Printable(e.LibraryID)
	case e.ID == "" && e.MessageID == "":
		return fmt.Sprintf("#%d", e.Position)
	case e.ID == "":
		return render.Printable(e.MessageID)
	case r.StdoutTerminal && len(e.ID) >= 2*short && e.Library == "":
		return render.Printable(e.ID[:short])
	default:
		return render.Printable(e.ID)
	}
}

func numberOrDash(n int) string {
	if n == 0 {
		return "-"
	}
	return strconv.Itoa(n)
}
