package unstored

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
)

// Group is an error group of the failure store, whose counts and times include its held messages. Those wait on the
// broker until their consumer tries them again.
type Group struct {
	failures.Group
	Held int64 // the part of Count that is held
}

// Merge adds the held messages to the stored groups. A held group that is not among stored becomes a group of its own.
// The largest groups come first, and muted ones last.
func (m Messages) Merge(stored []failures.Group) (all []Group) {
	for _, g := range stored {
		all = append(all, Group{Group: g})
	}
	for _, held := range m.Held {
		i := slices.IndexFunc(all, func(g Group) bool { return g.ID == held.ID })
		if i < 0 {
			i = len(all)
			all = append(all, Group{Group: failures.Group{ID: held.ID, Title: held.Title, Headline: held.Title}})
		}
		all[i].add(held)
	}
	slices.SortStableFunc(all, largestFirstMutedLast)
	return all
}

func largestFirstMutedLast(a, b Group) int {
	switch {
	case a.Muted == b.Muted:
		return cmp.Compare(b.Count, a.Count)
	case a.Muted:
		return 1
	}
	return -1
}

func (g *Group) add(held HeldGroup) {
	g.Held = held.Count
	g.Count += held.Count
	counts := map[string]int64{} // a new map, because the caller's group shares g.Queues
	for _, part := range []map[string]int64{g.Queues, held.Queues} {
		for queue, n := range part {
			counts[queue] += n
		}
	}
	g.Queues = counts
	if g.FirstAt.IsZero() || held.FirstAt.Before(g.FirstAt) {
		g.FirstAt = held.FirstAt
		g.FirstRelease = held.FirstRelease
	}
	if held.LastAt.After(g.LastAt) {
		g.LastAt = held.LastAt
	}
}

// IsOnlyHeld is true if the store has none of the group's messages, and so may not know its id.
func (g Group) IsOnlyHeld() bool { return g.Held > 0 && g.Held == g.Count }
