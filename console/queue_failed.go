package console

import (
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// keptMessages is what the store, or the temporary copy, has at this moment. A queue's state only has the last look of a server.
type keptMessages struct {
	bySource *queuestate.Stored
	byPlace  map[queueKey]int64
	copied   map[queueKey]failures.MirrorQueue // nil unless the console has a copy
}

func (rc *requestContext) keptMessages(backlogs []failures.Backlog) keptMessages {
	k := keptMessages{bySource: &queuestate.Stored{}, byPlace: map[queueKey]int64{}}
	for _, b := range backlogs {
		k.bySource.Add(incident.Source{Broker: b.Broker, Queue: b.Queue}, b.Place, b.Waiting)
		k.byPlace[queueKey{b.Broker, b.Place}] += b.Waiting
	}
	if rc.Mirror != nil {
		k.copied = map[queueKey]failures.MirrorQueue{}
		for _, q := range rc.Mirror.Status().Queues {
			k.copied[queueKey{q.Broker, q.Queue}] = q
		}
	}
	return k
}

// renew brings the number of a queue's failed messages up to date.
func (k keptMessages) renew(s *queuestate.Status) {
	parts := s.FailedParts
	parts.InStore = 0
	for place, waiting := range k.bySource.ByPlace(s.Source) {
		if k.copied == nil || !slices.Contains(s.DeadLetterQueues, place) {
			parts.InStore += waiting
		}
	}
	if k.copied != nil {
		parts.OnBroker = k.inOwnPlaces(s)
	}
	s.SetFailed(parts)
}

// inOwnPlaces prefers the copy, which knows of a replay at once, unless dead letters have come since it was read.
func (k keptMessages) inOwnPlaces(s *queuestate.Status) queues.FailedCount {
	counted := s.FailedParts.OnBroker
	var n int64
	outdated := false
	for _, place := range s.DeadLetterQueues {
		at := queueKey{s.Broker, place}
		n += k.byPlace[at] + unreadIn(k.copied[at])
		outdated = outdated || !k.copied[at].ReadAt.After(s.FailedParts.LastNewAt)
	}
	if outdated {
		n = max(n, counted.Failed)
	}
	own := queues.CountFailed(n)
	if counted.FailedAtLeast || !s.FailedParts.Listed {
		own.AddFailed(queues.CountFailed(queues.Uncounted))
	}
	return own
}

func unreadIn(q failures.MirrorQueue) int64 { return int64(max(q.Messages-q.Read, 0) + q.Newer) }

// total counts each failed message once, also those that belong to no queue with a state.
func (k keptMessages) total(all []queueStatus, untaken untakenQueues) (sum queues.FailedCount) {
	owned := map[queueKey]bool{}
	listed := false
	for _, q := range all {
		if q.Status == nil {
			continue
		}
		listed = listed || q.Status.FailedParts.Listed
		sum.AddFailed(q.Status.FailedParts.InHold)
		sum.AddFailed(q.Status.FailedParts.OnBroker)
		for _, place := range q.Status.DeadLetterQueues {
			owned[queueKey{q.Broker, place}] = true
		}
	}
	if !listed && len(untaken.Uncounted) > 0 { // as before the first look of serve
		sum.AddFailed(queues.CountFailed(queues.Uncounted))
	}
	for at, n := range k.byPlace {
		if k.copied == nil || !owned[at] {
			sum.AddFailed(queues.CountFailed(n))
		}
	}
	for _, q := range untaken.Queues {
		if at := (queueKey{q.Broker, q.Queue}); !owned[at] && (k.copied == nil || k.byPlace[at] == 0) {
			sum.AddFailed(queues.CountFailed(q.Messages))
		}
	}
	return sum
}
