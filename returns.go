package holdfast

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// pendingRequeues are the messages of one queue that go back to it by a copy, from all consumers of this process. The copy can
// reach any of them at once. If it crashed the process before its original was acknowledged, the message would double
// with each crash. So no handler starts in the meantime.
//
// Where the broker's counter is the attempt, a plain release is a return, too. If a handler crashed the process before the
// broker had heard of the release, both messages would come back together after their lease.
type pendingRequeues struct {
	mu        sync.Mutex
	count     int
	changedAt time.Time     // when the last of them began or ended
	drained   chan struct{} // closed when there are none any more
}

// isTrackedRequeue reports whether the job's settlement counts among the returns.
func (j *job) isTrackedRequeue() bool {
	return j.decision.fate == broker.FateRelease && (j.decision.stamped || j.input.brokerCounts)
}

func (r *pendingRequeues) begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count == 0 {
		r.drained = make(chan struct{})
	}
	r.count++
	r.changedAt = time.Now()
}

func (r *pendingRequeues) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count--
	r.changedAt = time.Now()
	if r.count == 0 {
		close(r.drained)
	}
}

// wait returns a channel that is closed when no returns are left, and how long to wait for it. The limit keeps callers
// from waiting for a broker that stores nothing.
func (r *pendingRequeues) wait() (none <-chan struct{}, most time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count == 0 {
		return nil, 0
	}
	return r.drained, isolationTimeout - time.Since(r.changedAt)
}

// awaitRequeues waits until no message of this queue is on its way back.
func (d *dispatcher) awaitRequeues(ctx context.Context) error {
	for d.consumer.copies.brokerAccepts() {
		none, most := d.consumer.requeues.wait()
		if most <= 0 {
			return nil
		}
		select {
		case <-none:
		case <-time.After(most):
		case <-d.session.driver.Done():
			return d.session.driver.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
