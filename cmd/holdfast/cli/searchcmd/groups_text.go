package searchcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/groupblock"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
)

// This file words the text output of holdfast groups: a headline, a few lines for each group of messages that failed
// for the same reason, and a table of the queues.

func (o overview) totalText(list failed.GroupList) string {
	head := "Failed"
	if o.filter != "" {
		head = "Matching"
	}
	return head + ": " + list.Text()
}

// headline sums up a list that has at least one group.
func (o overview) headline(list failed.GroupList) string {
	text := o.totalText(list)
	if list.Ungrouped.Failed > 0 { // such as dead letters that were counted but not read
		text += ", " + textfmt.Number(list.Read().N) + " of them"
	}
	text += " in " + textfmt.Count(list.Total, "group") + ". "
	g := list.Groups[0]
	began := o.failedAgo(g.Group, g.FirstAt) + releaseSuffix(g.FirstRelease)
	if list.Total == 1 {
		return text + "It began " + began + "."
	}
	return text + fmt.Sprintf("The first has %s and began %s.", groupblock.CountText(g.Count, list.IsPartial()), began)
}

// failedAgo says how long ago the first or last failure of g was. If some of its messages do not say when they failed,
// the store has only the time of their arrival, so this calls the time unknown.
func (o overview) failedAgo(g failures.Group, at time.Time) string {
	if g.Undated {
		return "at an unknown time"
	}
	return o.Ago(at)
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
func (o overview) printGroups(ctx context.Context, list failed.GroupList) {
	indent := strings.Repeat(" ", 11) // up to the title, past the count
	for i, listed := range list.Groups {
		g := listed.Group
		where := textfmt.Count(len(g.Queues), "queue")
		if len(g.Queues) == 1 {
			where = cmp.Or(textfmt.LargestFirst(g.Queues)[0], "unknown queue")
		}
		began := o.failedAgo(g, g.FirstAt) + render.UnlessZero(" in release ", advice.KnownRelease(g.FirstRelease))
		about := fmt.Sprintf("group %s, %s, began %s, last %s", g.ID, where, began, o.failedAgo(g, g.LastAt))
		if listed.Held > 0 {
			about += "; " + groupblock.CountText(listed.Held, list.IsPartial()) + " held"
		}
		// A lead is a clue to a group without an error: a value that most of its messages share.
		var lead *columns.Lead
		if i < render.MaxGroups { // finding a lead reads messages, and --limit may ask for hundreds of groups
			lead = FindLead(ctx, o.Session, o.filter, &g)
		}
		headline := groupblock.WithQueues(g.Headline, g.Queues) // fills in the # of "rejected, from #"
		title := fingerprint.ShortTitle(headline)
		o.Printf("")
		firstLine := fmt.Sprintf("%9s  %s%s", groupblock.CountText(g.Count, list.IsPartial()), groupBadges(g), title)
		o.Printf("%s", render.Truncate(render.Printable(firstLine), o.TextWidth()))
		if codeLocation := fingerprint.Place(g.Headline); codeLocation != "" {
			fmt.Fprintln(o.Stdout, o.Dim(render.Truncate(indent+render.Printable(codeLocation), o.TextWidth())))
		}
		for _, line := range []string{render.UnlessZero("for example: ", g.Example), about, lead.Text(), o.notesText(g.Notes)} {
			if line != "" {
				o.Printf("%s", render.Truncate(render.Printable(indent+line), o.TextWidth()))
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
	if g.Back {
		badges += "BACK  "
	} else if g.New {
		badges += "NEW  "
	}
	if g.Growing {
		badges += "GROWING  "
	}
	if g.Muted {
		badges += "MUTED  "
	}
	return badges
}

// notesText joins what people have recorded about a group into one line.
func (o overview) notesText(notes failures.Notes) string {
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
func (o overview) printQueues(list failed.GroupList) {
	if o.filter != "" {
		return
	}
	// A backlog is the stored messages that failed in one work queue, and came through one failure queue (Place).
	backlogs := o.Snapshot.Backlogs
	severalBrokers := o.HasSeveralBrokers(list.Unstored)
	t := render.Table{Headers: []string{"QUEUE", " FAILED", "OLDEST", "TAKEN FROM"}}
	for _, b := range backlogs[:min(len(backlogs), render.ShortList)] {
		if severalBrokers {
			b.Place += " on " + b.Broker
		}
		t.AddRow(cmp.Or(b.Queue, "(unknown)"), fmt.Sprintf("%7s", textfmt.Number(b.Waiting)), ageOrDash(o.Session, b.Undated, b.Oldest), b.Place)
	}
	more := len(backlogs) - len(t.Rows)
	for _, q := range list.HeldQueues[:min(len(list.HeldQueues), render.ShortList)] {
		where := "the broker"
		if severalBrokers {
			where = q.Broker
		}
		t.AddRow(q.Queue, fmt.Sprintf("%7s", textfmt.Number(q.Count)), "-", "(held on "+where+")")
	}
	more += max(len(list.HeldQueues)-render.ShortList, 0)
	o.Printf("")
	o.PrintRows(t, "QUEUE")
	if more > 0 {
		o.Printf("… and %s: %s", textfmt.Count(more, "more queue"), o.Command("store status", ""))
	}
}
