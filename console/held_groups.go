package console

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// The store does not have held messages, but people count them as failed. So pages add them to the store's groups.

const (
	// maxHeldForLists is the most held messages that are read for a page about many queues.
	maxHeldForLists = 10_000

	// maxHeldOnlyGroups bounds the groups that held messages add to a list. Only the largest can be added.
	maxHeldOnlyGroups = 30
)

// addHeldIfCheap adds the held messages to a list about many queues. It reads nothing, and sets LacksHeld, if a broker
// would bill the read or the holds are too large.
func (rc *requestContext) addHeldIfCheap(list *groupList, s *snapshot) error {
	var failedInHolds int64
	for _, q := range s.queues {
		failedInHolds += q.failedInHold()
		isBilled := q.failedInHold() > 0 && !rc.poller.readsForFree(q)
		if isBilled || failedInHolds > maxHeldForLists {
			list.LacksHeld = true
		}
	}
	if list.LacksHeld {
		return nil
	}
	held := rc.readHeld(list.Filter, failedInHolds, &s.policy)
	list.LacksHeld = !held.complete || len(held.failedLeftOut()) > 0
	return rc.addHeld(list, s.advisor.WithFilter(list.Filter), held.HeldCount)
}

// addHeld adds held messages to the groups of a list, and appends the groups that it lacks. It then sorts the list, the
// largest group first.
func (rc *requestContext) addHeld(list *groupList, advisor *advice.Advisor, held failures.HeldCount) error {
	if held.Total == 0 {
		return nil
	}
	storeHasMoreGroups := list.Total > len(list.Failures)
	list.Messages.N += held.Total
	for rank, id := range textfmt.LargestFirst(held.Groups) {
		i := slices.IndexFunc(list.Failures, func(g advisedGroup) bool { return g.ID == id })
		if i < 0 && rank >= maxHeldOnlyGroups {
			continue
		}
		if i < 0 {
			g, err := rc.unlistedGroup(list.Filter, id, held.Titles[id], storeHasMoreGroups)
			if err != nil {
				return err
			}
			if g.Count == 0 { // the store does not have it, so Total does not count it yet
				list.Total++
			}
			i = len(list.Failures)
			list.Failures = append(list.Failures, g)
		}
		list.Failures[i].includeHeld(held.Examples[id], advisor)
	}
	slices.SortStableFunc(list.Failures, func(a, b advisedGroup) int { return cmp.Compare(b.Count, a.Count) })
	return nil
}

// unlistedGroup returns a group that has held messages and is not in the list. With mayBeStored, it asks the store for
// the group. If the store does not have it, the result has only the id and the title.
func (rc *requestContext) unlistedGroup(f failures.Filter, id, title string, mayBeStored bool) (advisedGroup, error) {
	if mayBeStored {
		found, err := rc.scopedStore.Groups.List(rc.ctx, f.Without("group").And("group", id), 1)
		if len(found.Groups) > 0 {
			return advisedGroup{Group: found.Groups[0]}, err
		}
		if err != nil && !errors.Is(err, failures.ErrNotFound) {
			return advisedGroup{}, err
		}
	}
	return advisedGroup{Group: failures.Group{ID: id, Title: title}}, nil
}

// includeHeld makes the counts, the times and the advice of a group include its held messages. Each example represents
// Count of them. They count as still failed, which the store calls Waiting. A group that has no others counts as new.
func (g *advisedGroup) includeHeld(examples []failures.HeldExample, advisor *advice.Advisor) {
	g.Queues = cloneOrMake(g.Queues)
	g.States = cloneOrMake(g.States)
	g.Spans = cloneOrMake(g.Spans)
	for _, example := range examples {
		g.Held += example.Count
		g.Count += example.Count
		g.Queues[example.Source.Queue] += example.Count
		g.States[failures.Waiting] += example.Count
		g.Spans[example.Source] = joinSpans(g.Spans[example.Source], example.Span)
		all := joinSpans(failures.Span{FirstAt: g.FirstAt, LastAt: g.LastAt, FirstRelease: g.FirstRelease, LastRelease: g.LastRelease}, example.Span)
		g.FirstAt, g.FirstRelease = all.FirstAt, all.FirstRelease
		g.LastAt, g.LastRelease = all.LastAt, all.LastRelease
	}
	g.heldExamples = examples
	g.New = g.New || g.IsOnlyHeld()
	g.Advice = advisor.ForGroup(&g.Group)
}

func cloneOrMake[K comparable, V any](m map[K]V) map[K]V {
	clone := map[K]V{}
	maps.Copy(clone, m)
	return clone
}

// joinSpans returns the span from the earlier beginning to the later end. a may be zero.
func joinSpans(a, b failures.Span) failures.Span {
	if a.FirstAt.IsZero() || b.FirstAt.Before(a.FirstAt) {
		a.FirstAt, a.FirstRelease = b.FirstAt, b.FirstRelease
	}
	if b.LastAt.After(a.LastAt) {
		a.LastAt, a.LastRelease = b.LastAt, b.LastRelease
	}
	return a
}
