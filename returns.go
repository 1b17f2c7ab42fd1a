package holdfast

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// returns are the messages of one queue that go back to it by a copy, from all consumers of this process. The copy can
// reach any of them at once. If it crashed the process before its original was acknowledged, the message would double
// with each crash. So no handler starts in the meantime.
//
// Where the broker's counter is the attempt, a plain release is a return, too. If a handler crashed the process before the
// broker had heard of the release, both messages would come back together after their lease.
type returns struct {
	mu    sync.Mutex
	open  int
	moved time.Time     // when the last of them began or ended
	none  chan struct{} // closed when there are none any more
}

// returning reports whether the job's settlement counts among the returns.
func (j *job) returning() bool {
	return j.decision.fate == broker.FateRelease && (j.decision.stamped || j.facts.counted)
}

func (r *returns) begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == 0 {
		r.none = make(chan struct{})
	}
	r.open++
	r.moved = time.Now()
}

func (r *returns) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open--
	r.moved = time.Now()
	if r.open == 0 {
		close(r.none)
	}
}

// wait returns a channel that is closed when no returns are left, and how long to wait for it. The limit keeps callers
// from waiting for a broker that stores nothing.
func (r *returns) wait() (none <-chan struct{}, most time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == 0 {
		return nil, 0
	}
	return r.none, aloneFor - time.Since(r.moved)
}

// awaitReturns waits until no message of this queue is on its way back.
func (d *dispatcher) awaitReturns(ctx context.Context) error {
	for d.consumer.copies.taken() {
		none, most := d.consumer.returns.wait()
		if most <= 0 {
			return nil
		}
		select {
		case <-none:
		case <-time.After(most):
		case <-d.stint.session.Done():
			return d.stint.session.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
