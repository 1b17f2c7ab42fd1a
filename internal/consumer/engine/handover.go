package engine

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// On Kafka, each partition has one reader. So a consumer whose calls all fail or hang blocks its partitions, although
// another replica might work. This file hands them over: the consumer ends its session, which leaves the group, and it
// attaches again, that is, opens a new session. That session joins the group only when there is reason to. Package
// condition decides when.

// hangingGrace is the longest that a handover waits for running handlers if their calls hang.
const hangingGrace = 2 * time.Second

var errHandover = errors.New("holdfast: this consumer makes no progress, and has left its group so that the other members get its partitions; it attaches again at once, but joins later")

// checkHandover returns errHandover if the consumer should leave its group now. It is called about once a second.
func (s *consumerSession) checkHandover(ctx context.Context) error {
	member, isGroupMember := s.driver.(optional.Member)
	if !isGroupMember {
		return nil
	}
	joined := member.Joined()
	// HandoverDue schedules or cancels a handover, and returns its time.
	due := askCondition(s.consumer, func(m *condition.Machine, now time.Time) time.Time { return m.HandoverDue(joined, rand.Float64(), now) })
	if due.IsZero() || time.Until(due) >= copyPollInterval { // not due before the next call, which is that far off
		return nil
	}
	if left := time.Until(due); left > 0 {
		// due has a random part, so that replicas do not all leave at once. Replicas that started together run this
		// check at the same moments, so only waiting for the exact time keeps them apart.
		wait.Sleep(ctx, left)
	}
	peers := readPeers(ctx, member)
	if askCondition(s.consumer, func(m *condition.Machine, now time.Time) bool { return m.ShouldLeave(peers, now) }) {
		return errHandover
	}
	return nil
}

// readPeers asks the broker about the other members of the group. If that fails, the result shows none: the consumer
// then keeps its partitions, or tries to join.
func readPeers(ctx context.Context, member optional.Member) condition.Peers {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	peers, err := member.Peers(ctx)
	if err != nil {
		return condition.Peers{}
	}
	return condition.Peers(peers)
}

// finishHandover lets the running handlers finish, before the session is closed.
func (s *consumerSession) finishHandover() {
	c := s.consumer
	s.pauseFlow()
	grace := c.cfg.Grace
	if askCondition(c, func(m *condition.Machine, _ time.Time) bool { return m.Hangs() }) {
		grace = min(grace, hangingGrace)
	}
	_ = s.awaitInFlight(c.handlerCtx, 0, grace) // until none is left; the session's end gives back the rest
	c.withCondition((*condition.Machine).Left)
}

// awaitRejoin keeps a consumer that has handed over its partitions out of the group, for as long as joining would only
// disturb the members that work. For any other consumer it returns at once.
func (s *consumerSession) awaitRejoin(ctx context.Context) error {
	c := s.consumer
	member, isGroupMember := s.driver.(optional.Member)
	if !isGroupMember || !c.condition.view().absent {
		return nil
	}
	for {
		peers := readPeers(ctx, member)
		c.withCondition(func(m *condition.Machine, now time.Time) { m.ConsiderReturn(peers, now) })
		view := c.condition.view()
		if !view.absent {
			return ctx.Err()
		}
		select {
		case <-time.After(condition.PeerCheckInterval):
		case <-view.haltsChanged: // a halt, such as a pause or an outage, has begun or ended
		case <-s.driver.Done():
			return s.driver.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// joinsWhilePaused reports whether a replica that starts in an operator's pause must join its group. After a rollout the
// group would otherwise be empty, and its offsets would expire.
func (s *consumerSession) joinsWhilePaused() bool {
	_, isGroupMember := s.driver.(optional.Member)
	return isGroupMember && s.consumer.pausedByOperator()
}
