package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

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
	all := slices.Concat(limitNotifications(t), resultNotifications(t), restoreNotifications(t))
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
