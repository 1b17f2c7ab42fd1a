package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// keptMessages describes what the store, or the temporary copy, has at this moment.
func (rc *requestContext) keptMessages(backlogs []failures.Backlog) *contents.Kept {
	k := &contents.Kept{}
	for _, b := range backlogs {
		k.Add(contents.Backlog(b))
	}
	if rc.Mirror != nil {
		k.Copies = map[incident.Source]contents.Copy{}
		for _, q := range rc.Mirror.Status().Queues {
			k.Copies[incident.Source{Broker: q.Broker, Queue: q.Queue}] = contents.Copy{Unread: int64(unreadIn(q)), Live: int64(q.Live), ReadAt: q.ReadAt}
		}
	}
	return k
}

func unreadIn(q failures.MirrorQueue) int { return max(q.Messages-q.Read-q.Live, 0) + q.Newer }

// failedInAll needs the snapshot's states.
func (s *snapshot) failedInAll(untaken untakenQueues) queues.FailedCount {
	var states []*queuestate.Status
	for _, q := range s.queues {
		if q.Status != nil {
			states = append(states, q.Status)
		}
	}
	var others []contents.Untaken
	for _, q := range untaken.Queues {
		others = append(others, contents.Untaken{Source: incident.Source{Broker: q.Broker, Queue: q.Queue}, Messages: q.Messages, MayBeLive: q.MayBeLive})
	}
	return s.kept.Total(states, others, len(untaken.Uncounted) > 0)
}
