package kafka

// This section assigns the driver's own topics, once the sources are assigned. When a copy's delay is over, it should
// run at the member that owns its source partition. So each such member needs a partition of the retry topic, ideally
// the "due partition" that [retryLayout] sets apart for that source partition.

import (
	"maps"
	"slices"
)

// placeCopies assigns a retry topic or a hold topic to the members that have partitions of its source. It discards what
// the standard assignor has planned for the topic.
func (g *groupPlan) placeCopies(topic string) {
	members := g.subscribers(topic)
	for _, id := range members {
		delete(g.plan[id], topic)
	}
	members = g.preferWorking(members)
	layout := retryLayout{int(g.topics[topic]), g.delays}
	placed := g.placeDuePartitions(topic, layout, members)
	var rest []int32
	for p := range g.topics[topic] {
		if !placed[p] {
			rest = append(rest, p)
		}
	}
	slices.SortFunc(rest, layout.compare)
	// Members that have no partition of the topic yet come first, because no copy could be forwarded to them.
	rank := func(member string) int {
		if len(g.plan[member][topic]) == 0 {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(members, func(a, b string) int { return rank(a) - rank(b) })
	for i, p := range rest {
		g.assign(members[i%len(members)], topic, p)
	}
}

// placeDuePartitions gives each member the due partitions that belong to its partitions of the widest source, the one
// with the most partitions. It assigns nothing unless topic has a due partition for each of those.
func (g *groupPlan) placeDuePartitions(topic string, layout retryLayout, members []string) (placed map[int32]bool) {
	placed = map[int32]bool{}
	widest := ""
	for _, id := range members {
		for _, source := range g.sourcesOf(id) {
			if widest == "" || g.compareWidth(source, widest) < 0 {
				widest = source
			}
		}
	}
	if _, enough := layout.dueFor(g.topics[widest] - 1); !enough { // if the last partition has one, all do
		return placed
	}
	for _, id := range members {
		for _, source := range g.plan[id][widest] {
			p, _ := layout.dueFor(source)
			g.assign(id, topic, p)
			placed[p] = true
		}
	}
	return placed
}

// sourcesOf returns the source topics of which a member has got partitions so far.
func (g *groupPlan) sourcesOf(member string) []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(g.plan[member])), func(topic string) bool {
		return g.isOwn(topic) || len(g.plan[member][topic]) == 0
	})
}

// preferWorking returns the members that have source partitions, or all if none has.
func (g *groupPlan) preferWorking(members []string) []string {
	working := slices.DeleteFunc(slices.Clone(members), func(id string) bool { return len(g.sourcesOf(id)) == 0 })
	if len(working) == 0 {
		return members
	}
	return working
}
