package failures

import (
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// One title cannot show that a plain word in it is a value, as in "tenant acme is suspended". A comparison of several
// can. This section joins such groups to a new one, whose title is their pattern: "tenant # is suspended". Each keeps
// its messages, and is listed under the pattern's group, its root.

// maxCompared is how many of the latest groups a new title is compared with.
const maxCompared = 500

// joinSimilarTitles compares the titles that are new in a batch with each other and with recent ones, and fills
// mg.patterns. It joins the stored groups that fit a pattern at once. The new ones follow in
// [messageGrouper.similarTitlesGroup].
//
// It compares the titles of each team apart, so that one team's failures do not move the stored groups of another. A
// new group may still join a pattern that another team's failures have made.
func (mg *messageGrouper) joinSimilarTitles(parsed []*parsedMessage) {
	newTitlesByTeam := map[string][]string{}
	for _, m := range parsed {
		if mg.groups[m.entry.Group] == nil && !m.group.Exact {
			team := mg.t.teamOf(mg.sourceOf(m))
			newTitlesByTeam[team] = append(newTitlesByTeam[team], m.group.Title)
		}
	}
	mg.patterns = map[string]fingerprint.Pattern{}
	for _, team := range slices.Sorted(maps.Keys(newTitlesByTeam)) {
		mg.joinSimilarTitlesOf(team, newTitlesByTeam[team])
	}
}

func (mg *messageGrouper) joinSimilarTitlesOf(team string, titles []string) {
	stored := queryRecords[groupRecord](mg.t, `SELECT record FROM {groups} WHERE id IN (SELECT group_id FROM {bins} ORDER BY id DESC LIMIT $1)`, maxCompared)
	// The title of a Mixed group, such as a pattern, is not that of one error.
	stored = slices.DeleteFunc(stored, func(g *groupRecord) bool { return !g.Joinable || g.Mixed })
	stored = onlyOfTeam(mg.t, stored, team)
	for _, g := range stored {
		titles = append(titles, g.Title)
	}
	patterns := fingerprint.Join(titles)
	maps.Copy(mg.patterns, patterns)
	for _, g := range stored {
		if p := patterns[g.Title]; p != "" && g.Root != p.ID() {
			mg.joinStored(g, p)
		}
	}
}

// onlyOfTeam leaves out the groups that occur in the queues of other teams.
func onlyOfTeam(t *tx, groups []*groupRecord, team string) []*groupRecord {
	if !t.hasTeams() {
		return groups
	}
	var roots []string
	for _, g := range groups {
		roots = append(roots, g.Root)
	}
	inOtherTeam := map[string]bool{}
	for _, b := range binsOfGroups(t, roots...) {
		inOtherTeam[b.root] = inOtherTeam[b.root] || t.teamOf(b.source()) != team
	}
	return slices.DeleteFunc(groups, func(g *groupRecord) bool { return inOtherTeam[g.Root] })
}

// joinStored joins g to the group of a pattern, together with all groups that have the same root. If g has another root
// that may not be joined, as after a person has changed it, joinStored does nothing.
func (mg *messageGrouper) joinStored(g *groupRecord, p fingerprint.Pattern) {
	if g.Root != g.ID {
		if root := mg.group(g.Root); root == nil || !root.Joinable {
			return
		}
	}
	from := mg.group(g.ID).Root // the cached record has the joins of this transaction
	to := mg.patternGroup(p).Root
	if from == to {
		return
	}
	for _, id := range queryColumn[string](mg.t, `SELECT id FROM {groups} WHERE root = $1`, from) {
		member := mg.group(id)
		member.Root = to
		if id != from {
			member.Earlier = append(member.Earlier, from) // so that a filter on the former root still finds it
		}
		member.save(mg.t)
	}
}

// patternGroup returns the group of a pattern, and makes it if it is new.
func (mg *messageGrouper) patternGroup(p fingerprint.Pattern) *groupRecord {
	id := p.ID()
	if mg.group(id) == nil {
		mg.groups[id] = &groupRecord{ID: id, Root: id, Title: sanitize(string(p), maxLine), Mixed: true, Joinable: true, Rules: currentRulesVersion}
		mg.groups[id].save(mg.t)
	}
	return mg.groups[id]
}

// similarTitlesGroup returns the pattern's group to which a message's new group is joined, or nil. It prefers a group
// that exists.
func (mg *messageGrouper) similarTitlesGroup(m *parsedMessage) *groupRecord {
	if m.group.Exact { // such as a group that a handler has named
		return nil
	}
	p := mg.patterns[m.group.Title]
	if cached := mg.groups[p.ID()]; p != "" && cached != nil {
		return cached
	}
	if known := mg.storedPatternGroup(m.group.Title); known != nil {
		return known
	}
	if p == "" {
		return nil
	}
	return mg.patternGroup(p)
}

// storedPatternGroup returns the group of a pattern that the title fits, or nil.
func (mg *messageGrouper) storedPatternGroup(title string) *groupRecord {
	var ids []string
	for _, p := range fingerprint.Patterns(title) {
		ids = append(ids, p.ID())
	}
	if len(ids) > 0 {
		if known := queryColumn[string](mg.t, `SELECT id FROM {groups} WHERE id = ANY($1) ORDER BY id`, ids); len(known) > 0 {
			return mg.group(known[0])
		}
	}
	return nil
}

// formerMembers returns the groups that were joined to the pattern g, before g was itself joined to a wider pattern.
// They have that pattern as their root now, but a filter with g's id must still select them.
func formerMembers(t *tx, g *groupRecord) (ids []string) {
	if g.Root == g.ID || !g.Mixed {
		return nil
	}
	for _, member := range queryRecords[groupRecord](t, `SELECT record FROM {groups} WHERE root = $1`, g.Root) {
		if slices.Contains(member.Earlier, g.ID) {
			ids = append(ids, member.ID)
		}
	}
	return ids
}
