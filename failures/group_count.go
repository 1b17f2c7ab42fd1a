package failures

import (
	"cmp"
	"fmt"
	"slices"
)

// countWaitingGroups lets the database count, because every page shows this number.
func countWaitingGroups(t *tx) (l GroupList) {
	query := `SELECT count(DISTINCT g.root), CAST(coalesce(sum(t.n), 0) AS bigint) FROM {tallies} t JOIN {bins} b ON b.id = t.bin
		JOIN {groups} g ON g.id = b.group_id WHERE t.state = 'waiting' AND t.n > 0`
	var args sqlArgs
	if t.scope != nil {
		var own []string
		for _, s := range t.knownSources() {
			if t.scope.has(s.Source) {
				own = append(own, fmt.Sprint(s.place, ":", s.Queue))
			}
		}
		query += ` AND (CAST(b.place AS text) || ':' || b.queue) = ANY($1)`
		args = sqlArgs{own}
	}
	t.Each(query, args, sqlArgs{&l.Total, &l.Messages.N}, func() {})
	return l
}

func countGroups(t *tx, f Filter) (l GroupList, err error) {
	s, err := newReadingSearch(t, f)
	if err != nil {
		return l, err
	}
	buckets, more := s.countByBucket(t)
	all := map[string]*Group{}
	for at, n := range buckets {
		b := s.bins[at.bin]
		if all[b.root] == nil {
			all[b.root] = newGroup(b.root)
		}
		for _, g := range all[b.root].withTeamPart(t, b) {
			g.addMessages(b, at.state, n)
		}
		l.Messages.N += n
	}
	for _, g := range all {
		l.Groups = append(l.Groups, *g)
	}
	slices.SortFunc(l.Groups, func(a, b Group) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.ID, b.ID)) })
	l.Total = len(all)
	l.Messages.More = more
	return l, nil
}

func (g *Group) addMessages(b *namedBin, state State, n int64) {
	g.Count += n
	g.Queues[b.queue] += n
	g.Reasons[b.reason] += n
	g.States[state] += n
	g.Spans[b.source()] = g.Spans[b.source()].extendedBy(&b.bin)
}

// withTeamPart returns g, and the part of it that a bin belongs to if the store has teams.
func (g *Group) withTeamPart(t *tx, b *namedBin) []*Group {
	if !t.hasTeams() {
		return []*Group{g}
	}
	return []*Group{g, g.teamPart(t.teamOf(b.source()))}
}
