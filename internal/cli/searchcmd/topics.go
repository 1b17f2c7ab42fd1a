package searchcmd

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// listDoubts names each of Kafka's queues */GROUP with stored messages that f leaves out, although they may be of its topic.
func listDoubts(d *storesession.Session, f failures.Filter) (doubts []string) {
	root, err := filter.Parse(string(f), time.Now())
	if err != nil { // the search reports it
		return nil
	}
	for _, b := range d.Snapshot.Backlogs {
		if doubt := root.ListDoubt(b.Queue); doubt != "" && !slices.Contains(doubts, doubt) {
			doubts = append(doubts, doubt)
		}
	}
	return doubts
}

func noteAll(d *storesession.Session, notes []string) {
	for _, note := range notes {
		d.Notef("%s", render.Printable(note))
	}
}

// withGroupsOf replaces each topic in f by the queues of g, because a replay takes only the groups that it names.
func withGroupsOf(f failures.Filter, g failures.Group) failures.Filter {
	return failures.Filter(filter.NameGroups(string(f), slices.Collect(maps.Keys(g.Queues))))
}

// withShownGroups is [withGroupsOf] for one page of messages. Later pages may have further groups of the topic.
func withShownGroups(d *storesession.Session, f failures.Filter, shown []failures.Summary) failures.Filter {
	var queues []string
	for _, m := range shown {
		queues = append(queues, m.Queue)
	}
	if filter.NameGroups(string(f), queues) == string(f) { // on another broker, a slash is just a part of a name
		return f
	}
	for _, b := range d.Snapshot.Backlogs {
		if slices.ContainsFunc(shown, func(m failures.Summary) bool { return m.Broker == b.Broker }) {
			queues = append(queues, b.Queue)
		}
	}
	return failures.Filter(filter.NameGroups(string(f), queues))
}
