package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// A queue's state counts its failed messages as of the last poll of holdfast serve. A replay may have removed some
// since. So pages count again, with what the store has now. Package contents does the sums.

// failedInStore describes the failed messages that the store has at this moment. For a temporary copy, it also says
// what the copy lacks of each queue.
func (rc *requestContext) failedInStore(backlogs []failures.Backlog) *contents.Kept {
	kept := &contents.Kept{}
	for _, b := range backlogs {
		kept.Add(contents.Backlog(b))
	}
	if rc.Mirror != nil {
		kept.Copies = map[incident.Source]contents.Copy{}
		for _, q := range rc.Mirror.Status().Queues {
			copied := incident.Source{Broker: q.Broker, Queue: q.Queue}
			kept.Copies[copied] = contents.Copy{Unread: int64(countMissingFromCopy(q)), Live: int64(q.Live), ReadAt: q.ReadAt}
		}
	}
	return kept
}

// countMissingFromCopy counts the messages of a queue that the copy lacks: those that the last read has missed, and
// newer ones. It does not count the Live ones, which that read has left out because they may be ordinary work.
func countMissingFromCopy(q failures.MirrorQueue) int {
	return max(q.Messages-q.Read-q.Live, 0) + q.Newer
}

// failedInAll counts the failed messages of all the user's queues, also in the failure queues that the store does not
// take. Call it after [snapshot.loadStates].
func (s *snapshot) failedInAll(untaken untakenQueues) queues.FailedCount {
	var states []*queuestate.Status
	for _, q := range s.queues {
		if q.Status != nil {
			states = append(states, q.Status)
		}
	}
	var inUntakenQueues []contents.Untaken
	for _, q := range untaken.Queues {
		inUntakenQueues = append(inUntakenQueues, contents.Untaken{Source: incident.Source{Broker: q.Broker, Queue: q.Queue}, Messages: q.Messages, MayBeLive: q.MayBeLive})
	}
	mayLackQueues := len(untaken.Uncounted) > 0
	return s.storedFailures.Total(states, inUntakenQueues, mayLackQueues)
}
