package holdfast

// On a broker with partitions, a consumer that cannot work blocks its share of the queue. So it hands that over: it ends its
// session, and the next one joins the group only when there is reason to try again.

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

const (
	// handoverAfter and its jitter end before failoverTime, when messages would go into holds. The jitter lets consumers that
	// fail together leave one by one, so that the last sees no peer and stays.
	handoverAfter  = 24 * time.Second
	handoverJitter = 4 * time.Second

	peerCheckInterval = 5 * time.Second

	// A consumer that needs a message to find out whether it works again stays away for firstAbsence, then twice as long,
	// up to maxAbsence. While its peers make no progress either, it waits for idleAbsence.
	firstAbsence = time.Minute
	maxAbsence   = 10 * time.Minute
	idleAbsence  = time.Hour

	// serviceStartTime is how long a service may take to answer before that is reported as an outage.
	serviceStartTime = 3 * time.Second

	maxHandedOver = 10_000
)

var (
	errHandover = errors.New("holdfast: this consumer cannot work, and has left its group so that the other members get its partitions")
	errNotReady = errors.New("the service does not answer, so this consumer does not join its group yet")
)

// handoverState lasts across sessions.
type handoverState struct {
	mu         sync.Mutex
	inRow      int             // handovers without a success in between
	away       *absence        // nil unless the next join has to wait
	handedOver map[string]bool // the ids of messages that went back without spending a lap
}

// absence is read-only.
type absence struct {
	since    time.Time
	atLeast  time.Duration
	released <-chan struct{} // of the brake, or nil
}

func (h *handoverState) beginAbsence(released <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.away = &absence{time.Now(), wait.Backoff(h.inRow, firstAbsence, maxAbsence), released}
	h.inRow++
}

func (h *handoverState) recordSuccess() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inRow = 0
}

func (h *handoverState) absence() *absence {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.away
}

func (h *handoverState) endAbsence() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.away = nil
}

// isFirstFor is false for a message that met an earlier handover here. It may bring the dependency down, and must spend laps.
func (h *handoverState) isFirstFor(id string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.handedOver == nil || len(h.handedOver) >= maxHandedOver {
		h.handedOver = map[string]bool{}
	}
	first := !h.handedOver[id]
	h.handedOver[id] = true
	return first
}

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
		c.handover.recordSuccess()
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
	c := s.consumer
	waiting, _ := c.shortOutage.state()
	return waiting > 0 || c.outage.active() != nil || c.brake.active() != nil || s.strict.holdsForOutage()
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
	c.shortOutage.restart()
	if c.outage.active() == nil { // an outage has a probe that says when it is over
		c.handover.beginAbsence(c.brake.active())
	}
}

// goesToNextOwner reports whether a message that has met an outage goes back as it is, and so keeps its place in its partition.
func (j *job) goesToNextOwner(r handlerResult) bool {
	s := j.session
	return r.isOutage() && s.handingOver.Load() && s.consumer.handover.isFirstFor(j.delivery.Message().ID)
}

// awaitReturn keeps a consumer that has handed over out of its group, while a try would only disturb the others.
func (s *consumerSession) awaitReturn(ctx context.Context) error {
	c := s.consumer
	member, owns := s.driver.(optional.Member)
	away := c.handover.absence()
	if !owns || away == nil {
		return nil
	}
	began := time.Now()
	first := lookAtPeers(ctx, member)
	worthTrying := func(peers optional.Peers) bool {
		peersWork := peers.Progress-first.Progress > c.probesWithin(time.Since(began))*int64(peers.Members)
		return peers.Members == 0 || peersWork && time.Since(away.since) >= away.atLeast || time.Since(away.since) >= idleAbsence
	}
	for over := worthTrying(first); !over; {
		select {
		case <-time.After(peerCheckInterval):
			over = worthTrying(lookAtPeers(ctx, member))
		case <-away.released:
			over = true
		case <-s.driver.Done():
			return s.driver.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	c.handover.endAbsence()
	return ctx.Err()
}

// probesWithin returns how many messages a braked peer takes in that time.
func (c *Consumer) probesWithin(d time.Duration) int64 {
	if c.brake.active() == nil || c.cfg.Brake.Probe == 0 {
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
