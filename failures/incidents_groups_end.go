package failures

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// This section ends the incident of a group once the group is emptied. Start at [incidentState.clearEmptied].

// clearEmptied clears the incidents whose groups have no unfinished messages, and records those groups as emptied.
// remaining has the groups that do have some. An incident stays if a join or a split has moved its messages to one of
// those, or if new failures of its queues may not have been grouped yet.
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
	hasUngrouped := sourcesWithUngroupedFailures(t)
	for _, e := range gone {
		sources := sourcesOfIncident(&e.Incident)
		moved := slices.ContainsFunc(remaining, func(g Group) bool {
			hasMessagesIn := func(source Source) bool { return g.Spans[source] != Span{} }
			return records[e.Group].hasMovedTo(records[g.ID]) && slices.ContainsFunc(sources, hasMessagesIn)
		})
		mayHaveNewFailures := slices.ContainsFunc(sources, func(source Source) bool { return hasUngrouped[source] })
		if moved || mayHaveNewFailures {
			continue
		}
		ended := s.Clear(e.Key, now)
		if ended {
			countMissingOutcomes(t, e)
			s.emptied = append(s.emptied, emptiedGroup{e.Group, e.Team, lastFailure(t, e.Group, e.Team)})
		}
	}
}

// hasMovedTo reports whether messages of g are listed under other. That is so if other is the root of g, to which g
// was joined, or if a split of g has made it.
func (g *groupRecord) hasMovedTo(other *groupRecord) bool {
	if g == nil || other == nil {
		return false
	}
	wasSplit := g.Split > 0 || g.ByField != nil
	isPart := wasSplit && other.WholeTitle == g.unsplitTitle()
	return other.ID == g.Root || isPart
}

// sourcesWithUngroupedFailures returns the queues whose newest failures may not have reached a group, because grouping
// is behind or their drain fails.
func sourcesWithUngroupedFailures(t *tx) map[Source]bool {
	oldest := oldestUngroupedArrival(t)
	behind := !oldest.IsZero() && t.Now.Sub(oldest) > notifyPollInterval
	drainFails := map[int64]bool{}
	for _, p := range loadDrainedQueues(t) {
		drainFails[p.id] = p.Drained && p.Trouble != ""
	}
	sources := map[Source]bool{}
	for _, known := range t.knownSources() {
		if behind || drainFails[known.place] {
			sources[known.Source] = true
		}
	}
	return sources
}

// lastFailure returns when a group has last failed in the queues of a team.
func lastFailure(t *tx, group, team string) (last time.Time) {
	for _, b := range binsOfGroups(t, group) {
		if t.teamOf(b.source()) == team && b.lastAt.After(last) {
			last = b.lastAt
		}
	}
	return last
}

// countMissingOutcomes notes in an ended incident how many of its replayed messages have no reported outcome, so that
// the notification of its end claims no success for them. It leaves out those that got their state before the incident
// began.
func countMissingOutcomes(t *tx, e *incident.Entry) {
	ids := queryColumn[string](t, `SELECT DISTINCT g.root FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {groups} g ON g.id = b.group_id
		WHERE t.state IN ('sent', 'no_news') AND t.n > 0`)
	records := groupsByID(t, append(ids, e.Group))
	for _, id := range ids {
		if id != e.Group && !records[e.Group].hasMovedTo(records[id]) {
			continue
		}
		for plan, n := range missingOutcomesByPlan(t, id, e.Team, e.Since) {
			if p, err := findPlan(t, plan); err == nil && p.Quiet { // its copies were consumed, and did not fail again
				e.Quiet += n
			} else {
				e.Unreported += n
			}
		}
	}
}

// missingOutcomesByPlan counts a team's replayed messages of a group that have no outcome, by plan. It counts those
// whose state has changed since a time.
func missingOutcomesByPlan(t *tx, group, team string, since time.Time) map[int64]int64 {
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
