package console

import (
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/unstored"
	"github.com/holdfast-mq/holdfast/internal/rules/queuestate"
)

// findUnstored describes the failed messages of f that the store does not have, such as those that are held on a
// broker. The API returns them apart from the stored groups, whose counts stay as they are.
func (rc *requestContext) findUnstored(s *snapshot, f failures.Filter) (*unstored.Messages, error) {
	if _, err := s.loadStates(rc); err != nil {
		return nil, err
	}
	var states []queuestate.Status
	var inHolds int64
	for _, q := range s.queues {
		if q.Status != nil {
			states = append(states, *q.Status)
			inHolds += q.failedInHold()
		}
	}
	f = unstored.WithGroups(f, states, rc.queueNames()) // a topic in f also means its consumer groups
	var read *unstored.Read                             // without a complete read, the counts in the states are used
	if inHolds > 0 {
		if held := rc.awaitHeld(f, inHolds, &s.policy, heldCountWaitOfAPI); held.complete {
			read = &unstored.Read{HeldCount: held.HeldCount, MayLackHolds: true}
		}
	}
	return new(unstored.Of(f, states, rc.queueNames(), read)), nil
}
