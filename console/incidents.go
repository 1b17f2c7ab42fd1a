package console

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/incident"
)

func (q queueStatus) source() incident.Source {
	return incident.Source{Broker: q.Broker, Queue: q.Name}
}

func (q queueStatus) numbers() incident.Queue {
	numbers := incident.Queue{Source: q.source(), Ready: q.Ready, Consumers: q.Consumers, Held: incident.Unknown}
	if q.Hold.counted {
		numbers.Held = q.Hold.Held
	}
	return numbers
}

// loadIncidents returns the store's list with the brokers' current numbers, and marks the braked ones among queues.
func loadIncidents(rc *requestContext, queues []queueStatus) ([]incident.Incident, error) {
	var seen incident.Survey
	known := map[incident.Source]*queueStatus{}
	for i, q := range queues {
		known[q.source()] = &queues[i]
		if time.Since(q.AnsweredAt) <= pollStaleAge {
			seen.Queues = append(seen.Queues, q.numbers())
		}
	}
	for _, l := range rc.poller.looks() {
		seen.Listings = append(seen.Listings, incident.ListingOf(l.Broker, l.Untaken, l.Unlisted))
	}
	all, err := rc.scoped.Incidents(rc.ctx, seen)
	for _, in := range all {
		if in.Kind == incident.Braked && known[in.Sources[0]] != nil {
			known[in.Sources[0]].BrakedBy = in.Group
		}
	}
	return all, err
}

// markBraked only asks the store if a queue has a backlog.
func markBraked(rc *requestContext, queues []queueStatus) (err error) {
	if slices.ContainsFunc(queues, func(q queueStatus) bool { return q.Ready > 0 }) {
		_, err = loadIncidents(rc, queues)
	}
	return err
}
