package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// incidentState is the stored list and the signs of brakes, as one transaction has them.
type incidentState struct {
	incident.List
	brakes incident.Brakes
	stored map[string]string

	emptied []emptiedGroup // not saved yet
	busy    map[incident.Source]bool
}

func (s *incidentState) records() map[string]any {
	return map[string]any{failuredb.SettingIncidents: &s.List, failuredb.SettingBrakes: &s.brakes}
}

func loadIncidents(t *tx) *incidentState {
	s := &incidentState{stored: t.SettingTexts(failuredb.SettingIncidents, failuredb.SettingBrakes)}
	for name, record := range s.records() {
		s.stored[name] = cmp.Or(s.stored[name], "{}")
		t.noteDamage(name, json.Unmarshal([]byte(s.stored[name]), record))
	}
	return s
}

// changed returns the names of the records that differ from the stored ones.
func (s *incidentState) changed(t *tx) (names []string) {
	for name, record := range s.records() {
		if t.EncodeRecord(record) != s.stored[name] {
			names = append(names, name)
		}
	}
	return names
}

func (s *incidentState) save(t *tx) {
	for _, name := range s.changed(t) {
		t.SaveSetting(name, s.records()[name])
	}
	for _, g := range s.emptied {
		g.save(t)
	}
}

// updateIncidents applies a change without the lock, and saves it unless another server has changed the same record
// meanwhile. In that case it begins again.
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
			changed = state.changed(t)
			return err
		})
		if err != nil || len(changed) == 0 {
			return err
		}
		outdated := false
		err = db.write(ctx, "recording incidents", func(t *tx) error {
			current := t.SettingTexts(changed...)
			outdated = slices.ContainsFunc(changed, func(name string) bool { return cmp.Or(current[name], "{}") != state.stored[name] })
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

func (s *incidentState) observeQueues(t *tx, seen incident.Survey, sources sourceRecords, now time.Time) (statuses []queuestate.Status, judged map[string]bool) {
	statuses, verdicts := sources.judge(t, s.brakes, now)
	judged = s.Observe(seen, verdicts, func(in incident.Source) string { return t.teamOf(Source(in)) }, now)
	s.busy = map[incident.Source]bool{}
	for _, v := range verdicts {
		s.busy[v.Source] = v.Busy
	}
	s.Combine(s.busy, now)
	s.brakes.Forget(&s.List, judged, now)
	return statuses, judged
}

// observePlansAndTeams raises and clears the incidents that are about neither a group nor a queue.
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
		key := n.ID
		in := incident.Incident{Kind: n.Kind, Text: n.Text, Plan: n.Plan, Team: n.Team, Owner: n.Owner, Link: n.Link}
		switch n.Kind {
		case incident.TeamFull:
			key = "team/" + n.Team
		case incident.Restored:
			key = n.Kind
		case incident.PlanStopped:
			key = n.Link
		}
		in.Sources = incidentSources(n.sources(t))
		raised[key] = true
		s.Raise(key, n.ID, in, now)
	}
	for key, e := range s.Open {
		if !e.OfGroup() && !e.OfQueue() && e.Kind != incident.WebhookFailing && !raised[key] {
			s.Clear(key, now)
		}
	}
}

// sources returns the queues of a notification's plan, or else those of its team.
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

// incidentSources returns each source once, in order.
func incidentSources(sources []Source) (all []incident.Source) {
	for _, in := range sources {
		all = append(all, incident.Source(in))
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
// date with what the caller has seen on the brokers. It is for package console, and stores nothing.
func (s *Store) Incidents(ctx context.Context, seen incident.Survey) (all []incident.Incident, err error) {
	o, err := s.SourceQueues().Overview(ctx, seen)
	return o.Incidents, err
}

// visible returns the open incidents of the transaction's scope.
func (s *incidentState) visible(t *tx, judged map[string]bool) (all []incident.Incident) {
	for _, e := range s.Entries() {
		if e.Kind == incident.BrokerLost || e.Kind == incident.WebhookFailing { // their texts name no queue
			e.Sources = slices.DeleteFunc(e.Sources, func(in incident.Source) bool { return !t.scope.has(Source(in)) })
		}
		visible := t.scope == nil || len(e.Sources) > 0 && t.scope.hasAll(sourcesOfIncident(&e.Incident))
		if visible && e.ClearSince.IsZero() && !e.IsReport() {
			e.NotDue = e.Pending
			e.IsEvidence = e.PartOf != "" && !e.OfConsumer()
			e.Unchecked = e.OfQueue() && !judged[e.Key]
			if e.Since.Equal(t.Now) { // no server has seen it, so it may be much older
				e.Since = time.Time{}
			}
			all = append(all, e.Incident)
		}
	}
	return all
}

// brakeSigns has the newest sign of each queue's brake in a batch of messages.
type brakeSigns map[Source]incident.BrakeSign

func (signs brakeSigns) add(grouper *messageGrouper, b *bin, r *parsedMessage) {
	if c := r.Capture; c != nil && c.Brake != "" && c.Reason != "" {
		signs[grouper.sourceOf(r)] = incident.BrakeSign{At: r.failedAt.UTC(), Group: grouper.group(b.group).Root, On: c.Brake == broker.BrakeOn}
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
