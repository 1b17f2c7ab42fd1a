package failures

import (
	"context"
	"sync"
	"time"
)

// pollPace decides when a server polls the brokers about their queues: queuePollInterval after its last poll, or sooner
// if somebody waits for current numbers.
type pollPace struct {
	wake chan struct{} // has an element if a poll is wanted

	mu      sync.Mutex
	running bool
	endedAt time.Time     // of the last poll
	next    chan struct{} // closed when the poll that has not begun yet has ended
}

func newPollPace() *pollPace {
	return &pollPace{wake: make(chan struct{}, 1), next: make(chan struct{})}
}

// PollQueues has the server poll the brokers about their queues, unless its last poll is younger than maxAge. It waits
// until that poll is recorded, or ctx ends. With a maxAge of 0, the poll begins after the call, as it must after
// messages were moved. It is meant for the console.
func (s *Server) PollQueues(ctx context.Context, maxAge time.Duration) {
	p := s.incidents.pace
	p.mu.Lock()
	if maxAge > 0 && (p.running || time.Since(p.endedAt) < maxAge) {
		p.mu.Unlock()
		return
	}
	select {
	case p.wake <- struct{}{}:
	default:
	}
	ended := p.next
	p.mu.Unlock()
	select {
	case <-ended:
	case <-ctx.Done():
	}
}

// pollWhenDue is one run of the task that watches the queues. The first poll is due at once, and so is one that repeats
// a failed poll.
func (s *Server) pollWhenDue(ctx context.Context) error {
	if s.tasks.ErrorOf(taskWatchQueues) == nil {
		s.incidents.pace.awaitTurn(ctx)
	}
	defer s.incidents.pace.begin()()
	return s.incidents.watchQueues(ctx)
}

func (p *pollPace) awaitTurn(ctx context.Context) {
	p.mu.Lock()
	due := p.endedAt.Add(queuePollInterval)
	p.mu.Unlock()
	if pause := time.Until(due); pause > 0 {
		select {
		case <-time.After(pause):
		case <-p.wake:
		case <-ctx.Done():
		}
	}
}

// begin records that a poll begins, which answers all requests so far.
func (p *pollPace) begin() (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.wake:
	default:
	}
	ended := p.next
	p.next = make(chan struct{})
	p.running = true
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.running = false
		p.endedAt = time.Now()
		close(ended)
	}
}
