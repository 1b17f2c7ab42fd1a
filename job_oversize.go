package holdfast

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

var errNoRoomForCopy = errors.New("a message is too large for a copy, and waits in the consumer for its next attempt")

// oversizeDelivery is a later attempt of a message for which no copy fits. Like an [attemptDelivery], it has its own Message.
type oversizeDelivery struct {
	broker.Delivery
	message Message
	since   time.Time // when its first attempt here began
}

func (d *oversizeDelivery) Message() *Message { return &d.message }

// dueRetries hands such messages to the dispatcher when their delay is over.
type dueRetries struct {
	count atomic.Int32 // of the senders on jobs
	jobs  chan *job
}

// mayRetryUncopied reports whether the attempts of a delivery may be counted in memory. A redelivered message may have
// spent them already. A single active consumer could make room beside it only by handing the queue over.
func (s *consumerSession) mayRetryUncopied(f broker.Facts) bool {
	return !f.Redelivered && !s.caps.Attempts && !s.caps.SingleActive
}

// retryUncopied keeps the delivery open for the delay of its retry, and reports whether it may. Meanwhile the message
// counts as a refused copy, so it takes up no prefetch and nobody waits for it. The counters treat each attempt as a delivery.
func (j *job) retryUncopied() bool {
	if j.decision.fate != broker.FateDelay || !j.input.canKeep || j.cause == nil {
		return false
	}
	c, now := j.session.consumer, time.Now()
	delay := max(j.decision.wait, j.retryAfter)
	if delay > c.keepLimit()-now.Sub(j.keptSince()) {
		return false
	}
	j.decision.wait = delay
	j.driverFacts.Capture = newCapture(j, now)
	j.beginCopyWait(now)
	j.refusals++
	c.copies.addRefused(j.refusals == 1, errNoRoomForCopy)
	j.reportReplayOutcome()
	c.counts.addReceived()
	c.counts.addSettled(broker.FateDelay)
	j.emitFate()
	j.session.bypassStuckCopies()
	c.wg.Go(j.awaitNextAttempt)
	return true
}

// defaultKeepLimit stays below RabbitMQ's consumer timeout of 30 minutes.
const defaultKeepLimit = 25 * time.Minute

// keepLimit is how long a message may stay here for its retries, before the broker would take it back.
func (c *Consumer) keepLimit() time.Duration {
	if learned := c.timeouts.attemptLimit(); learned > 0 {
		return learned
	}
	return defaultKeepLimit
}

func (j *job) keptSince() time.Time {
	if d, ok := j.delivery.(*oversizeDelivery); ok {
		return d.since
	}
	return j.settleStart.Add(-j.took)
}

func (j *job) awaitNextAttempt() {
	s := j.session
	if wait.Sleep(s.stopCtx, j.decision.wait) {
		s.due.count.Add(1)
		s.consumer.wakeDispatcher()
		select {
		case s.due.jobs <- j:
			return
		case <-s.stopCtx.Done():
		}
	}
	j.recordFate(broker.FateRelease) // the end of the session gives it back
}

// dispatchDueRetry dispatches the next attempt of a message that has waited here.
func (d *dispatcher) dispatchDueRetry(ctx context.Context) error {
	select {
	case j := <-d.session.due.jobs:
		d.session.due.count.Add(-1)
		j.endCopyWait()
		return d.dispatch(ctx, j.nextAttempt())
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (j *job) nextAttempt() *job {
	c := j.driverFacts.Capture
	d := &oversizeDelivery{Delivery: j.delivery, message: *j.delivery.Message(), since: j.keptSince()}
	d.message.Attempt = c.Attempt
	d.message.Redelivered = true
	next := &job{session: j.session, delivery: d, driverFacts: broker.Facts{Capture: c, Crashes: c.Crashes, Oversize: true}}
	next.input = newDecisionInput(&d.message, next.driverFacts, j.session.caps)
	next.input.canKeep = true
	return next
}
