package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
)

// snapshot holds the state of the user's queues for one request, and the advisor that is based on it.
type snapshot struct {
	queues  []queueStatus
	advisor *advice.Advisor
	kept    *contents.Kept
	policy  failures.Policy

	incidents []placedIncident // set by loadStates
}

// loadSnapshot also returns the store's status, from which the snapshot is built.
func (rc *requestContext) loadSnapshot() (*snapshot, failures.Status, error) {
	status, err := rc.scoped.Status(rc.ctx)
	if err != nil {
		return nil, status, err
	}
	s, err := newSnapshot(rc, &status, rc.poller.queues(status.Backlogs, rc.scoped))
	return s, status, err
}

// snapshotOfQueue has only the queue of one message, so it needs no backlogs.
func (rc *requestContext) snapshotOfQueue(status *failures.Status, m *failures.Summary) (*snapshot, error) {
	if m.State != failures.Waiting { // it gets no advice
		return newSnapshot(rc, status, nil)
	}
	own := rc.scoped.WithinSources(func(in failures.Source) bool { return in.Broker == m.Broker && in.Queue == m.Queue })
	return newSnapshot(rc, status, rc.poller.queues([]failures.Backlog{{Broker: m.Broker, Queue: m.Queue}}, own))
}

func newSnapshot(rc *requestContext, status *failures.Status, queues []queueStatus) (*snapshot, error) {
	s := &snapshot{queues: queues, kept: rc.keptMessages(status.Backlogs), policy: status.Policy}
	if err := s.markBraked(rc); err != nil {
		return nil, err
	}
	advisor, err := advice.Load(rc.ctx, rc.scoped, status)
	advisor.Queues = adviceQueues(s.queues)
	s.advisor = &advisor
	return s, err
}

func adviceQueues(queues []queueStatus) []advice.Queue {
	all := make([]advice.Queue, len(queues))
	for i, q := range queues {
		all[i] = advice.Queue{
			Broker: q.Broker, Name: q.Name, Consumers: q.Consumers, Ready: q.Ready, Braked: q.BrakedBy != "",
			Releases: q.Releases, ReleasesAt: q.releasesAt, HoldEndsAt: q.Hold.Returns, Held: q.Hold.Held,
		}
	}
	return all
}
