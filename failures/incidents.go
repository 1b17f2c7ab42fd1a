package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// Package incident has the list of incidents, and decides when each is announced. This file loads and saves that list,
// and feeds it with queues, plans, teams and groups. server_incidents.go has the tasks that call it.

// incidentState is the stored list of incidents, as one transaction has loaded and changed it.
type incidentState struct {
	incident.List
	brakes     incident.Brakes   // the signs that consumers have paused themselves: see [brakeSigns]
	loadedJSON map[string]string // the JSON of those two as it was loaded, by the name of its setting

	emptied []emptiedGroup           // groups whose messages are now all dealt with; save records that
	busy    map[incident.Source]bool // whether each queue's consumers have had messages lately; set by observeQueues
}

// records returns pointers to the two stored parts, by the names of their settings.
func (s *incidentState) records() map[string]any {
	return map[string]any{failuredb.SettingIncidents: &s.List, failuredb.SettingBrakes: &s.brakes}
}

func loadIncidents(t *tx) *incidentState {
	s := &incidentState{loadedJSON: t.SettingTexts(failuredb.SettingIncidents, failuredb.SettingBrakes)}
	for name, record := range s.records() {
		s.loadedJSON[name] = cmp.Or(s.loadedJSON[name], "{}")
		t.failIfDamaged(name, json.Unmarshal([]byte(s.loadedJSON[name]), record))
	}
	return s
}

// changedRecords returns the names of the records that differ from the stored ones.
func (s *incidentState) changedRecords(t *tx) (names []string) {
	for name, record := range s.records() {
		if t.EncodeRecord(record) != s.loadedJSON[name] {
			names = append(names, name)
		}
	}
	return names
}

func (s *incidentState) save(t *tx) {
	for _, name := range s.changedRecords(t) {
		t.SaveSetting(name, s.records()[name])
	}
	for _, g := range s.emptied {
		g.save(t)
	}
}

// updateIncidents lets change edit the incidents, and saves the result if it differs. change runs in a read, so it does
// not hold up writers. If another server has changed the same record meanwhile, change is called again. A [Mirror]'s
// temporary store has no incidents.
func updateIncidents(ctx context.Context, db database, change func(*tx, *incidentState) error) error {
	for {
		var state *incidentState
		var changed []string
		err := db.read(ctx, "looking for incidents", func(t *tx) error {
			if t.mirrored() {
				return nil
			}
			state = loadIncidents(t)
			err := change(t, state)
			changed = state.changedRecords(t)
			return err
		})
		if err != nil || len(changed) == 0 {
			return err
		}
		outdated := false
		err = db.write(ctx, "recording incidents", func(t *tx) error {
			current := t.SettingTexts(changed...)
			outdated = slices.ContainsFunc(changed, func(name string) bool { return cmp.Or(current[name], "{}") != state.loadedJSON[name] })
			if !outdated {
				state.save(t)
			}
			return nil
		})
		if err != nil || !outdated {
			return err
		}
	}
}

// observeQueues judges each source queue, and raises and clears the incidents of queues and brokers. seen is the latest
// poll of the brokers. An incident's key names its subject, such as a queue. judged has the keys of the subjects that
// could be judged; the others keep their last known state.
func (s *incidentState) observeQueues(t *tx, seen incident.Survey, sources sourceRecords, now time.Time) (statuses []queuestate.Status, judged map[string]bool) {
	statuses, verdicts := sources.judge(t, s.brakes, now)
	judged = s.Observe(seen, verdicts, func(source incident.Source) string { return t.teamOf(Source(source)) }, now)
	s.busy = map[incident.Source]bool{}
	for _, v := range verdicts {
		s.busy[v.Source] = v.Busy
	}
	s.Combine(s.busy, now)                // decides which incidents are announced as part of another
	s.brakes.Forget(&s.List, judged, now) // of queues that are well, so that their next stall is not taken for the brake
	return statuses, judged
}

// observePlansAndTeams raises and clears the incidents about plans, teams' size limits and restores of the database. It
// collects a [Notification] for each such problem that exists now, and clears the incidents that no longer have one.
func (s *incidentState) observePlansAndTeams(t *tx, now time.Time) {
	all := slices.Concat(limitNotifications(t), resultNotifications(t), restoreNotifications(t), interruptionNotifications(t))
	for _, p := range openPlans(t) {
		if p.Stage == Stopped {
			all = append(all, p.stopNotification(t))
		}
		if p.Stage == Asked {
			all = append(all, p.approvalNotification(t))
		}
	}
	raised := map[string]bool{}
	for _, n := range all {
		// Each key has at most one open incident. If the key stays and n.ID changes, as when a plan stops for a second
		// time, that incident is announced again.
		key := n.ID
		found := incident.Incident{Kind: n.Kind, Text: n.Text, Plan: n.Plan, Team: n.Team, Owner: n.Owner, Link: n.Link}
		switch n.Kind {
		case incident.TeamFull:
			key = "team/" + n.Team
		case incident.Restored:
			key = n.Kind
		case incident.PlanStopped:
			key = n.Link // the plan's page, which is the same for each of its stops
		}
		found.Sources = incidentSources(n.sources(t))
		raised[key] = true
		s.Raise(key, n.ID, found, now)
	}
	for key, e := range s.Open {
		isObservedElsewhere := e.OfGroup() || e.OfQueue() || e.Kind == incident.WebhookFailing
		if !isObservedElsewhere && !raised[key] {
			s.Clear(key, now)
		}
	}
}

// sources returns the source queues of a notification's plan, or else those of its team.
func (n Notification) sources(t *tx) (all []Source) {
	if n.Kind == incident.Restored { // it concerns the whole store
		return nil
	}
	if p, err := findPlan(t, n.Plan); err == nil {
		return p.sources(t)
	}
	for _, known := range t.knownSources() {
		if t.teamOf(known.Source) == n.Team {
			all = append(all, known.Source)
		}
	}
	return all
}

// incidentSources converts sources for package incident, sorted and without duplicates.
func incidentSources(sources []Source) (all []incident.Source) {
	for _, source := range sources {
		all = append(all, incident.Source(source))
	}
	slices.SortFunc(all, compareSources)
	return slices.Compact(all)
}

func sourcesOfIncident(in *incident.Incident) (all []Source) {
	for _, source := range in.Sources {
		all = append(all, Source(source))
	}
	return all
}

// Incidents returns what needs a person, the most urgent first. It is the list that a [Server] announces, brought up to
// date with what the caller has seen on the brokers. It stores nothing. Only package console is meant to call it.
func (s *Store) Incidents(ctx context.Context, seen incident.Survey) (all []incident.Incident, err error) {
	o, err := s.SourceQueues().Overview(ctx, seen)
	return o.Incidents, err
}

// visible returns the open incidents that the caller may see: those whose queues are all in its scope. judged comes
// from [incidentState.observeQueues].
func (s *incidentState) visible(t *tx, judged map[string]bool) (all []incident.Incident) {
	for _, e := range s.Entries() {
		// The texts of these kinds name no queue, so one queue in the scope is enough to see them.
		if e.Kind == incident.BrokerLost || e.Kind == incident.WebhookFailing {
			e.Sources = slices.DeleteFunc(e.Sources, func(in incident.Source) bool { return !t.scope.has(Source(in)) })
		}
		isOngoingProblem := e.ClearSince.IsZero() && !e.IsReport()
		if t.scope.hasIncident(&e.Incident) && isOngoingProblem {
			e.NotDue = e.Pending                             // not announced yet
			e.IsEvidence = e.PartOf != "" && !e.OfConsumer() // it belongs to another incident
			e.Unchecked = e.OfQueue() && !judged[e.Key]
			if e.Since.Equal(t.Now) { // this very call has raised it, so the problem may be much older
				e.Since = time.Time{}
			}
			all = append(all, e.Incident)
		}
	}
	return all
}

// hasIncident reports whether all queues of an incident are in the scope. An incident without a queue needs access to
// the whole store.
func (s *queueScope) hasIncident(in *incident.Incident) bool {
	if s == nil {
		return true
	}
	return len(in.Sources) > 0 && s.hasAll(sourcesOfIncident(in))
}

// brakeSigns collects what a batch of messages shows about brakes. A consumer's brake pauses it when most messages
// fail, and leaves a header on the messages that it parks around that time. The last such sign of each source queue is
// kept.
type brakeSigns map[Source]incident.BrakeSign

func (signs brakeSigns) add(grouper *messageGrouper, b *bin, m *parsedMessage) {
	c := m.Capture // the failure headers
	wasParked := c != nil && c.Reason != ""
	if wasParked && c.Brake != "" {
		signs[grouper.sourceOf(m)] = incident.BrakeSign{At: m.failedAt.UTC(), Group: grouper.group(b.group).Root, On: c.Brake == broker.BrakeOn}
	}
}

func (signs brakeSigns) save(t *tx) {
	if len(signs) == 0 {
		return
	}
	brakes := loadSettings[incident.Brakes](t, failuredb.SettingBrakes)[failuredb.SettingBrakes]
	if brakes == nil {
		brakes = incident.Brakes{}
	}
	for in, sign := range signs {
		brakes.Add(incident.Source(in), sign, t.Now)
	}
	t.SaveSetting(failuredb.SettingBrakes, brakes)
}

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
