package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

func (q queueStatus) source() incident.Source {
	return incident.Source{Broker: q.Broker, Queue: q.Name}
}

func (q queueStatus) numbers() incident.Queue {
	numbers := incident.Queue{Source: q.source(), Ready: q.Ready, Consumers: q.Consumers, Held: incident.Unknown, HeldFailed: q.Hold.failed, Trouble: q.trouble, Guessed: !q.configured}
	if q.Hold.counted {
		numbers.Held = q.Hold.Held
		numbers.HeldIsGuess = q.Hold.isGuess
	}
	return numbers
}

// survey is what this console has just seen for itself.
func (p *queuePoller) survey(polled []queueStatus) incident.Survey {
	seen := incident.Survey{Findings: map[string][]incident.DoctorFinding{}}
	for _, q := range polled {
		switch {
		case q.Name == "":
		case time.Since(q.AnsweredAt) <= pollStaleAge:
			seen.Queues = append(seen.Queues, q.numbers())
		default:
			unknown := unknownQueue(queueKey{q.Broker, q.Name})
			unknown.configured = q.configured
			seen.Queues = append(seen.Queues, unknown.numbers())
		}
	}
	for _, l := range p.looks() {
		seen.Listings = append(seen.Listings, l.listing())
		if l.Facts != nil && l.Err == nil {
			seen.Findings[l.Broker] = findings.Of(l.Report, l.VHost)
		}
	}
	return seen
}

func (l Look) listing() incident.Listing {
	listing := incident.ListingOf(l.Broker, l.Untaken, l.Unlisted)
	listing.OnlyWatched = l.OnlyWatches
	listing.Refused = l.Refused
	return listing
}

// loadStates gives the snapshot's queues their states, adds those that only a server knows, and returns the incidents.
// Both lists begin with the person's own teams.
func (s *snapshot) loadStates(rc *requestContext, names ...string) ([]incident.Incident, error) {
	overview, err := rc.scopedStore.SourceQueues().Overview(rc.ctx, rc.poller.survey(s.queues), names...)
	position := map[incident.Source]int{}
	for i, q := range s.queues {
		position[q.source()] = i
	}
	for _, state := range overview.Queues {
		i, polled := position[state.Source]
		if !polled {
			i = len(s.queues)
			s.queues = append(s.queues, queueStatus{Broker: state.Broker, Name: state.Queue})
			position[state.Source] = i
		}
		q := &s.queues[i]
		if q.AnsweredAt.IsZero() {
			q.Consumers = state.Consumers
			q.Ready = state.Backlog
		}
		if !q.Hold.counted {
			q.Hold.Held = max(state.Held, state.HeldAfterLastAttempt(), 0)
		}
		rc.withdrawGoodState(&state)
		s.kept.Count(&state)
		q.FailedCount = state.FailedCount
		rc.poller.noteHolding(&state)
		q.incidents = nil
		q.Status = &state
		q.BrakedBy = state.BrakedBy
		q.takeReportedReleases(&state)
	}
	if rc.cannotWrite != nil {
		overview.Incidents = slices.Insert(overview.Incidents, 0, *rc.cannotWrite)
	}
	s.placeIncidents(overview.Incidents, position)
	distance := teamDistance(rc)
	slices.SortStableFunc(s.queues, func(a, b queueStatus) int {
		return cmp.Or(distance(a.source())-distance(b.source()), compareUrgency(&a, &b))
	})
	slices.SortStableFunc(overview.Incidents, func(a, b incident.Incident) int { return distance(a.Sources...) - distance(b.Sources...) })
	return overview.Incidents, err
}

// overviewIncident is an incident as the overview shows it.
type overviewIncident struct {
	incident.Incident
	Due   bool
	inRow bool // the row of its queue shows it
}

// placeIncidents gives each queue its own. Without a server nothing would ever become due, so then all counts at once.
func (s *snapshot) placeIncidents(all []incident.Incident, position map[incident.Source]int) {
	followed := slices.ContainsFunc(s.queues, func(q queueStatus) bool { return q.Status != nil && q.Status.WaitSeconds >= 0 })
	s.incidents = nil
	for _, in := range all {
		placed := overviewIncident{Incident: in, Due: !in.Muted && (!in.NotDue || !followed && in.Since.IsZero())}
		q := s.queueOf(&in, position)
		switch {
		case q == nil:
		case in.OfConsumer() && !in.Unchecked:
			placed.Due = needsPerson(q.Status)
		case placed.Due:
			q.incidents = append(q.incidents, in)
		}
		placed.inRow = q != nil
		s.incidents = append(s.incidents, placed)
	}
}

// queueOf returns nil unless the incident is about one queue that has a state.
func (s *snapshot) queueOf(in *incident.Incident, position map[incident.Source]int) *queueStatus {
	if !in.OfQueue() || in.Kind == incident.BrokerLost || len(in.Sources) != 1 {
		return nil
	}
	if i, listed := position[in.Sources[0]]; listed && s.queues[i].Status != nil {
		return &s.queues[i]
	}
	return nil
}

// teamDistance returns a function that gives 1 if all sources are other teams', and 0 otherwise.
func teamDistance(rc *requestContext) func(...incident.Source) int {
	own := rc.user.teams(Reader)
	return func(sources ...incident.Source) int {
		isOwn := func(in incident.Source) bool {
			return in.Queue == "" || slices.Contains(own, rc.teamOf(in.Broker, in.Queue))
		}
		if len(own) == 0 || len(sources) == 0 || slices.ContainsFunc(sources, isOwn) {
			return 0
		}
		return 1
	}
}

// takeReportedReleases does nothing unless all consumers report, since another one may run the release that fails.
func (q *queueStatus) takeReportedReleases(state *queuestate.Status) {
	if len(state.Releases) > 0 && int64(state.Reporting) >= state.Consumers {
		q.Releases = state.Releases
		q.releasesAt = time.Now().Add(-queuestate.SilentAfter)
	}
}

// markBraked only asks the store about the queues that have a backlog.
func (s *snapshot) markBraked(rc *requestContext) (err error) {
	var names []string
	for _, q := range s.queues {
		if q.Ready > 0 {
			names = append(names, q.Name)
		}
	}
	if len(names) > 0 {
		_, err = s.loadStates(rc, names...)
	}
	return err
}
