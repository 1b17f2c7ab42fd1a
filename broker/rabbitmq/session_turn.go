package rabbitmq

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// The broker can lose a connection long before its client notices, as behind a load balancer or while the process is
// frozen. It then gives the prefetched messages to the next consumer. If they also ran here, old messages would follow
// newer ones. So the session treats its turn as a short lease, which each answer on its channel renews.

var _ optional.TurnConfirmer = (*session)(nil)

// turnLeaseTime is how long after a lost connection a message may still start. The next consumer needs about as long to
// get past its first ones. A handler that takes longer than this costs one round trip.
const turnLeaseTime = 100 * time.Millisecond

// turnLease is what a session knows of its turn.
type turnLease struct {
	mu      sync.Mutex
	began   time.Time     // when the last request was sent that the broker has answered
	renewed chan struct{} // closed when the open request has its answer; nil if there is none
}

// ConfirmTurn implements [optional.TurnConfirmer].
func (s *session) ConfirmTurn(ctx context.Context) {
	renewed, isValid := s.checkTurn()
	if isValid {
		return
	}
	select {
	case <-renewed:
	case <-s.ctx.Done():
	case <-ctx.Done():
		s.end(ctx.Err())
	}
}

// checkTurn starts a renewal once half of the lease is over, so that fast handlers never wait for one.
func (s *session) checkTurn() (renewed <-chan struct{}, isValid bool) {
	s.turn.mu.Lock()
	defer s.turn.mu.Unlock()
	age := time.Since(s.turn.began)
	if age >= turnLeaseTime/2 && s.turn.renewed == nil {
		s.turn.renewed = make(chan struct{})
		go s.renewTurn()
	}
	return s.turn.renewed, age < turnLeaseTime
}

func (s *session) renewTurn() {
	asked := time.Now()
	if err := s.withChannelLock(s.ctx, s.pingChannel); err != nil {
		s.requestFailed(err)
		return
	}
	s.turn.mu.Lock()
	defer s.turn.mu.Unlock()
	close(s.turn.renewed)
	s.turn.began, s.turn.renewed = asked, nil
}
