package failures

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// TeamNotes is what one team has said about a group. Team is empty for the queues without a team.
type TeamNotes struct {
	Team  string `json:"team"`
	Muted bool   `json:"muted,omitempty"`
	Notes
}

// sourceNotes are notes with the queues for which they were written. They name no team, so they follow a queue when its
// team is renamed or split. The names of the fields are stored as JSON.
type sourceNotes struct {
	Sources []Source
	Notes   Notes
}

// groupNotes are all notes of a group, oldest first. They are kept apart from its record, because an older release
// would write that without them.
type groupNotes []sourceNotes

func notesKeys(groups []string) (keys []string) {
	for _, id := range groups {
		keys = append(keys, failuredb.PrefixNotes+id)
	}
	return keys
}

// withFormer puts the notes from before the first team in front. They hold for the queues that the group had then.
func (all groupNotes) withFormer(t *tx, g *groupRecord, bins []*namedBin) groupNotes {
	former := sourceNotes{Notes: g.Notes}
	for _, b := range bins {
		if t.predatesTeams(b) {
			former.Sources = append(former.Sources, b.source())
		}
	}
	if len(former.Sources) == 0 || g.Notes == (Notes{}) {
		return all
	}
	return append(groupNotes{former}, all...)
}

func (t *tx) predatesTeams(b *namedBin) bool { return !b.madeAt.After(t.rules().teams.Since) }

// of returns the latest notes that were written for one of a team's queues.
func (all groupNotes) of(t *tx, team string) Notes {
	for _, entry := range slices.Backward(all) {
		if slices.ContainsFunc(entry.Sources, func(in Source) bool { return t.teamOf(in) == team }) {
			return entry.Notes
		}
	}
	return Notes{}
}

// with replaces the notes of some queues.
func (all groupNotes) with(sources []Source, n Notes) (changed groupNotes) {
	for _, entry := range all {
		entry.Sources = slices.DeleteFunc(slices.Clone(entry.Sources), func(in Source) bool { return slices.Contains(sources, in) })
		if len(entry.Sources) > 0 {
			changed = append(changed, entry)
		}
	}
	return append(changed, sourceNotes{sources, n})
}

func storedNotes(t *tx, group string) groupNotes {
	return loadSettings[groupNotes](t, failuredb.PrefixNotes+group)[failuredb.PrefixNotes+group]
}

// inheritNotes gives a new part of a split what each team has said about the whole.
func inheritNotes(t *tx, whole *groupRecord, part string) {
	if !t.hasTeams() {
		return
	}
	if all := storedNotes(t, whole.ID).withFormer(t, whole, binsOfGroups(t, whole.Root)); len(all) > 0 {
		t.SaveSetting(failuredb.PrefixNotes+part, all)
	}
}

// annotateTeams changes the notes of the team that a names, or else of each team that the scope has in the group.
func annotateTeams(t *tx, g *groupRecord, a Annotation, by Act) error {
	bins := binsOfGroups(t, g.Root)
	byTeam := map[string][]Source{}
	for _, in := range sourcesOf(bins) {
		byTeam[t.teamOf(in)] = append(byTeam[t.teamOf(in)], in)
	}
	maps.DeleteFunc(byTeam, func(team string, sources []Source) bool {
		return a.Team != nil && *a.Team != team || !slices.ContainsFunc(sources, t.scope.has)
	})
	if len(byTeam) == 0 {
		return errorf(ErrNotFound, "group %s has not occurred in the queues of that team", g.ID)
	}
	stored := storedNotes(t, g.ID)
	before := stored.withFormer(t, g, bins)
	for _, team := range slices.Sorted(maps.Keys(byTeam)) {
		if !t.scope.hasAll(byTeam[team]) {
			return errSharedGroup(g)
		}
		notes := before.of(t, team)
		detail := a.applyTo(&notes, by, t.Now)
		stored = stored.with(byTeam[team], notes)
		if team != "" {
			detail = "for " + team + ": " + detail
		}
		by.auditFor(t, byTeam[team], Event{Action: "group changed", Group: g.ID, Detail: detail})
	}
	t.SaveSetting(failuredb.PrefixNotes+g.ID, stored)
	return nil
}

// teamPart returns the part of g that is in the queues of a team, and adds it if it is new.
func (g *Group) teamPart(team string) *Group {
	if g.byTeam == nil {
		g.byTeam = map[string]*Group{}
	}
	if g.byTeam[team] == nil {
		g.byTeam[team] = newGroup(g.ID)
		g.byTeam[team].team = team
	}
	return g.byTeam[team]
}

// teamParts returns the parts of g that have matching messages, or all if none has.
func (g *Group) teamParts() []*Group {
	all := slices.SortedFunc(maps.Values(g.byTeam), func(a, b *Group) int { return cmp.Compare(a.team, b.team) })
	if g.Count == 0 {
		return all
	}
	return slices.DeleteFunc(all, func(part *Group) bool { return part.Count == 0 })
}

// describeTeams judges a group for each team. As a whole it needs attention if it does for any of them.
func (g *Group) describeTeams(t *tx, notes groupNotes) {
	parts := g.teamParts()
	if len(parts) == 0 {
		return
	}
	for _, part := range parts {
		part.Notes = notes.of(t, part.team)
		part.Owner = cmp.Or(part.Owner, part.team)
		if !part.madeAt.After(g.splitAt) { // a team that came later does not know of the split
			part.splitAt = g.splitAt
		}
		part.judge(t.Now)
		g.Teams = append(g.Teams, TeamNotes{part.team, part.Muted, part.Notes})
	}
	g.Notes = commonNotes(parts)
	g.New = slices.ContainsFunc(parts, func(part *Group) bool { return part.New })
	g.Back = slices.ContainsFunc(parts, func(part *Group) bool { return part.Back })
	g.Growing = slices.ContainsFunc(parts, func(part *Group) bool { return part.Growing })
	g.Muted = t.Now.Before(g.MutedUntil)
}

// commonNotes has all owners, and otherwise only what holds for every team.
func commonNotes(parts []*Group) Notes {
	common := parts[0].Notes
	var owners []string
	for _, part := range parts {
		owners = append(owners, part.Owner)
		if part.Note != common.Note {
			common.Note = ""
		}
		if part.Link != common.Link {
			common.Link = ""
		}
		if part.ResolvedAt.Before(common.ResolvedAt) {
			common.ResolvedBy = part.ResolvedBy
			common.ResolvedAt = part.ResolvedAt
		}
		common.MutedUntil = slices.MinFunc([]time.Time{common.MutedUntil, part.MutedUntil}, time.Time.Compare)
	}
	common.Owner = joinOwners(owners)
	return common
}

func joinOwners(owners []string) string {
	slices.Sort(owners)
	return strings.Join(slices.DeleteFunc(slices.Compact(owners), func(owner string) bool { return owner == "" }), ", ")
}

// Ownership says that an owner's groups have waiting messages from a parked or dead-letter queue.
type Ownership struct{ Broker, Queue, Owner string }

// Owners counts the waiting messages of the groups that have an owner. A [Team] owns its own, unless it names somebody.
func (gs Groups) Owners(ctx context.Context) (counts map[Ownership]int64, err error) {
	err = gs.db.read(ctx, "listing owners", func(t *tx) error {
		s, err := newSearch(t, "")
		if err != nil {
			return err
		}
		roots := map[string]bool{}
		for _, b := range s.bins {
			roots[b.root] = true
		}
		ownerOf := loadOwners(t, slices.Collect(maps.Keys(roots)))
		counts = map[Ownership]int64{}
		for at, n := range s.buckets {
			b := s.bins[at.bin]
			if owner := ownerOf(b.root, t.teamOf(b.source())); owner != "" {
				counts[Ownership{b.broker, b.drainedQueue, owner}] += n
			}
		}
		return nil
	})
	return counts, err
}

// loadOwners returns a function that names the owner of one of these groups within a team.
func loadOwners(t *tx, ids []string) func(group, team string) string {
	records := groupsByID(t, ids)
	var stored map[string]groupNotes
	bins := map[string][]*namedBin{}
	if t.hasTeams() {
		stored = loadSettings[groupNotes](t, notesKeys(ids)...)
		for _, b := range binsOfGroups(t, ids...) {
			bins[b.root] = append(bins[b.root], b)
		}
	}
	return func(group, team string) string {
		g := records[group]
		switch {
		case g == nil:
			return team
		case !t.hasTeams():
			return g.Notes.Owner
		}
		return cmp.Or(stored[failuredb.PrefixNotes+group].withFormer(t, g, bins[group]).of(t, team).Owner, team)
	}
}
