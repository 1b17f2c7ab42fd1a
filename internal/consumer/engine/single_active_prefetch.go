package engine

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// A single active consumer that takes one message at a time waits a round trip for each. This file lets it prefetch,
// where the driver supports that. Three rules keep that safe:
//
//   - A session that prefetches does not pause or requeue, since the next consumer would overtake its messages. It
//     ends instead, which returns them all in one step, in their order, and counts a crash for each.
//   - Only messages that were never delivered are prefetched. A session starts without a prefetch, and waits for its
//     turn without one. So no message gets more than one such count, whatever crashes and deploys follow.
//   - A prefetched message starts only while the queue is known to be ours: see dispatcher.confirmTurn.

// maxRaisedPrefetchWait is how long a full prefetch may take to be handled. Slower handlers would gain little.
const maxRaisedPrefetchWait = 10 * time.Second

// errPrefetchEnded ends a session in which nothing has failed, so the next one starts at once.
var errPrefetchEnded = errors.New("holdfast: the session ends to return its prefetched messages")

// raisedPrefetch is the state of a single active consumer's prefetch. Any goroutine may use it.
type raisedPrefetch struct {
	on       atomic.Bool
	released atomic.Bool // a message waits to go back with the end of the session
}

// canRaisePrefetch reports whether the session is a single active consumer that may come to prefetch. The limit on
// crashes must leave room for the one that a message can get without having run.
func (s *consumerSession) canRaisePrefetch() bool {
	cfg := &s.consumer.cfg
	raiser, ok := s.driver.(optional.PrefetchRaiser)
	runsInQueueOrder := cfg.Concurrency == 1 && cfg.OrderBy == nil
	return ok && raiser.CanRaisePrefetch() && runsInQueueOrder && cfg.Prefetch > 1 && s.policy.Crashes >= minCrashesForGrowth
}

// singleActiveMode is [dispatcher.modeFor] for a single active consumer. The prefetch can only be raised after a
// message has run, so it leaves that to j.
func (d *dispatcher) singleActiveMode(j *job, pastCrashes bool) flowMode {
	// The broker sends the messages that came back first. So all that follow a new one are new too.
	isNew := !j.driverFacts.Redelivered
	if d.mode == flowPrefetch && !isNew {
		return flowPaused
	}
	provesActiveRole := j.flow == d.flow // a message of an earlier flow does not
	if d.mode == flowNoPrefetch && isNew && pastCrashes && provesActiveRole && d.shouldRaisePrefetch() {
		j.beforeAck = d.raisePrefetch
	}
	return d.mode
}

// shouldRaisePrefetch reports whether a full prefetch would be handled soon and fit the memory, and no failed message
// waits for its copy.
func (d *dispatcher) shouldRaisePrefetch() bool {
	s, c := d.session, d.consumer
	if !s.canRaisePrefetch() {
		return false
	}
	isFast := c.rate.Get() == 0 && c.prefetchWait() < maxRaisedPrefetchWait && s.prefetchEndsInTime()
	fitsMemory := d.adaptive == nil || !d.adaptive.sizer.IsTooLarge()
	return isFast && fitsMemory && c.copies.Count() == 0
}

// raisePrefetch starts flowPrefetch. It may use the dispatcher's state, since that waits for its one handler.
func (d *dispatcher) raisePrefetch() {
	d.session.raised.on.Store(true)
	d.setMode(flowPrefetch)
	size := d.choosePrefetch()
	d.consumer.copies.StartPrefetch(size)
	ctx, cancel := context.WithTimeout(d.consumer.shutdownCtx, requestTimeout)
	defer cancel()
	raiser := d.session.driver.(optional.PrefetchRaiser) // canRaisePrefetch has checked that
	if err := raiser.RaisePrefetch(ctx, size); err != nil {
		d.session.fail(err)
	}
}

// raisedPrefetchMustEnd reports whether a message waits to go back, or the bodies have become too large or the handler
// too slow for the prefetch.
func (d *dispatcher) raisedPrefetchMustEnd() bool {
	s := d.session
	return s.raised.on.Load() && (s.raised.released.Load() || d.adaptive.mustResize() || !s.prefetchEndsInTime())
}

// endRaisedPrefetch returns the error that ends the session. It first waits for the copies that the broker may yet
// store, even through an alarm, because their originals would otherwise run again.
func (d *dispatcher) endRaisedPrefetch(ctx context.Context) error {
	const poll = 10 * time.Millisecond
	for d.consumer.copies.Unanswered() > 0 && d.session.driver.Err() == nil {
		if !wait.Sleep(ctx, poll) {
			return ctx.Err()
		}
	}
	return errPrefetchEnded
}

// sendSettlement hands a settlement to the driver. With a raised prefetch, it leaves a plain release to the end of the
// session instead, because the broker would send the message again behind the prefetched ones.
func (j *job) sendSettlement(settlement broker.Settlement) {
	s := j.session
	if settlement.Fate != broker.FateRelease || settlement.Capture != nil || !s.raised.on.Load() {
		j.delivery.Settle(settlement, j.onSettled)
		return
	}
	s.raised.released.Store(true)
	s.consumer.wakeDispatcher()
	j.onSettled(nil)
}
