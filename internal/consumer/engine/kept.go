package engine

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
)

// A failed message normally waits for its next attempt in the broker, as a copy in a delay queue. Apart from
// StrictOrder, two cases keep the message in the consumer instead, unacknowledged and without occupying a handler:
//
//   - It is too large for a copy with failure headers (retryUncopied).
//   - The broker counts each delivery as an attempt, as SQS does, and giving the message back would cost it its
//     position among the messages of its key, or bring it to the broker's own limit (decide.Decision.Kept).
//
// Both go through keep. After the delay, awaitDueRetry passes the message to the dispatcher, which runs it as a new
// job.

var errNoRoomForCopy = errors.New("a message is too large for a copy, and waits in the consumer for its next attempt")

// keptDelivery is a later attempt of a message that has waited in the consumer. It has its own Message, because an
// abandoned handler may still read that of an earlier attempt.
type keptDelivery struct {
	broker.Delivery
	message broker.Message
	since   time.Time // when its first attempt here began
}

func (d *keptDelivery) Message() *broker.Message { return &d.message }

// dueRetries hands kept messages to the dispatcher when their delay is over.
type dueRetries struct {
	count atomic.Int32 // how many goroutines wait to send on jobs; the dispatcher receives only if there is one
	jobs  chan dueRetry
}

type dueRetry struct {
	failed *job
	since  time.Time // see keptDelivery
}

// mayRetryUncopied reports whether a message that is too large for a copy may wait in the consumer, with its attempts
// counted in memory. It may not if:
//
//   - it is redelivered, because an earlier process may have spent those attempts already;
//   - the broker counts the attempts itself (caps.Attempts), so that a retry needs no copy;
//   - the broker serves one consumer at a time. The waiting message would fill the prefetch, and making room takes a
//     new subscription, which hands the queue to the next consumer.
func (s *consumerSession) mayRetryUncopied(f broker.Facts) bool {
	return !f.Redelivered && !s.caps.Attempts && !s.caps.SingleActive
}

// retryUncopied keeps a message that is too large for a copy until its next attempt, and reports whether it could.
//
// No copy is sent, but meanwhile the message is counted among those whose copy the broker has refused. The consumer
// already works around those: it renews its prefetch so that they do not block other messages, and a stop does not wait
// for them.
func (j *job) retryUncopied() bool {
	retriesFailure := j.decision.Fate == broker.FateDelay && j.err != nil // a delay can also come before any call
	if !retriesFailure || !j.facts.CanKeep {                              // CanKeep is the result of mayRetryUncopied
		return false
	}
	c := j.session.consumer
	now := time.Now()
	// The broker takes back a message that stays unacknowledged for too long. Count that time from the start of the
	// first attempt in this consumer: the handler's call (Took is its duration), unless the message was kept before.
	since := j.settleStart.Add(-j.facts.Took)
	if d, kept := j.delivery.(*keptDelivery); kept {
		since = d.since
	}
	if timeLeft := c.keepLimit() - now.Sub(since); j.decision.WholeWait() > timeLeft {
		return false
	}
	j.beginCopyWait(now)
	j.refusals++
	isFirstRefusal := j.refusals == 1
	c.copies.AddRefused(isFirstRefusal, errNoRoomForCopy)
	j.driverFacts.Oversize = true // so that later attempts do not try a copy again
	j.keep(since)
	return true
}

// keep schedules the next attempt without the broker. The counters treat each attempt as a delivery, so this one counts
// as delayed and the next as received.
func (j *job) keep(since time.Time) {
	c := j.session.consumer
	j.decision = j.decision.InOneWait()               // only delay queues need a long wait split into parts
	j.driverFacts.Capture = newCapture(j, time.Now()) // the failure headers, for nextAttempt
	j.reportReplayOutcome()                           // whoever replayed the message may wait for this outcome
	c.counts.addReceived()                            // first, so that the message never stops counting as in flight
	c.counts.addSettled(broker.FateDelay)
	j.emitFate()
	j.session.bypassStuckCopies() // renews the prefetch if waiting messages fill much of it
	c.wg.Go(func() { j.session.awaitDueRetry(dueRetry{j, since}) })
}

// defaultKeepLimit stays below RabbitMQ's consumer timeout of 30 minutes.
const defaultKeepLimit = 25 * time.Minute

// keepLimit is how long a message may stay here for its retries, before the broker would take it back.
func (c *Consumer) keepLimit() time.Duration {
	if learned := c.timeouts.attemptLimit(); learned > 0 { // the broker has taken one back before
		return learned
	}
	return defaultKeepLimit
}

// awaitDueRetry waits for the retry's delay, and then hands it to the dispatcher. If the session stops first, the
// message goes back to the broker.
func (s *consumerSession) awaitDueRetry(retry dueRetry) {
	j := retry.failed
	if wait.Sleep(s.stopCtx, j.decision.Wait) {
		s.due.count.Add(1)
		s.consumer.wakeDispatcher()
		select {
		case s.due.jobs <- retry:
			return
		case <-s.stopCtx.Done(): // count stays too high, but it ends with the session
		}
	}
	// The attempts that were counted in memory survive only in a copy's headers. So requeue the message if it has room
	// for those (Kept is set for a message that waits here for another reason than its size), the session still works,
	// and a requeue would make a copy (Stamped).
	if j.decision.Kept && s.driver.Err() == nil && decide.Requeue(&j.facts).Stamped {
		s.pauseFlow() // or the copy would come straight back
		retry.nextAttempt().requeue()
		return
	}
	j.recordFate(broker.FateRelease) // the end of the session gives it back
}

// takeDueRetry returns the next attempt of a message that has waited here.
func (d *dispatcher) takeDueRetry(ctx context.Context) (*job, error) {
	select {
	case retry := <-d.session.due.jobs:
		d.session.due.count.Add(-1)
		retry.failed.endCopyWait() // it no longer counts as refused, if retryUncopied has counted it so
		return retry.nextAttempt(), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (d *dispatcher) dispatchDueRetry(ctx context.Context) error {
	j, err := d.takeDueRetry(ctx)
	if err != nil {
		return err
	}
	return d.dispatch(ctx, j)
}

// nextAttempt returns the job that the broker's redelivery would have given, with the counts from the failed attempt's
// headers.
func (r dueRetry) nextAttempt() *job {
	j := r.failed
	c := j.driverFacts.Capture // built by keep, so c.Attempt is already the next one
	original := j.delivery     // the driver's own, so that wrappers do not pile up
	if earlier, kept := original.(*keptDelivery); kept {
		original = earlier.Delivery
	}
	d := &keptDelivery{Delivery: original, message: *j.delivery.Message(), since: r.since}
	d.message.Attempt = c.Attempt
	d.message.Redelivered = true
	// driverFacts normally come from the driver. No driver delivers this attempt, so they are made up here, and facts,
	// the input of the decisions, are derived from them as usual.
	next := &job{session: j.session, delivery: d, keepable: j.keepable, driverFacts: broker.Facts{Capture: c, Oversize: j.driverFacts.Oversize}}
	if !j.facts.BrokerCounts { // a broker that counts deliveries as attempts has no separate count of crashes
		next.driverFacts.Crashes = c.Crashes
	}
	next.facts = j.session.factsOf(&d.message, &next.driverFacts)
	next.facts.CanKeep = j.facts.CanKeep
	next.facts.Deliveries = j.facts.Deliveries // the broker's count, which a wait in the consumer does not raise
	return next
}
