package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/condition"
	"github.com/holdfast-mq/holdfast/internal/consumer/decide"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
)

// This file opens a session, and monitors it until it ends. A copy is "stuck" while the broker accepts none. After a
// handover (see handover.go), the consumer is "absent" until it joins its group again.

const (
	sessionProbeInterval = 15 * time.Second       // how often the broker is asked whether the session is still attached
	copyPollInterval     = time.Second            // how often pending copies are checked
	inTransitWait        = 200 * time.Millisecond // how long to wait for a delivery that the broker may have sent already
	requestTimeout       = 10 * time.Second       // for one request to the broker, or one health check
)

// consumerSession is the consumer's state for one broker session. Run's goroutine sets all fields before it starts the
// dispatcher. They are read-only afterwards, so any goroutine may use them.
type consumerSession struct {
	consumer     *Consumer
	driver       broker.Session
	caps         broker.Capabilities
	singleActive singleActiveRules // for a queue that delivers to one of its consumers at a time
	raised       raisedPrefetch    // of such a consumer
	policy       *decide.Policy    // the consumer's policy, fitted to the broker's own limit
	stopCtx      context.Context   // ends when the session should start no more work

	secretSpelling secretnames.Match // zero unless SensitiveKeys covers the queue by another spelling

	// failed carries the consumer's first reason to give up the session. Any goroutine may send, and monitor receives.
	failed chan error

	handingOver atomic.Bool // the session ends to give its partitions away; set before stopCtx ends

	kept   keptMessages // those that wait in the consumer for their next attempt
	strict *strictQueue // makes messages wait for earlier ones of their key; nil without StrictOrder
}

// serve dispatches deliveries until the session ends, a settlement cannot be
// made, or ctx ends. It leaves no session behind.
func (s *consumerSession) serve(ctx context.Context, cancelHandlers context.CancelFunc) error {
	s.awaitService(ctx) // begins an outage if the health check does not pass soon
	if view := s.consumer.condition.view(); view.absent && view.state == condition.Failing {
		// The consumer has left its group because its calls fail, which is only a guess that the service is broken. So
		// it reports itself as attached, and stays ready. Otherwise Kubernetes would take the pod's other traffic away.
		s.consumer.status.set(StateAttached, nil)
	}
	s.kept.consumer = s.consumer
	var stop context.CancelFunc
	s.stopCtx, stop = context.WithCancel(ctx)
	if s.consumer.cfg.StrictOrder {
		s.strict = newStrictQueue(s)
	}
	s.startEarlyRuns()
	s.consumer.session.Store(s)
	d := newDispatcher(s)
	dispatched := make(chan struct{})
	s.consumer.wg.Go(func() {
		defer close(dispatched)
		d.run(s.stopCtx)
	})
	err := s.monitor(ctx)
	s.handingOver.Store(errors.Is(err, errHandover))
	stop()
	switch {
	case err == nil:
		s.stopGracefully(d, dispatched, cancelHandlers)
	case errors.Is(err, errHandover):
		s.finishHandover()
	case errors.Is(err, errHandlerAbandoned), errors.Is(err, errGoexit):
		// A handler that ran on the dispatcher's goroutine has blocked or ended it, so requeue in its place.
		s.requeueUnread()
	}
	timeout := requestTimeout
	if s.consumer.copies.BlockedAndStalled() {
		timeout = shutdownMargin // the broker confirms no copies, so waiting for them is useless
	}
	closeCtx, cancel := context.WithTimeout(s.consumer.shutdownCtx, timeout)
	defer cancel()
	defer s.endPlaces()
	return errors.Join(err, s.driver.Close(closeCtx))
}

// monitor runs the session's periodic checks. It returns nil when ctx ends, and otherwise the reason to give up the
// session. It probes the session even while messages arrive, because somebody may have deleted the queues for failed
// messages.
func (s *consumerSession) monitor(ctx context.Context) error {
	probe, poll := time.NewTicker(sessionProbeInterval), time.NewTicker(copyPollInterval)
	defer probe.Stop()
	defer poll.Stop()
	var keyBlock keyBlockWatch
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.driver.Done():
			return s.driver.Err()
		case err := <-s.failed:
			return err
		case <-poll.C:
			s.consumer.copies.Poll() // notes whether the broker has stopped confirming them
			s.bypassStuckCopies()
			s.reviewKept()
			s.consumer.reviewGrownPrefetch() // lets it shrink even if no message comes
			s.consumer.reviewSlowKeys()      // lets the dispatcher fetch past them
			s.consumer.saturation.poll(s)    // warns if a higher Concurrency would be faster
			keyBlock.poll(s)                 // says so if the messages of some keys keep others out
			s.updateCondition()              // reports whether the service is well, busy or failing
			s.updateHanging()                // while all calls hang, the consumer may stop prefetching
			if err := s.checkHandover(ctx); err != nil {
				return err
			}
		case <-probe.C:
			if err := s.probe(ctx); err != nil {
				return err
			}
			s.consumer.status.update(func(h *Health) {
				h.ProvenAt = time.Now() // the broker has confirmed that the consumer is attached
				h.TurnAt = time.Now()   // the heartbeat for the liveness check
			})
		}
	}
}

func (s *consumerSession) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := s.driver.Probe(ctx)
	switch {
	case errors.Is(err, context.Canceled): // the consumer stops, which monitor notices next
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("holdfast: the broker did not answer a check of the session within %v: %w", requestTimeout, broker.ErrUnreachable)
	}
	return err
}

// fail asks monitor to give up the session.
func (s *consumerSession) fail(err error) {
	select {
	case s.failed <- err:
	default:
	}
}

// onNotice turns the driver's notices into health and events.
func (s *consumerSession) onNotice(n broker.Notice) {
	switch n.Kind {
	case broker.NoticeBlocked:
		s.consumer.copies.SetBlocked(true)
		s.consumer.status.update(func(h *Health) { h.Blocked = cmp.Or(n.Text, "no reason given") })
		s.consumer.emit(Event{Kind: EventBlocked, Text: n.Text})
	case broker.NoticeUnblocked:
		s.consumer.copies.SetBlocked(false)
		s.consumer.status.update(func(h *Health) { h.Blocked = "" })
		s.consumer.emit(Event{Kind: EventUnblocked})
	case broker.NoticeReplyUnrouted:
		s.consumer.emit(Event{Kind: EventReplyLost, Text: n.Text})
	case broker.NoticeReturned: // a held message is back in the queue, and Text is Holdfast's id for it
		s.consumer.emit(Event{Kind: EventHoldEnded, CaptureID: n.Text})
	case broker.NoticeWarning:
		s.consumer.emit(Event{Kind: EventWarning, Text: n.Text})
	}
}

// pauseFlow stops deliveries, unless that would break the order.
//
// On a queue with a single active consumer, a pause makes the broker activate the next consumer. There, call it before
// settling the last message. After that settlement the broker would send one more message here, which could lose its
// position when it is given back.
func (s *consumerSession) pauseFlow() {
	if !s.mayPause() {
		return
	}
	ctx, cancel := context.WithTimeout(s.consumer.shutdownCtx, requestTimeout)
	defer cancel()
	_ = s.driver.Pause(ctx) // a session that cannot pause has ended, which stops the flow too
}

// mayPause reports whether the flow can stop without breaking an order that the user has asked for. Where the whole
// queue is ordered, a pause can let later messages overtake those that wait here. The end of the session is safe
// instead, because it gives all of them back in one step. The exception is a single active consumer without
// StrictOrder: pausing is how it passes the queue on, unless it prefetches.
func (s *consumerSession) mayPause() bool {
	if s.raised.on.Load() {
		return false
	}
	cfg := &s.consumer.cfg
	wantsOrder := cfg.StrictOrder || cfg.OrderBy != nil
	return !wantsOrder || s.caps.Order != broker.OrderQueue || s.singleActive.pauseHandsOver()
}

// awaitInFlight waits until at most n deliveries are in flight, or until limit has passed. It ignores deliveries that
// only wait for the broker to accept their copies again, because their handlers have returned.
func (s *consumerSession) awaitInFlight(ctx context.Context, n int, limit time.Duration) error {
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	select {
	case <-s.consumer.counts.whenInFlightAtMost(int64(n)):
		return nil
	case <-timeout.C:
		return nil
	case <-s.driver.Done():
		return s.driver.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// requeueNeedsCopy reports whether a message must go back as a copy with its counts in the headers, because the broker
// would count a plain release as a crash or an attempt (no FreeRelease). It is false if the driver cannot make such a
// copy (no Stamp).
func (s *consumerSession) requeueNeedsCopy() bool {
	return !s.caps.FreeRelease && s.caps.Stamp
}

// requeueKeepsOrder reports whether the consumer orders messages itself (OrderBy), and a requeued one keeps its
// position in the source. That takes a broker that keeps the order of each key, and a release that needs no copy.
func (s *consumerSession) requeueKeepsOrder() bool {
	return s.consumer.cfg.OrderBy != nil && s.caps.Order == broker.OrderKey && s.caps.FreeRelease
}

// canRequeue reports whether messages can be requeued now. It is false if that needs a copy and the broker accepts
// none: the messages would then wait for the broker, whereas they could run.
func (s *consumerSession) canRequeue() bool {
	return s.consumer.copies.BrokerAccepts() || !s.requeueNeedsCopy()
}

// abandon gives up n deliveries that were received but not started. It only counts them as released: the end of the
// session returns them to the broker.
func (s *consumerSession) abandon(n int) {
	for range n {
		s.consumer.counts.addSettled(broker.FateRelease)
	}
}
