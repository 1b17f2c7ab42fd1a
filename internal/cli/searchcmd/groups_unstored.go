package searchcmd

import (
	"context"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/groupblock"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
	"github.com/holdfast-mq/holdfast/internal/operations/unstored"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// FailedGroups has the failed messages of a filter, whether they are in the store or held on their broker.
type FailedGroups struct {
	Stored   failures.GroupList
	Unstored unstored.Messages

	Groups []unstored.Group // the largest of both
	Total  int              // also those beyond the limit
	queues.FailedCount
}

// ListFailed returns at most limit groups.
func ListFailed(ctx context.Context, d *storesession.Session, f failures.Filter, limit int) (l FailedGroups, err error) {
	if l.Stored, err = d.Groups.List(ctx, f, limit); err != nil {
		return l, err
	}
	if l.Unstored, err = d.Groups.Unstored(ctx, f); err != nil {
		return l, err
	}
	stored := l.Stored
	if len(l.Unstored.Held) > 0 && len(stored.Groups) < stored.Total { // a large held group may have only a few stored samples
		if stored, err = d.Groups.List(ctx, f, csvlist.AllGroups); err != nil {
			return l, err
		}
	}
	l.Groups = l.Unstored.Merge(stored.Groups)
	l.Total = stored.Total + len(l.Groups) - len(stored.Groups)
	if limit > 0 {
		l.Groups = l.Groups[:min(len(l.Groups), limit)]
	}
	l.FailedCount = l.Unstored.Failed(l.Stored.Messages)
	return l, nil
}

// IsPartial reports whether messages that were not read may add to any group.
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

// PrintNotes says which failed messages are in no group.
func (l FailedGroups) PrintNotes(d *storesession.Session) {
	notes := l.Unstored.Notes
	for _, note := range notes[:min(len(notes), render.ShortList)] {
		d.Notef("%s", render.Printable(note))
	}
	if len(notes) > render.ShortList {
		d.Notef("… and more: holdfast queue has the number for each queue")
	}
}

// heldGroupLine has a type of its own, because programs expect the store to have the messages of each "group".
type heldGroupLine struct {
	storesession.LineType
	unstored.HeldGroup
}
