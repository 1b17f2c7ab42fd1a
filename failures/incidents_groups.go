package failures

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// A group of failures is an incident when it is new, is back, or grows. The incident ends when a person resolves the
// group, or when the group is emptied: none of its messages waits for a person or for the outcome of a replay. In a
// store with teams, each team's share of a group has its own incident. Start at [incidentState.observeGroups].

// unfinishedMessages selects the messages that keep the incident of a group open. A replayed copy that is on its way
// may still fail.
const unfinishedMessages Filter = "state:waiting " + awaitingOutcome

// emptiedGroup records that a team has dealt with all failures of a group up to a time. The group is back with a later
// failure, or when any of its messages waits again.
type emptiedGroup struct {
	id, team string // team is "" for the queues without one
	at       time.Time
}

func (e emptiedGroup) save(t *tx) {
	g := groupsByID(t, []string{e.id})[e.id]
	if g == nil {
		return
	}
	if g.EmptiedAt == nil {
		g.EmptiedAt = map[string]time.Time{}
	}
	// The time is part of the id of the next notification that the group is back. That id must differ from the last
	// one, so the time advances by at least a microsecond, even without a newer failure.
	g.EmptiedAt[e.team] = slices.MaxFunc([]time.Time{e.at, g.EmptiedAt[e.team].Add(time.Microsecond)}, time.Time.Compare)
	g.save(t)
}

// clearedAt is when the group was last resolved or emptied, or zero.
func (g *Group) clearedAt() time.Time {
	return slices.MaxFunc([]time.Time{g.ResolvedAt, g.emptiedAt}, time.Time.Compare)
}

// waitsAgainAfterEmptied reports whether messages wait in a group that was emptied, and not resolved since. They may be
// old, as after an undone discard.
func (g *Group) waitsAgainAfterEmptied() bool {
	return g.emptiedAt.After(g.ResolvedAt) && g.States[Waiting] > 0
}

func (g *Group) setEmptiedAt(record *groupRecord) {
	g.emptiedAt = record.EmptiedAt[""]
	for team, share := range g.byTeam {
		share.emptiedAt = record.EmptiedAt[team]
	}
}

func (g *Group) failedLately(now time.Time) bool {
	return g.anySpan(func(s Span) bool { return now.Sub(s.LastAt) < day })
}

// incidentKind returns the kind of incident that the group is now, or "" if there is nothing to announce.
func (g *Group) incidentKind(now time.Time) string {
	switch {
	case g.waitsAgainAfterEmptied():
		return incident.Back
	case !g.failedLately(now), g.LastAt.Before(g.splitAt): // whoever has split a group knows the failures until then
		return ""
	case g.Back:
		return incident.Back
	case !g.clearedAt().IsZero(): // it has not failed since
		return ""
	case g.New && g.splitAt.IsZero():
		return incident.New
	case g.Growing:
		return incident.Growing
	}
	return ""
}

// wasEmptiedUnnoticed reports whether an old group seems to have been empty before its recent failures. That is not
// recorded for a group without an incident. The sign is that the group has no more unfinished messages than it had
// failures in the last day.
func (g *Group) wasEmptiedUnnoticed() bool {
	var failuresInLastDay int64
	for _, n := range g.Hours {
		failuresInLastDay += n
	}
	return !g.New && g.clearedAt().IsZero() && g.Count <= failuresInLastDay
}

// incidentEventID returns the id of the event that announces this kind of incident: KIND/GROUP, then the time for
// "back", and then the team. The form must stay, because the stored record of what was sent has these ids.
func (g *Group) incidentEventID(kind string) string {
	event := kind + "/" + g.ID
	if kind == incident.Back {
		event += "/" + g.clearedAt().Format(time.RFC3339Nano)
	}
	return strings.TrimSuffix(event+"/"+g.team, "/")
}

// observeGroups raises and clears the incidents of groups.
func (s *incidentState) observeGroups(t *tx, now time.Time) error {
	list, err := countGroups(t, unfinishedMessages)
	if err != nil {
		return err
	}
	list.Groups = slices.DeleteFunc(list.Groups, func(g Group) bool { return wasReplayedWithoutFailing(t, &g) })
	hasIncident := map[string]bool{}
	for _, e := range s.Open {
		hasIncident[e.Group] = true
	}
	// Describe only the groups that have an incident, or can get one.
	groups, inactive := partitionGroups(list.Groups, func(g *Group) bool { return hasIncident[g.ID] || g.failedLately(t.Now) })
	groups = append(groups, onlyEverEmptied(t, inactive)...)
	describeGroups(t, groups)
	judged := map[string]bool{}
	for i := range groups {
		shares := []*Group{&groups[i]}
		if t.hasTeams() {
			shares = groups[i].teamShares()
		}
		for _, g := range shares {
			key := g.incidentEventID("group") // the key must not depend on the kind, so "group" takes its place
			judged[key] = true
			s.observeGroup(key, g, now)
		}
	}
	var gone []*incident.Entry // the incidents of groups that no longer have unfinished messages
	for key, e := range s.Open {
		if e.OfGroup() && !judged[key] {
			gone = append(gone, e)
		}
	}
	s.clearEmptied(t, gone, list.Groups, now)
	return nil
}

// wasReplayedWithoutFailing reports whether all unfinished messages of a group were replayed to consumers that report
// no outcomes, and their copies were consumed without failing again (see [Progress].Quiet). No report will come, so the
// group counts as emptied.
func wasReplayedWithoutFailing(t *tx, g *Group) bool {
	if g.States[Sent] < g.Count {
		return false
	}
	for _, b := range binsOfGroups(t, g.ID) {
		for _, plan := range queryColumn[int64](t, `SELECT DISTINCT plan_id FROM {states} WHERE bin = $1 AND state = 'sent'`, b.id) {
			if p, err := findPlan(t, plan); err != nil || !p.Quiet {
				return false
			}
		}
	}
	return true
}

// onlyEverEmptied keeps the groups that were emptied at some time. These can be back without a recent failure: see
// [Group.waitsAgainAfterEmptied].
func onlyEverEmptied(t *tx, groups []Group) []Group {
	if len(groups) == 0 {
		return nil
	}
	ids := make([]string, len(groups))
	for i := range groups {
		ids[i] = groups[i].ID
	}
	records := groupsByID(t, ids)
	return slices.DeleteFunc(groups, func(g Group) bool { return records[g.ID] == nil || len(records[g.ID].EmptiedAt) == 0 })
}

// observeGroup raises, updates or clears the incident of a group with unfinished messages, or of one team's share of
// it.
func (s *incidentState) observeGroup(key string, g *Group, now time.Time) {
	open := s.Open[key]
	staysResolved := g.ResolvedAt.After(g.emptiedAt) && !g.Back
	if staysResolved {
		ended := s.Clear(key, now) // false at first: the group must stay resolved for a while
		if ended {
			open.Resolved = true
		}
		return
	}
	hasNewFailures := g.failedLately(now) && !g.LastAt.Before(g.splitAt)
	if open == nil && g.wasEmptiedUnnoticed() && hasNewFailures { // record that now, so that the group is back
		g.emptiedAt = g.FirstAt // the real time is not known, but this one is before the new failures
		g.Back = true
		s.emptied = append(s.emptied, emptiedGroup{g.ID, g.team, g.emptiedAt})
	}
	kind := g.incidentKind(now)
	event := g.incidentEventID(kind)
	if open != nil && kind != incident.Back { // an open incident is only updated, unless the group is back
		kind = open.Kind
		event = open.Event
	}
	if kind != "" {
		s.Raise(key, event, g.incident(kind), now)
	}
}

func (g *Group) incident(kind string) incident.Incident {
	in := incident.Incident{
		Kind: kind, Count: g.Count, Sources: incidentSources(slices.Collect(maps.Keys(g.Spans))),
		Team: g.team, Owner: g.Owner, Group: g.ID, Link: "failures/" + g.ID, Muted: g.Muted,
	}
	if g.LastRelease != UnknownRelease {
		in.Release = g.LastRelease
	}
	return in
}
