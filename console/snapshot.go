package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/advice"
)

// snapshot holds the state of the user's queues for one request, and the advisor that is based on it.
type snapshot struct {
	queues  []queue
	advisor *advice.Advisor
}

// situation also returns the store's status, from which the snapshot is built.
func (v *visit) situation() (*snapshot, failures.Status, error) {
	status, err := v.mine.Status(v.ctx)
	if err != nil {
		return nil, status, err
	}
	advisor, err := advice.Load(v.ctx, v.mine, &status)
	queues := v.survey.queues(status.Backlogs, v.mine)
	advisor.Queues = adviceQueues(queues)
	return &snapshot{queues: queues, advisor: &advisor}, status, err
}

func adviceQueues(queues []queue) []advice.Queue {
	all := make([]advice.Queue, len(queues))
	for i, q := range queues {
		all[i] = advice.Queue{
			Broker: q.Broker, Name: q.Name, Consumers: q.Consumers, Ready: q.Ready,
			Releases: q.Releases, ReleasesAt: q.looked, HoldEndsAt: q.Hold.Returns,
		}
	}
	return all
}
