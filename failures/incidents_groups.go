package failures

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
)

// unfinished are the messages that keep the incident of a group open. A copy on its way may still fail.
const unfinished Filter = "state:waiting " + awaitingOutcome

// emptiedGroup says that all failures of a team's part of a group up to a time were dealt with. It is back
// with a later one, or when any message waits again.
type emptiedGroup struct {
	id, team string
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
	// The time is in the id of the next notification, so it advances even without a newer failure.
	g.EmptiedAt[e.team] = slices.MaxFunc([]time.Time{e.at, g.EmptiedAt[e.team].Add(time.Microsecond)}, time.Time.Compare)
	g.save(t)
}

// clearedAt is when the group was last resolved or emptied, or zero.
func (g *Group) clearedAt() time.Time {
	return slices.MaxFunc([]time.Time{g.ResolvedAt, g.emptiedAt}, time.Time.Compare)
}

// refilled reports whether messages wait in an emptied group. They may be old, as after an undone discard.
func (g *Group) refilled() bool { return g.emptiedAt.After(g.ResolvedAt) && g.States[Waiting] > 0 }

func (g *Group) setEmptied(record *groupRecord) {
	g.emptiedAt = record.EmptiedAt[""]
	for team, part := range g.byTeam {
		part.emptiedAt = record.EmptiedAt[team]
	}
}

func (g *Group) failedLately(now time.Time) bool {
	return g.anySpan(func(s Span) bool { return now.Sub(s.LastAt) < day })
}

// incidentKind is "" if nothing about a group is news.
func (g *Group) incidentKind(now time.Time) string {
	switch {
	case g.refilled():
		return incident.Back
	case !g.failedLately(now), g.LastAt.Before(g.splitAt): // the person who has split it knows these failures
		return ""
	case g.Back:
		return incident.Back
	case !g.clearedAt().IsZero():
		return ""
	case g.New && g.splitAt.IsZero():
		return incident.New
	case g.Growing:
		return incident.Growing
	}
	return ""
}

// returnedUnseen reports whether an old group has only messages of the last day. So it was emptied without an incident.
func (g *Group) returnedUnseen() bool {
	var lately int64
	for _, n := range g.Hours {
		lately += n
	}
	return !g.New && g.clearedAt().IsZero() && g.Count <= lately
}

// incidentEvent has the ids of earlier releases, which share the record of what was sent.
func (g *Group) incidentEvent(kind string) string {
	event := kind + "/" + g.ID
	if kind == incident.Back {
		event += "/" + g.clearedAt().Format(time.RFC3339Nano)
	}
	return strings.TrimSuffix(event+"/"+g.team, "/")
}

// observeGroups raises and clears the incidents of groups, for each team.
func (s *incidentState) observeGroups(t *tx, now time.Time) error {
	l, err := countGroups(t, unfinished)
	if err != nil {
		return err
	}
	l.Groups = slices.DeleteFunc(l.Groups, func(g Group) bool { return wasTakenQuietly(t, &g) })
	listed := map[string]bool{}
	for _, e := range s.Open {
		listed[e.Group] = true
	}
	groups, old := partitionGroups(l.Groups, func(g *Group) bool { return listed[g.ID] || g.failedLately(t.Now) })
	groups = append(groups, onceEmptied(t, old)...)
	describeGroups(t, groups)
	judged := map[string]bool{}
	for i := range groups {
		parts := []*Group{&groups[i]}
		if t.hasTeams() {
			parts = groups[i].teamParts()
		}
		for _, g := range parts {
			key := g.incidentEvent("group")
			judged[key] = true
			s.observeGroup(key, g, now)
		}
	}
	var gone []*incident.Entry
	for key, e := range s.Open {
		if e.OfGroup() && !judged[key] {
			gone = append(gone, e)
		}
	}
	s.clearEmptied(t, gone, l.Groups, now)
	return nil
}

// wasTakenQuietly reports whether a group has only copies that a consumer without receipts has taken. No report will come.
func wasTakenQuietly(t *tx, g *Group) bool {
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

// onceEmptied returns the groups that can be back without a recent failure.
func onceEmptied(t *tx, groups []Group) []Group {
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

func (s *incidentState) observeGroup(key string, g *Group, now time.Time) {
	open := s.Open[key]
	if g.ResolvedAt.After(g.emptiedAt) && !g.Back {
		if s.Clear(key, now) {
			open.Resolved = true
		}
		return
	}
	if open == nil && g.returnedUnseen() && g.failedLately(now) && !g.LastAt.Before(g.splitAt) {
		g.emptiedAt = g.FirstAt
		g.Back = true
		s.emptied = append(s.emptied, emptiedGroup{g.ID, g.team, g.emptiedAt})
	}
	kind := g.incidentKind(now)
	event := g.incidentEvent(kind)
	if open != nil && kind != incident.Back {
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

// clearEmptied clears the incidents whose groups have no unfinished messages, unless those may be elsewhere.
func (s *incidentState) clearEmptied(t *tx, gone []*incident.Entry, remaining []Group, now time.Time) {
	if len(gone) == 0 {
		return
	}
	var ids []string
	for _, e := range gone {
		ids = append(ids, e.Group)
	}
	for i := range remaining {
		ids = append(ids, remaining[i].ID)
	}
	records := groupsByID(t, ids)
	unseen := unseenSources(t)
	for _, e := range gone {
		sources := sourcesOfIncident(&e.Incident)
		moved := slices.ContainsFunc(remaining, func(g Group) bool {
			return records[e.Group].continuesIn(records[g.ID]) && slices.ContainsFunc(sources, func(in Source) bool { return g.Spans[in] != Span{} })
		})
		if moved || slices.ContainsFunc(sources, func(in Source) bool { return unseen[in] }) {
			continue
		}
		if s.Clear(e.Key, now) {
			countSilent(t, e)
			s.emptied = append(s.emptied, emptiedGroup{e.Group, e.Team, lastFailure(t, e.Group, e.Team)})
		}
	}
}

// continuesIn reports whether other has the messages of g, as after a join or a split.
func (g *groupRecord) continuesIn(other *groupRecord) bool {
	if g == nil || other == nil {
		return false
	}
	split := g.Split > 0 || g.ByField != nil
	return other.ID == g.Root || split && other.WholeTitle == g.unsplitTitle()
}

// unseenSources returns the queues whose newest failures may not have reached a group.
func unseenSources(t *tx) map[Source]bool {
	oldest := oldestUnread(t)
	behind := !oldest.IsZero() && t.Now.Sub(oldest) > notifyPollInterval
	troubled := map[int64]bool{}
	for _, p := range loadDrainedQueues(t) {
		troubled[p.id] = p.Drained && p.Trouble != ""
	}
	unseen := map[Source]bool{}
	for _, known := range t.knownSources() {
		if behind || troubled[known.place] {
			unseen[known.Source] = true
		}
	}
	return unseen
}

func lastFailure(t *tx, group, team string) (last time.Time) {
	for _, b := range binsOfGroups(t, group) {
		if t.teamOf(b.source()) == team && b.lastAt.After(last) {
			last = b.lastAt
		}
	}
	return last
}

// countSilent notes in an ended incident how many of its replayed messages have no reported outcome.
// It leaves out those that were without news before it began.
func countSilent(t *tx, e *incident.Entry) {
	ids := queryColumn[string](t, `SELECT DISTINCT g.root FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {groups} g ON g.id = b.group_id
		WHERE t.state IN ('sent', 'no_news') AND t.n > 0`)
	records := groupsByID(t, append(ids, e.Group))
	for _, id := range ids {
		if id != e.Group && !records[e.Group].continuesIn(records[id]) {
			continue
		}
		for plan, n := range silentByPlan(t, id, e.Team, e.Since) {
			if p, err := findPlan(t, plan); err == nil && p.Quiet {
				e.Quiet += n
			} else {
				e.Unreported += n
			}
		}
	}
}

func silentByPlan(t *tx, group, team string, since time.Time) map[int64]int64 {
	counts := map[int64]int64{}
	var plan, n int64
	for _, b := range binsOfGroups(t, group) {
		if t.teamOf(b.source()) == team {
			t.Each(`SELECT plan_id, count(*) FROM {states} WHERE bin = $1 AND state IN ('sent', 'no_news') AND changed_at >= $2 GROUP BY plan_id`,
				sqlArgs{b.id, microsOf(since)}, sqlArgs{&plan, &n}, func() { counts[plan] += n })
		}
	}
	return counts
}
