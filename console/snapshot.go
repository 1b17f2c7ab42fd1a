package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/advice"
)

// snapshot holds the state of the user's queues for one request, and the advisor that is based on it.
type snapshot struct {
	queues  []queueStatus
	advisor *advice.Advisor
}

// loadSnapshot also returns the store's status, from which the snapshot is built.
func (rc *requestContext) loadSnapshot() (*snapshot, failures.Status, error) {
	status, err := rc.scoped.Status(rc.ctx)
	if err != nil {
		return nil, status, err
	}
	advisor, err := advice.Load(rc.ctx, rc.scoped, &status)
	queues := rc.poller.queues(status.Backlogs, rc.scoped)
	advisor.Queues = adviceQueues(queues)
	return &snapshot{queues: queues, advisor: &advisor}, status, err
}

func adviceQueues(queues []queueStatus) []advice.Queue {
	all := make([]advice.Queue, len(queues))
	for i, q := range queues {
		all[i] = advice.Queue{
			Broker: q.Broker, Name: q.Name, Consumers: q.Consumers, Ready: q.Ready,
			Releases: q.Releases, ReleasesAt: q.releasesAt, HoldEndsAt: q.Hold.Returns,
		}
	}
	return all
}
