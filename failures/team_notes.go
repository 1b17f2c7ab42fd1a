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

// One group may have failures in the queues of several teams. Each team has its own notes on the group, such as its
// owner and a mute, so that one team's mute does not silence the others. This file stores those notes, and combines
// them for a reader who sees several teams.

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

// groupNotes are all teams' notes on a group, oldest first. They are stored as a setting.
type groupNotes []sourceNotes

// notesKeys returns the names of the settings that have the notes on these groups.
func notesKeys(groups []string) (keys []string) {
	for _, id := range groups {
		keys = append(keys, failuredb.PrefixNotes+id)
	}
	return keys
}

// withNotesBeforeTeams adds, as the oldest entry, the notes from before the store had teams, which are in the group's
// own record. They apply to the queues in which the group had occurred by then.
func (all groupNotes) withNotesBeforeTeams(t *tx, g *groupRecord, bins []*namedBin) groupNotes {
	beforeTeams := sourceNotes{Notes: g.Notes}
	for _, b := range bins {
		if t.predatesTeams(b) {
			beforeTeams.Sources = append(beforeTeams.Sources, b.source())
		}
	}
	if len(beforeTeams.Sources) == 0 || g.Notes == (Notes{}) {
		return all
	}
	return append(groupNotes{beforeTeams}, all...)
}

// predatesTeams reports whether a [bin], which is a group's messages from one queue, was made before the store got its
// first team.
func (t *tx) predatesTeams(b *namedBin) bool { return !b.madeAt.After(t.rules().teams.Since) }

// of returns the latest notes that were written for one of a team's queues.
func (all groupNotes) of(t *tx, team string) Notes {
	for _, entry := range slices.Backward(all) {
		if slices.ContainsFunc(entry.Sources, func(source Source) bool { return t.teamOf(source) == team }) {
			return entry.Notes
		}
	}
	return Notes{}
}

// with returns all with new notes for some queues, in place of their old ones.
func (all groupNotes) with(sources []Source, notes Notes) (changed groupNotes) {
	for _, entry := range all {
		entry.Sources = slices.DeleteFunc(slices.Clone(entry.Sources), func(source Source) bool { return slices.Contains(sources, source) })
		if len(entry.Sources) > 0 {
			changed = append(changed, entry)
		}
	}
	return append(changed, sourceNotes{sources, notes})
}

func storedNotes(t *tx, group string) groupNotes {
	return loadSettings[groupNotes](t, failuredb.PrefixNotes+group)[failuredb.PrefixNotes+group]
}

// inheritNotes copies each team's notes on a split group to a new part of it.
func inheritNotes(t *tx, whole *groupRecord, part string) {
	if !t.hasTeams() {
		return
	}
	if all := storedNotes(t, whole.ID).withNotesBeforeTeams(t, whole, binsOfGroups(t, whole.Root)); len(all) > 0 {
		t.SaveSetting(failuredb.PrefixNotes+part, all)
	}
}

// annotateTeams changes the notes of the team in a.Team. If that is nil, it changes those of each team in whose queues
// the caller sees the group. The caller must see all of that team's queues in the group.
func annotateTeams(t *tx, g *groupRecord, a Annotation, by Act) error {
	bins := binsOfGroups(t, g.Root)
	sourcesByTeam := map[string][]Source{}
	for _, source := range sourcesOf(bins) {
		sourcesByTeam[t.teamOf(source)] = append(sourcesByTeam[t.teamOf(source)], source)
	}
	maps.DeleteFunc(sourcesByTeam, func(team string, sources []Source) bool {
		isOtherTeam := a.Team != nil && *a.Team != team
		return isOtherTeam || !slices.ContainsFunc(sources, t.scope.has)
	})
	if len(sourcesByTeam) == 0 {
		return errorf(ErrNotFound, "group %s has not occurred in the queues of that team", g.ID)
	}
	stored := storedNotes(t, g.ID)
	before := stored.withNotesBeforeTeams(t, g, bins)
	for _, team := range slices.Sorted(maps.Keys(sourcesByTeam)) {
		if !t.scope.hasAll(sourcesByTeam[team]) {
			return errSharedGroup(g)
		}
		notes := before.of(t, team)
		detail, err := a.applyTo(&notes, by, t.Now)
		if err != nil {
			return err
		}
		stored = stored.with(sourcesByTeam[team], notes)
		if team != "" {
			detail = "for " + team + ": " + detail
		}
		by.auditFor(t, sourcesByTeam[team], Event{Action: "group changed", Group: g.ID, Detail: detail})
	}
	t.SaveSetting(failuredb.PrefixNotes+g.ID, stored)
	return nil
}

// shareOfTeam returns a team's share of g, and adds it if it is new.
func (g *Group) shareOfTeam(team string) *Group {
	if g.byTeam == nil {
		g.byTeam = map[string]*Group{}
	}
	if g.byTeam[team] == nil {
		g.byTeam[team] = newGroup(g.ID)
		g.byTeam[team].team = team
	}
	return g.byTeam[team]
}

// teamShares returns the teams' shares of g that have matching messages, or all if none has.
func (g *Group) teamShares() []*Group {
	all := slices.SortedFunc(maps.Values(g.byTeam), func(a, b *Group) int { return cmp.Compare(a.team, b.team) })
	if g.Count == 0 {
		return all
	}
	return slices.DeleteFunc(all, func(part *Group) bool { return part.Count == 0 })
}

// describeTeams gives each team's share of g its notes and flags, and then combines them. g is new, back or growing if
// any share is, and muted only if all are.
func (g *Group) describeTeams(t *tx, notes groupNotes) {
	parts := g.teamShares()
	if len(parts) == 0 {
		return
	}
	for _, part := range parts {
		part.Notes = notes.of(t, part.team)
		part.Owner = cmp.Or(part.Owner, part.team)
		// A group that comes from a split is not announced as new. That does not hold for a team whose first failure in
		// the group came after the split.
		if !part.madeAt.After(g.splitAt) {
			part.splitAt = g.splitAt
		}
		part.setFlags(t.Now)
		g.Teams = append(g.Teams, TeamNotes{part.team, part.Muted, part.Notes})
	}
	g.Notes = commonNotes(parts)
	g.New = slices.ContainsFunc(parts, func(part *Group) bool { return part.New })
	g.Back = slices.ContainsFunc(parts, func(part *Group) bool { return part.Back })
	g.Growing = slices.ContainsFunc(parts, func(part *Group) bool { return part.Growing })
	g.Muted = t.Now.Before(g.MutedUntil)
}

// commonNotes combines the teams' notes. It lists all owners. It has a note or a link only if all teams have the same,
// and is resolved or muted only as far as all are.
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

// Ownership is a key of [Groups.Owners]: an owner, and the parked or dead-letter queue through which messages came.
type Ownership struct{ Broker, Queue, Owner string }

// Owners counts the waiting messages of the groups that have an owner. A [Team] is the owner of its messages, unless
// its notes name somebody.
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
		for bucket, n := range s.buckets {
			b := s.bins[bucket.bin]
			if owner := ownerOf(b.root, t.teamOf(b.source())); owner != "" {
				counts[Ownership{b.broker, b.drainedQueue, owner}] += n
			}
		}
		return nil
	})
	return counts, err
}

// loadOwners returns a function that names the owner of one of these groups within a team. Without an owner in the
// notes, that is the team.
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
		return cmp.Or(stored[failuredb.PrefixNotes+group].withNotesBeforeTeams(t, g, bins[group]).of(t, team).Owner, team)
	}
}

// addJoinedNotes fills JoinedNotes, so that a join hides nothing that somebody has written.
func (g *Group) addJoinedNotes(t *tx) {
	if len(g.Joined) == 0 {
		return
	}
	var stored map[string]groupNotes
	var bins []*namedBin
	if t.hasTeams() {
		stored = loadSettings[groupNotes](t, notesKeys(g.Joined)...)
		bins = binsOfGroups(t, g.ID)
	}
	g.JoinedNotes = map[string][]string{}
	for id, joined := range groupsByID(t, g.Joined) {
		add := func(note, shown string) {
			if !oneOf(note, "", shown) && !oneOf(note, g.JoinedNotes[id]...) {
				g.JoinedNotes[id] = append(g.JoinedNotes[id], note)
			}
		}
		if !t.hasTeams() {
			add(joined.Notes.Note, g.Note)
		}
		ownBins := slices.DeleteFunc(slices.Clone(bins), func(b *namedBin) bool { return b.group != id })
		for _, team := range g.Teams { // those that the caller may see
			add(stored[failuredb.PrefixNotes+id].withNotesBeforeTeams(t, joined, ownBins).of(t, team.Team).Note, team.Note)
		}
	}
}

// ReplacedNotes returns the notes that a would replace or remove. Tell the person, who may not have seen them.
func (g *Group) ReplacedNotes(a Annotation) (replaced []string) {
	all := g.Teams
	if len(all) == 0 {
		all = []TeamNotes{{Notes: g.Notes}}
	}
	for _, team := range all {
		isChanged := a.Note != nil && (a.Team == nil || *a.Team == team.Team)
		isKept := isChanged && strings.Contains(*a.Note, team.Note)
		if isChanged && !isKept && !oneOf(team.Note, replaced...) {
			replaced = append(replaced, team.Note)
		}
	}
	return replaced
}
