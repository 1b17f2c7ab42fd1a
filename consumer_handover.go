package holdfast

// On a broker with partitions, a consumer that cannot work blocks its share of the queue. So it hands that over: it ends its
// session, and the next one joins the group only when there is reason to try again.

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const (
	// handoverAfter and its jitter end before failoverTime, when messages would go into holds. The jitter lets consumers that
	// fail together leave one by one, so that the last sees no peer and stays.
	handoverAfter  = 24 * time.Second
	handoverJitter = 4 * time.Second

	peerCheckInterval = 5 * time.Second

	// serviceStartTime is how long a service may take to answer before that is reported as an outage.
	serviceStartTime = 3 * time.Second
)

var (
	errHandover = errors.New("holdfast: this consumer cannot work, and has left its group so that the other members get its partitions")
	errNotReady = errors.New("the service does not answer, so this consumer does not join its group yet")
)

// sicknessWatch decides when a session hands over. Run's goroutine owns it.
type sicknessWatch struct {
	session *consumerSession
	done    int64     // the consumer's successes at the last look
	dueAt   time.Time // zero while the consumer works
}

// check returns errHandover when it is time. The last member stays, which also keeps the group's offsets from expiring.
func (w *sicknessWatch) check(ctx context.Context) error {
	c := w.session.consumer
	member, owns := w.session.driver.(optional.Member)
	if !owns {
		return nil
	}
	done := c.counts.snapshot().Done
	succeeded := done != w.done
	w.done = done
	if succeeded {
		c.withCondition(func(m *condition.Machine, _ time.Time) { m.Succeeded() })
	}
	switch {
	case succeeded, !w.session.isSick(), !member.Joined():
		w.dueAt = time.Time{}
	case w.dueAt.IsZero():
		w.dueAt = time.Now().Add(handoverAfter + rand.N(handoverJitter))
	case time.Until(w.dueAt) < copyPollInterval:
		wait.Sleep(ctx, time.Until(w.dueAt)) // consumers that started together also poll together
		w.dueAt = time.Now().Add(peerCheckInterval)
		if w.session.isSick() && lookAtPeers(ctx, member).Members > 0 {
			return errHandover
		}
	}
	return nil
}

// isSick reports whether an outage or the brake keeps the consumer from working. A pause is its owner's choice.
func (s *consumerSession) isSick() bool {
	return askCondition(s.consumer, func(m *condition.Machine, _ time.Time) bool { return m.IsSick() }) || s.strict.holdsForOutage()
}

// lookAtPeers finds none if the broker does not answer. The consumer then keeps its partitions, or tries to join.
func lookAtPeers(ctx context.Context, member optional.Member) optional.Peers {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	peers, err := member.Peers(ctx)
	if err != nil {
		return optional.Peers{}
	}
	return peers
}

// finishHandover lets the running handlers finish, before the session is closed.
func (s *consumerSession) finishHandover() {
	c := s.consumer
	s.pauseFlow()
	_ = s.awaitInFlight(c.handlerCtx, 0, c.cfg.Grace) // the end of the session gives back the rest
	c.withCondition((*condition.Machine).Left)
}

// goesToNextOwner reports whether a message that has met an outage goes back as it is, and so keeps its place in its partition.
func (j *job) goesToNextOwner(r handlerResult) bool {
	s := j.session
	return r.isOutage() && s.handingOver.Load() && askCondition(s.consumer, func(m *condition.Machine, _ time.Time) bool { return m.KeepsPlace(j.delivery.Message().ID) })
}

// awaitReturn keeps a consumer that has handed over out of its group, while a try would only disturb the others.
func (s *consumerSession) awaitReturn(ctx context.Context) error {
	c := s.consumer
	member, owns := s.driver.(optional.Member)
	if !owns || !c.condition.view().absent {
		return nil
	}
	began := time.Now()
	first := lookAtPeers(ctx, member)
	for peers := first; ; peers = lookAtPeers(ctx, member) {
		peersWork := peers.Progress-first.Progress > c.probesWithin(time.Since(began))*int64(peers.Members)
		c.withCondition(func(m *condition.Machine, now time.Time) { m.ConsiderReturn(peers.Members, peersWork, now) })
		view := c.condition.view()
		if !view.absent {
			return ctx.Err()
		}
		select {
		case <-time.After(peerCheckInterval):
		case <-view.haltsChanged:
		case <-s.driver.Done():
			return s.driver.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// probesWithin returns how many messages a braked peer takes in that time.
func (c *Consumer) probesWithin(d time.Duration) int64 {
	if c.condition.view().BrakedBy == "" || c.cfg.Brake.Probe == 0 {
		return 0
	}
	return int64(d/c.cfg.Brake.Probe) + 1
}

// awaitService begins an outage if the caller of Run has a probe for its service, and that fails.
func (s *consumerSession) awaitService(ctx context.Context) {
	ready := optional.Ready(ctx)
	if _, owns := s.driver.(optional.Member); !owns || ready == nil || s.consumer.halted() {
		return
	}
	starting, cancel := context.WithTimeout(ctx, serviceStartTime)
	defer cancel()
	for !dependencyIsUp(starting, ready) {
		if !wait.Sleep(starting, initialBackoff) {
			if ctx.Err() == nil {
				s.consumer.beginOutage(errNotReady, ready)
			}
			return
		}
	}
}
