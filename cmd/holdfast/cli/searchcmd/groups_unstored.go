package searchcmd

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/groupblock"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
	"github.com/holdfast-mq/holdfast/internal/operations/unstored"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// FailedGroups has the failed messages that match a filter, grouped by their error. It covers those in the failure
// store, and those that are held.
type FailedGroups struct {
	Stored   failures.GroupList
	Unstored unstored.Messages // still on a broker: held messages, and others that were only counted

	Groups             []unstored.Group // Stored and Unstored merged, the largest first, up to the limit
	Total              int              // the number of groups, including those beyond the limit
	queues.FailedCount                  // the number of messages
}

// ListFailed returns the largest groups of the failed messages that match f, at most limit of them.
func ListFailed(ctx context.Context, session *storesession.Session, f failures.Filter, limit int) (list FailedGroups, err error) {
	if list.Stored, err = session.Groups.List(ctx, f, limit); err != nil {
		return list, err
	}
	if list.Unstored, err = session.Groups.Unstored(ctx, f); err != nil {
		return list, err
	}
	toMerge := list.Stored
	// A consumer parks a few samples of an error and holds the rest. So a large held group may have a stored part that
	// is too small for the limited list, and the merge needs all stored groups.
	if len(list.Unstored.Held) > 0 && len(toMerge.Groups) < toMerge.Total {
		if toMerge, err = session.Groups.List(ctx, f, csvlist.AllGroups); err != nil {
			return list, err
		}
	}
	list.Groups = list.Unstored.Merge(toMerge.Groups)
	onlyHeld := len(list.Groups) - len(toMerge.Groups)
	list.Total = toMerge.Total + onlyHeld
	if limit > 0 {
		list.Groups = list.Groups[:min(len(list.Groups), limit)]
	}
	list.FailedCount = list.Unstored.Failed(list.Stored.Messages) // the sum of unstored and stored messages
	return list, nil
}

// IsPartial reports whether the groups' counts are lower bounds, because some failed messages were not read.
func (l FailedGroups) IsPartial() bool {
	return l.Unstored.Ungrouped.Failed != 0 || l.Stored.Messages.More
}

// CountText is the number of a group's messages.
func (l FailedGroups) CountText(g unstored.Group) string {
	return groupblock.CountText(g.Count, l.IsPartial())
}

func (l FailedGroups) heldByQueue() map[string]int64 {
	counts := map[string]int64{}
	for _, g := range l.Unstored.Held {
		for queue, n := range g.Queues {
			counts[queue] += n
		}
	}
	return counts
}

// PrintNotes says which failed messages are in no group, such as dead letters that were counted on the broker but not
// read.
func (l FailedGroups) PrintNotes(session *storesession.Session) {
	notes := l.Unstored.Notes
	for _, note := range notes[:min(len(notes), render.ShortList)] {
		session.Notef("%s", render.Printable(note))
	}
	if len(notes) > render.ShortList {
		session.Notef("… and more: holdfast queue has the number for each queue")
	}
}

// heldGroupLine is a group of held messages in --output json. Its type is not "group", because programs expect the
// store to have the messages of such a line.
type heldGroupLine struct {
	storesession.LineType
	unstored.HeldGroup
}
