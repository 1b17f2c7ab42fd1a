package failures

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// This file fills in a [Group] for people: its title, an example, and its times, histograms and notes. Start at
// [describeGroups].

// describeGroups fills in what does not depend on a filter. Each group needs only its ID. The titles still need
// [maskTitles].
func describeGroups(t *tx, groups []Group) {
	if len(groups) == 0 {
		return
	}
	byID := map[string]*Group{}
	byBin := map[int64][]*Group{}        // for each [bin] that the caller may see: its group, and its team's share
	binsByID := map[string][]*namedBin{} // all bins of each group
	for i := range groups {
		byID[groups[i].ID] = &groups[i]
	}
	ids := slices.Sorted(maps.Keys(byID))
	for _, b := range binsOfGroups(t, ids...) {
		binsByID[b.root] = append(binsByID[b.root], b)
		if t.scope.has(b.source()) {
			byBin[b.id] = byID[b.root].withTeamShare(t, b)
		}
		for _, g := range byBin[b.id] {
			g.addBin(b)
		}
	}
	var records map[string]*groupRecord
	var notes map[string]groupNotes
	t.Together(
		func() { addHistograms(t, byBin) },
		func() { records = groupsByID(t, ids) },
		func() {
			if t.hasTeams() {
				notes = loadSettings[groupNotes](t, notesKeys(ids)...)
			}
		})
	for id, record := range records {
		g := byID[id]
		g.describe(t, record, binsByID[id])
		g.setEmptiedAt(record)
		if t.hasTeams() {
			teamNotes := notes[failuredb.PrefixNotes+id].withNotesBeforeTeams(t, record, binsByID[id])
			g.describeTeams(t, teamNotes)
		} else {
			g.Notes = record.Notes
			g.setFlags(t.Now)
		}
	}
}

// addHistograms adds the recent failures of each bin to Hours and Minutes of its groups.
func addHistograms(t *tx, byBin map[int64][]*Group) {
	var bin, age, n int64 // an age of 0 is the current hour or minute
	var unit string
	t.Each(`SELECT 'hour', bin, $2 - hour, n FROM {hours} WHERE bin = ANY($1) AND hour <= $2 AND hour > $3
		UNION ALL SELECT 'minute', bin, $4 - minute, n FROM {minutes} WHERE bin = ANY($1) AND minute <= $4 AND minute > $5`,
		sqlArgs{slices.Sorted(maps.Keys(byBin)), hourOf(t.Now), hourOf(t.Now) - hoursShown, minuteOf(t.Now), minuteOf(t.Now) - minutesShown},
		sqlArgs{&unit, &bin, &age, &n}, func() {
			for _, g := range byBin[bin] {
				if unit == "hour" {
					g.Hours[hoursShown-1-age] += n
				} else {
					g.Minutes[minutesShown-1-age] += n
				}
			}
		})
}

// describe fills in the title, the values behind each # of it, and the splits.
func (g *Group) describe(t *tx, record *groupRecord, bins []*namedBin) {
	g.Undated = record.Undated || anyUndated(t, g.Joined)
	// The values behind each # may come from any of the group's queues, so only a caller who sees them all gets them.
	if t.scope.hasAll(sourcesOf(bins)) {
		g.Blanks = record.Blanks
	} else if t.hasTeams() {
		record = g.recordVisibleToTeam(t, record, bins)
	}
	g.Title = record.shownTitle()
	g.titleGroupID = record.ID
	g.Split = record.Split
	g.Headline = g.headline()
	g.Hint = fingerprint.StockPageHint(record.unsplitTitle())
	g.PartBy = record.PartBy
	g.splitAt = record.SplitAt
	if record.hasSeparateParts(t) { // it was split by a field, and not all parts were joined to it again
		g.SplitBy = record.ByField.Field
	}
}

// recordVisibleToTeam returns the group whose title a team may see. That is usually root, the group to which the others
// were joined. But root's error may have occurred only in other teams' queues. Then the team gets the title of a joined
// group from its own queues, unless root's title is just that title with more # in it.
func (g *Group) recordVisibleToTeam(t *tx, root *groupRecord, bins []*namedBin) *groupRecord {
	isVisibleBinOfRoot := func(b *namedBin) bool { return b.group == root.ID && t.scope.has(b.source()) }
	if len(g.Joined) == 0 || slices.ContainsFunc(bins, isVisibleBinOfRoot) {
		return root
	}
	id := slices.Min(g.Joined) // Joined has only visible groups; the lowest id makes the choice repeatable
	visible := groupsByID(t, []string{id})[id]
	if visible == nil || slices.Contains(fingerprint.Patterns(visible.Title), fingerprint.Pattern(root.Title)) {
		return root
	}
	return visible
}

// setFlags sets New, Muted, Back and Growing. The group must already have its notes.
func (g *Group) setFlags(now time.Time) {
	g.New = now.Sub(g.FirstAt) < day
	g.Muted = now.Before(g.MutedUntil)
	failedSinceCleared := !g.clearedAt().IsZero() && g.LastAt.After(g.clearedAt())
	g.Back = g.waitsAgainAfterEmptied() || failedSinceCleared

	const minGrowing = 10
	lastTwoHours := g.Hours[hoursShown-2] + g.Hours[hoursShown-1]
	twoHoursBefore := g.Hours[hoursShown-4] + g.Hours[hoursShown-3]
	g.Growing = lastTwoHours >= max(minGrowing, 2*twoHoursBefore)
}

// anyUndated reports whether one of these groups has a message without a time of failure. It checks only the first few,
// because thousands of groups may be joined to one.
func anyUndated(t *tx, ids []string) bool {
	if len(ids) == 0 {
		return false
	}
	const maxChecked = Samples
	for _, g := range groupsByID(t, ids[:min(len(ids), maxChecked)]) {
		if g.Undated {
			return true
		}
	}
	return false
}

// addBin extends the group's times, releases and Joined by one of its bins.
func (g *Group) addBin(b *namedBin) {
	g.visibleBins = append(g.visibleBins, b.id)
	all := Span{g.FirstAt, g.LastAt, g.FirstRelease, g.LastRelease}.extendedBy(&b.bin)
	g.FirstAt = all.FirstAt
	g.LastAt = all.LastAt
	g.FirstRelease = all.FirstRelease
	g.LastRelease = all.LastRelease
	if span, matches := g.Spans[b.source()]; matches {
		g.Spans[b.source()] = span.extendedBy(&b.bin)
	}
	if g.madeAt.IsZero() || b.madeAt.Before(g.madeAt) {
		g.madeAt = b.madeAt
	}
	if b.group != g.ID && !oneOf(b.group, g.Joined...) {
		g.Joined = append(g.Joined, b.group)
	}
}
