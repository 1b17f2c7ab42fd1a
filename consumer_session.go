package holdfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	probeInterval    = 15 * time.Second
	copyPollInterval = time.Second // how often pending copies are checked
	inTransitWait    = 200 * time.Millisecond
	requestTimeout   = 10 * time.Second
)

// consumerSession is the consumer's work on one session.
type consumerSession struct {
	consumer     *Consumer
	singleActive singleActiveRules
	driver       broker.Session
	caps         broker.Capabilities
	policy       Policy // the consumer's policy, fitted to the broker's own limit

	// failed takes the first reason to end the stint that is not the session's
	// own.
	failed chan error

	stopCtx context.Context // ends when the stint should stop starting work
}

// serve dispatches deliveries until the session ends, a settlement cannot be
// made, or ctx ends. It leaves no session behind.
func (s *consumerSession) serve(ctx context.Context, cut context.CancelFunc) error {
	var stop context.CancelFunc
	s.stopCtx, stop = context.WithCancel(ctx)
	d, dispatched := newDispatcher(s), make(chan struct{})
	s.consumer.wg.Go(func() { defer close(dispatched); d.run(s.stopCtx) })
	err := s.monitor(ctx)
	stop()
	if err == nil {
		s.stopGracefully(d, dispatched, cut)
	} else if errors.Is(err, errHandlerAbandoned) || errors.Is(err, errGoexit) {
		s.requeueUnread()
	}
	patience := requestTimeout
	if s.consumer.copies.blockedAndStalled() {
		patience = shutdownMargin
	}
	closing, cancel := context.WithTimeout(s.consumer.shutdownCtx, patience)
	defer cancel()
	return errors.Join(err, s.driver.Close(closing))
}

// monitor returns nil when ctx ends and otherwise the reason to give up the session. Meanwhile it probes the session
// regularly, even while messages arrive: a busy queue may have lost its failure path.
func (s *consumerSession) monitor(ctx context.Context) error {
	probe, look := time.NewTicker(probeInterval), time.NewTicker(copyPollInterval)
	defer probe.Stop()
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.driver.Done():
			return s.driver.Err()
		case err := <-s.failed:
			return err
		case <-look.C:
			s.consumer.copies.poll()
			s.bypassStuckCopies()
		case <-probe.C:
			if err := s.probe(ctx); err != nil {
				return err
			}
			s.consumer.status.update(func(h *Health) { h.ProvenAt, h.TurnAt = time.Now(), time.Now() })
		}
	}
}

func (s *consumerSession) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := s.driver.Probe(ctx)
	switch {
	case errors.Is(err, context.Canceled):
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("holdfast: the broker did not answer a check of the session within %v: %w", requestTimeout, broker.ErrUnreachable)
	}
	return err
}

// fail asks watch to give up the session.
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
		s.consumer.copies.setBlocked(true)
		s.consumer.status.update(func(h *Health) { h.Blocked = cmp.Or(n.Text, "no reason given") })
		s.consumer.emit(Event{Kind: EventBlocked, Text: n.Text})
	case broker.NoticeUnblocked:
		s.consumer.copies.setBlocked(false)
		s.consumer.status.update(func(h *Health) { h.Blocked = "" })
		s.consumer.emit(Event{Kind: EventUnblocked})
	case broker.NoticeReplyUnrouted:
		s.consumer.emit(Event{Kind: EventReplyLost, Text: n.Text})
	case broker.NoticeReturned:
		s.consumer.emit(Event{Kind: EventHoldEnded, CaptureID: n.Text})
	case broker.NoticeWarning:
		s.consumer.emit(Event{Kind: EventWarning, Text: n.Text})
	}
}

// pauseFlow lets the next consumer begin once the last handler here has returned.
// After its settlement the broker would send one more message here: that one would
// come back as a redelivery, and lose its place on a queue that keeps no count.
func (s *consumerSession) pauseFlow() {
	ctx, cancel := context.WithTimeout(s.consumer.shutdownCtx, requestTimeout)
	defer cancel()
	_ = s.driver.Pause(ctx) // a session that cannot pause has ended, and so hands over
}

// awaitInFlight waits until at most n deliveries are in flight, or until most has passed. It ignores deliveries whose copies
// are stuck: their handlers have returned.
func (s *consumerSession) awaitInFlight(ctx context.Context, n int, most time.Duration) error {
	patience := time.NewTimer(most)
	defer patience.Stop()
	select {
	case <-s.consumer.counts.whenInFlightAtMost(int64(n)):
		return nil
	case <-patience.C:
		return nil
	case <-s.driver.Done():
		return s.driver.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// requeueNeedsCopy reports whether only a copy can spare a message the charge for going back.
func (s *consumerSession) requeueNeedsCopy() bool {
	return !s.caps.FreeRelease && s.caps.Stamp && !s.caps.Attempts
}

// canRequeue reports whether messages can be given back without a charge. If that needs a copy and the broker takes none,
// they would wait for it instead of running.
func (s *consumerSession) canRequeue() bool {
	return s.consumer.copies.brokerAccepts() || !s.requeueNeedsCopy()
}

// abandon writes off n deliveries that were received and not begun: the end of
// the session gives them back.
func (s *consumerSession) abandon(n int) {
	for range n {
		s.consumer.counts.addSettled(broker.FateRelease)
	}
}
