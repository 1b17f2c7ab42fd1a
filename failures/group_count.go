package failures

import (
	"cmp"
	"fmt"
	"slices"
)

// countWaitingGroups is a cheaper [countGroups] for the empty filter. It returns only the totals: how many groups have
// waiting messages, and how many such messages there are.
func countWaitingGroups(t *tx) (list GroupList) {
	query := `SELECT count(DISTINCT g.root), CAST(coalesce(sum(t.n), 0) AS bigint) FROM {tallies} t JOIN {bins} b ON b.id = t.bin
		JOIN {groups} g ON g.id = b.group_id WHERE t.state = 'waiting' AND t.n > 0`
	var args sqlArgs
	if t.scope != nil {
		var visiblePairs []string // PLACE:QUEUE for each pair of a drained queue and a source queue that the caller may see
		for _, s := range t.knownSources() {
			if t.scope.has(s.Source) {
				visiblePairs = append(visiblePairs, fmt.Sprint(s.place, ":", s.Queue))
			}
		}
		query += ` AND (CAST(b.place AS text) || ':' || b.queue) = ANY($1)`
		args = sqlArgs{visiblePairs}
	}
	t.Each(query, args, sqlArgs{&list.Total, &list.Messages.N}, func() {})
	return list
}

// countGroups returns the groups of the messages that match, largest first. Joined groups count as one. They have only
// their ids, counts and Spans: [describeGroups] adds the rest.
func countGroups(t *tx, f Filter) (list GroupList, err error) {
	// A search for a list, in which queue:TOPIC also selects the consumer groups of that topic.
	s, err := newReadingSearch(t, f)
	if err != nil {
		return list, err
	}
	buckets, more := s.countByBucket(t)
	byID := map[string]*Group{}
	for bucket, n := range buckets {
		b := s.bins[bucket.bin]
		if byID[b.root] == nil {
			byID[b.root] = newGroup(b.root)
		}
		for _, g := range byID[b.root].withTeamShare(t, b) {
			g.addMessages(b, bucket.state, n)
		}
		list.Messages.N += n
	}
	for _, g := range byID {
		list.Groups = append(list.Groups, *g)
	}
	slices.SortFunc(list.Groups, func(a, b Group) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.ID, b.ID)) })
	list.Total = len(byID)
	list.Messages.More = more
	return list, nil
}

func (g *Group) addMessages(b *namedBin, state State, n int64) {
	g.Count += n
	g.Queues[b.queue] += n
	g.Reasons[b.reason] += n
	g.States[state] += n
	g.Spans[b.source()] = g.Spans[b.source()].extendedBy(&b.bin)
}

// withTeamShare returns the groups in which a [bin] counts. That is g, and in a store with teams also the share of g
// that belongs to the team of the bin's queue.
func (g *Group) withTeamShare(t *tx, b *namedBin) []*Group {
	if !t.hasTeams() {
		return []*Group{g}
	}
	return []*Group{g, g.shareOfTeam(t.teamOf(b.source()))}
}
