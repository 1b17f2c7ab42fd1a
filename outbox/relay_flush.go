package outbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// flushInterval is how often Flush checks the dispatcher's state.
const flushInterval = 10 * time.Millisecond

// Flush waits until the relay has tried to publish the rows in its lanes that were committed before the call. Call it
// before you stop the relay, so that they need not wait for the next one. It does not wait for rows that are delayed, or that
// the broker has refused.
//
// Give ctx a deadline: an outage, a missing destination or a steady stream of new rows keeps Flush waiting. Its error means
// only that rows may still wait in the outbox.
func (r *Relay) Flush(ctx context.Context) error {
	earlierPolls := r.polls.Load()
	select {
	case r.pollNow <- struct{}{}:
	default:
	}
	for {
		r.mu.Lock()
		snapshot := r.snapshot
		r.mu.Unlock()
		switch {
		case snapshot.stopped:
			return errors.New("relay: it has stopped, so rows may still wait")
		case snapshot.flushedPoll > earlierPolls, snapshot.standsBy:
			return nil
		case !wait.Sleep(ctx, flushInterval):
			return fmt.Errorf("relay: rows may still wait: %w", ctx.Err())
		}
	}
}

// flushedPoll returns the sequence number of the last successful poll, once the relay has tried all the new rows that
// polls have found. Until then it returns 0.
func (d *dispatcher) flushedPoll() int64 {
	var pending laneSet
	d.publishers.each(func(pub *destinationPublisher) { pending |= pub.pending.fresh })
	unfinished := d.leases.matching(func(l *lane) bool { return l.needsPoll() || pending.has(l.lease.Lane) })
	if d.activeBatches > 0 || len(unfinished) > 0 {
		return 0
	}
	return d.lastPoll
}
