package incident

import (
	"cmp"
	"slices"
	"strings"
)

// This file raises the incidents that come from a broker as a whole: that serve (the monitoring server) cannot ask it,
// and the faults that a scan of it has found.

// observeBrokers raises and clears the incidents of lost brokers. A broker counts as lost only if no server has had an
// answer about any of its queues.
func (o observer) observeBrokers(s Survey, verdicts []Verdict) {
	// These maps are by broker. unanswered has a key for each broker that may be lost, with its affected queues.
	answered, refused := map[string]bool{}, map[string]bool{}
	unanswered := map[string][]Source{}
	for _, v := range verdicts {
		answered[v.Broker] = answered[v.Broker] || v.Answered
		refused[v.Broker] = refused[v.Broker] || v.Refused
		hasLostPermission := v.Refused && v.EverAnswered
		if v.Unreachable || hasLostPermission {
			unanswered[v.Broker] = append(unanswered[v.Broker], v.Source)
		}
	}
	// If no queue's verdict says whether a broker answers, go by what the poll says about the broker itself.
	for name, lost := range s.Unreachable {
		if len(unanswered[name]) == 0 && !answered[name] {
			answered[name] = !lost
			unanswered[name] = nil // adds the key, without any queue
		}
	}
	for name, sources := range unanswered {
		if !answered[name] {
			o.raiseLostBroker(name, lostBrokerText(cmp.Or(s.Hosts[name], name), refused[name]), sources)
		}
	}
	for name, works := range answered {
		if works {
			o.clearUnraised(lostBrokerPrefix(name))
		}
	}
}

// lostBrokerPrefix begins the keys of a lost broker's entries. A team's name follows.
func lostBrokerPrefix(brokerName string) string {
	return BrokerLost + "/" + Source{Broker: brokerName}.key()
}

func lostBrokerText(host string, refused bool) string {
	if refused {
		return "Serve has no permission to ask the broker " + host + " about its queues, so their state is unknown"
	}
	return "Serve cannot reach the broker " + host + ", so the state of its queues is unknown"
}

// raiseLostBroker raises one incident for each team that has a queue among sources.
func (o observer) raiseLostBroker(name, text string, sources []Source) {
	if len(sources) == 0 {
		sources = []Source{{Broker: name}}
	}
	byTeam := map[string][]Source{}
	for _, source := range sources {
		team := o.teamOf(source)
		byTeam[team] = append(byTeam[team], source)
	}
	for team, teamQueues := range byTeam {
		key := lostBrokerPrefix(name) + team
		o.judged[key] = true
		o.list.Raise(key, key, Incident{Kind: BrokerLost, Sources: teamQueues, Team: team, Owner: team, Text: text, Link: "queues"}, o.now)
	}
}

// observeFindings raises an incident for each fault that the doctor (Holdfast's scan of a broker) has found, and clears
// those of the broker that it no longer finds.
func (o observer) observeFindings(brokerName string, findings []DoctorFinding, verdicts []Verdict) {
	prefix := Finding + "/" + Source{Broker: brokerName}.key()
	for _, f := range findings {
		source := Source{Broker: brokerName, Queue: f.Queue}
		key := prefix + f.ID + "/" + f.Subject
		isWatched := slices.ContainsFunc(verdicts, func(v Verdict) bool { return v.Source == source && !v.Unwatched })
		if f.OfSlowness && slices.ContainsFunc(verdicts, func(v Verdict) bool { return v.Source == source && v.Restraint.Cause != "" }) {
			continue
		}
		// If the queue's state shows the same problem, let that decide about an alarm: it knows what is normal there.
		if isWatched && f.OfState {
			o.addToQueueIncident(source, f)
			continue
		}
		in := Incident{Kind: Finding, Text: f.ID + ": " + f.Summary, Link: source.Link(), Sources: []Source{source}, Team: o.teamOf(source)}
		in.Owner = in.Team
		isOfUnwatchedQueue := f.Queue != "" && !isWatched
		in.Muted = !f.Acute || isOfUnwatchedQueue // acute: work has stopped or is being lost
		if f.Queue == "" {
			in.Text = f.ID + ", " + f.Subject + ": " + f.Summary
		}
		if !isWatched {
			in.Link = "doctor"
		}
		if slices.Contains(outboxFindings, f.ID) {
			in.Link = "outbox"
		}
		o.judged[key] = true
		o.list.Raise(key, key, in, o.now)
	}
	o.clearUnraised(prefix)
}

// outboxFindings are about rows of the outbox, which its own page lists, and can publish again.
var outboxFindings = []string{"HF100", "HF101", "HF102", "HF103", "HF107"}

// addToQueueIncident adds a finding to the evidence of its queue's incident, if there is one. An incident about a
// missing consumer gets none, because the finding would only say the same. Nor does one that has its very words.
func (o observer) addToQueueIncident(source Source, f DoctorFinding) {
	if e := o.list.Open[source.stateKey()]; e != nil && e.Kind != Stalled && !strings.Contains(e.Text, f.Summary) {
		e.addEvidence(f.ID + ": " + f.Summary)
	}
}
