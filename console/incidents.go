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
	numbers := incident.Queue{Source: q.source(), Ready: q.Ready, Consumers: q.Consumers, Held: incident.Unknown, Trouble: q.trouble, Guessed: !q.configured}
	if q.Hold.counted {
		numbers.Held = q.Hold.Held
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
			seen.Queues = append(seen.Queues, unknownQueue(queueKey{q.Broker, q.Name}).numbers())
		}
	}
	for _, l := range p.looks() {
		seen.Listings = append(seen.Listings, incident.ListingOf(l.Broker, l.Untaken, l.Unlisted))
		if l.Facts != nil && l.Err == nil {
			seen.Findings[l.Broker] = findings.Of(l.Report, l.VHost)
		}
	}
	return seen
}

// loadStates gives the snapshot's queues their states, adds those that only a server knows, and returns the incidents.
// Both lists begin with the person's own teams.
func (s *snapshot) loadStates(rc *requestContext, names ...string) ([]incident.Incident, error) {
	overview, err := rc.scoped.SourceQueues().Overview(rc.ctx, rc.poller.survey(s.queues), names...)
	position := map[incident.Source]int{}
	for i, q := range s.queues {
		position[q.source()] = i
	}
	for _, state := range overview.Queues {
		i, polled := position[state.Source]
		if !polled {
			i = len(s.queues)
			s.queues = append(s.queues, queueStatus{Broker: state.Broker, Name: state.Queue, Consumers: state.Consumers, Ready: state.Backlog})
		}
		q := &s.queues[i]
		q.Status = &state
		q.BrakedBy = state.BrakedBy
		if len(state.Releases) > 0 && int64(state.Reporting) >= state.Consumers {
			q.Releases = state.Releases
			q.releasesAt = time.Now().Add(-queuestate.SilentAfter)
		}
	}
	distance := teamDistance(rc)
	slices.SortStableFunc(s.queues, func(a, b queueStatus) int {
		return cmp.Or(distance(a.source())-distance(b.source()), a.rank()-b.rank())
	})
	slices.SortStableFunc(overview.Incidents, func(a, b incident.Incident) int { return distance(a.Sources...) - distance(b.Sources...) })
	return overview.Incidents, err
}

// rank leaves the order of the queues that are well to their failures.
func (q queueStatus) rank() int {
	if q.Status == nil || q.Status.Muted {
		return queuestate.Flowing.Rank()
	}
	return min(q.Status.State.Rank(), queuestate.Flowing.Rank())
}

// teamDistance returns a function that gives 1 if all sources are other teams', and 0 otherwise.
func teamDistance(rc *requestContext) func(...incident.Source) int {
	own := rc.user.teams(Reader)
	return func(sources ...incident.Source) int {
		isOwn := func(in incident.Source) bool {
			return in.Queue == "" || slices.Contains(own, rc.teams.Of(in.Broker, in.Queue))
		}
		if len(own) == 0 || len(sources) == 0 || slices.ContainsFunc(sources, isOwn) {
			return 0
		}
		return 1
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
