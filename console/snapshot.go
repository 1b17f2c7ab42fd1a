package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
)

// snapshot is what one request knows about the user's queues. It begins with the brokers' numbers and the store's
// counts. [snapshot.loadStates] adds each queue's state, such as "stuck" or "failing".
type snapshot struct {
	queues         []queueStatus
	advisor        *advice.Advisor // says what to do about a group of failed messages, such as to replay it
	storedFailures *contents.Kept  // the failed messages that the store has now
	policy         failures.Policy // the store's settings, such as the values to hide

	incidents []overviewIncident // set by loadStates
}

// loadSnapshot returns a snapshot of all the user's queues, and the store's status from which it is built.
func (rc *requestContext) loadSnapshot() (*snapshot, failures.Status, error) {
	status, err := rc.scopedStore.Status(rc.ctx)
	if err != nil {
		return nil, status, err
	}
	s, err := newSnapshot(rc, &status, rc.poller.queues(status.Backlogs, rc.scopedStore))
	return s, status, err
}

// snapshotOfQueue returns a snapshot with only the queue in which one message has failed, for the advice on that
// message's page. status need not have its Backlogs.
func (rc *requestContext) snapshotOfQueue(status *failures.Status, m *failures.Summary) (*snapshot, error) {
	if m.State != failures.Waiting { // a plan has dealt with it, so it gets no advice
		return newSnapshot(rc, status, nil)
	}
	ofQueue := rc.scopedStore.WithinSources(func(source failures.Source) bool { return source.Broker == m.Broker && source.Queue == m.Queue })
	// The empty backlog makes the poller list the queue, even if it is not a known source queue.
	return newSnapshot(rc, status, rc.poller.queues([]failures.Backlog{{Broker: m.Broker, Queue: m.Queue}}, ofQueue))
}

func newSnapshot(rc *requestContext, status *failures.Status, queues []queueStatus) (*snapshot, error) {
	s := &snapshot{queues: queues, storedFailures: rc.failedInStore(status.Backlogs), policy: status.Policy}
	if err := s.loadStatesOfBackloggedQueues(rc); err != nil {
		return nil, err
	}
	advisor, err := advice.Load(rc.ctx, rc.scopedStore, status)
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
