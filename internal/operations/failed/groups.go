package failed

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// This file lists groups. It adds the held messages of each error to the stored ones.

// AllGroups is the limit with which a list has every group.
const AllGroups = math.MaxInt32

// maxLookups is how many groups are looked up one by one. For more, it is cheaper to list all.
const maxLookups = 30

// GroupQuery asks for the largest groups of the messages that match. Muted ones come last.
type GroupQuery struct {
	Filter failures.Filter
	Limit  int

	// NewFirst chooses the stored groups as [failures.Groups.NewFirst] does, and adds all groups with held messages,
	// beyond Limit. The caller sorts them. It needs [OfStore].
	NewFirst bool
}

// GroupList is the groups of the stored and the held messages.
type GroupList struct {
	Answer
	Groups []Group
	Total  int // the number of groups, including those beyond the limit

	// InStore counts only stored messages. The JSON fields that programs rely on come from here.
	InStore failures.GroupList
}

// Group is the messages that failed for the same reason. Its counts and times include the held ones, as
// [failures.Waiting].
type Group struct {
	failures.Group
	Held     int64                  // the part of Count that is held
	Examples []failures.HeldExample // of those, one for each queue; nil through a console
}

// IsOnlyHeld is true if the store has none of the group's messages, and so may not know its id.
func (g Group) IsOnlyHeld() bool { return g.Held > 0 && g.Held == g.Count }

// Groups lists the groups of the messages that match.
func (l Lister) Groups(ctx context.Context, q GroupQuery) (list GroupList, err error) {
	listStored := l.groups.List
	if q.NewFirst {
		listStored = l.store.Groups.NewFirst
	}
	list.Unstored, err = l.answer(ctx, q.Filter, func() (err error) {
		list.InStore, err = listStored(ctx, q.Filter, q.Limit)
		return err
	})
	if err != nil {
		return list, err
	}
	list.Stored = list.InStore.Messages
	list.Total = list.InStore.Total
	samples, err := l.groupsBeyondLimit(ctx, q.Filter, &list)
	for _, g := range slices.Concat(list.InStore.Groups, samples) {
		list.Groups = append(list.Groups, Group{Group: g})
	}
	if len(list.Held) > 0 {
		list.addHeld()
	}
	if !q.NewFirst && q.Limit > 0 {
		list.Groups = list.Groups[:min(len(list.Groups), q.Limit)]
	}
	return list, err
}

// groupsBeyondLimit returns the stored groups that have held messages, and that list.InStore lacks. A consumer parks
// only a few samples of an error, so the stored part of the largest group may be too small for a limited list.
func (l Lister) groupsBeyondLimit(ctx context.Context, f failures.Filter, list *GroupList) (found []failures.Group, err error) {
	if len(list.InStore.Groups) >= list.InStore.Total {
		return nil, nil
	}
	missing := map[string]bool{}
	for _, held := range list.Held {
		missing[held.ID] = true
	}
	for _, g := range list.InStore.Groups {
		delete(missing, g.ID)
	}
	if len(missing) > maxLookups {
		all, err := l.groups.List(ctx, f, AllGroups)
		return slices.DeleteFunc(all.Groups, func(g failures.Group) bool { return !missing[g.ID] }), err
	}
	for _, id := range slices.Sorted(maps.Keys(missing)) {
		one, err := l.groups.List(ctx, f.Without("group").And("group", id), 1)
		if err != nil && !errors.Is(err, failures.ErrNotFound) {
			return nil, err
		}
		found = append(found, one.Groups...)
	}
	return found, nil
}

// addHeld adds the held messages to their groups. An error that the store lacks becomes a group of its own.
func (list *GroupList) addHeld() {
	position := map[string]int{}
	for i, g := range list.Groups {
		position[g.ID] = i
	}
	for _, held := range list.Held {
		i, isStored := position[held.ID]
		if !isStored {
			i = len(list.Groups)
			list.Groups = append(list.Groups, Group{Group: failures.Group{ID: held.ID, Title: held.Title, Headline: held.Title}})
			list.Total++
		}
		list.Groups[i].add(held)
	}
	slices.SortStableFunc(list.Groups, largestFirstMutedLast)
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
	g.Examples = held.examples
	g.Count += held.Count
	// These get new maps, because InStore shares the old ones.
	g.Queues = cloneOrMake(g.Queues)
	g.States = cloneOrMake(g.States)
	g.Spans = cloneOrMake(g.Spans)
	g.States[failures.Waiting] += held.Count
	for queue, n := range held.Queues {
		g.Queues[queue] += n
	}
	all := failures.Span{FirstAt: g.FirstAt, LastAt: g.LastAt, FirstRelease: g.FirstRelease, LastRelease: g.LastRelease}
	for _, example := range held.examples {
		g.Spans[example.Source] = JoinSpans(g.Spans[example.Source], example.Span)
		all = JoinSpans(all, example.Span)
	}
	// Through a console there are no examples, and only these times.
	all = JoinSpans(all, failures.Span{FirstAt: held.FirstAt, LastAt: held.LastAt, FirstRelease: held.FirstRelease})
	g.FirstAt, g.FirstRelease = all.FirstAt, all.FirstRelease
	g.LastAt, g.LastRelease = all.LastAt, all.LastRelease
}

func cloneOrMake[K comparable, V any](m map[K]V) map[K]V {
	clone := map[K]V{}
	maps.Copy(clone, m)
	return clone
}

// JoinSpans returns the span from the earlier beginning to the later end. a may be zero.
func JoinSpans(a, b failures.Span) failures.Span {
	if a.FirstAt.IsZero() || b.FirstAt.Before(a.FirstAt) {
		a.FirstAt, a.FirstRelease = b.FirstAt, b.FirstRelease
	}
	if b.LastAt.After(a.LastAt) {
		a.LastAt, a.LastRelease = b.LastAt, b.LastRelease
	}
	return a
}

// heldGroups returns the groups of a read, the largest first.
func heldGroups(read *failures.HeldCount) (all []HeldGroup) {
	for _, id := range textfmt.LargestFirst(read.Groups) {
		g := HeldGroup{ID: id, Title: read.Titles[id], Count: read.Groups[id], Queues: map[string]int64{}, examples: read.Examples[id]}
		var span failures.Span
		for _, example := range g.examples {
			g.Queues[example.Source.Queue] += example.Count
			span = JoinSpans(span, example.Span)
		}
		g.FirstAt, g.LastAt, g.FirstRelease = span.FirstAt, span.LastAt, span.FirstRelease
		all = append(all, g)
	}
	return all
}
