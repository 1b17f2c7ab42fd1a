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

// stopGracefully is the graceful stop: no new messages, the running handlers finish,
// their messages are settled.
//
// Where the broker serves one consumer at a time, a pause would let the next one
// begin beside the handlers that still run here. There the last handler hands over.
func (s *consumerSession) stopGracefully(d *dispatcher, dispatched <-chan struct{}, cut context.CancelFunc) {
	s.consumer.status.set(StateStopping, nil)
	s.consumer.emit(Event{Kind: EventStopping})
	if s.singleActive.pauseHandsOver() {
		select {
		case <-dispatched:
		case <-s.consumer.handlerCtx.Done():
		}
	}
	if !s.singleActive.pauseHandsOver() || s.consumer.slots.busy() == 0 && !d.runLastDelivery() {
		pausing, cancel := context.WithTimeout(s.consumer.shutdownCtx, requestTimeout)
		defer cancel()
		if s.driver.Pause(pausing) != nil && s.driver.Err() != nil {
			cut()
			return // the session is over: nothing can be settled any more
		}
	}
	select {
	case <-dispatched:
	case <-s.consumer.handlerCtx.Done():
	}
	if !s.awaitSettlements() {
		s.forceStop()
	} else if s.singleActive.receivesDuringStop() {
		s.requeueUnread()
		s.awaitSettlements()
	}
}

// forceStop ends a stop whose grace period is over.
func (s *consumerSession) forceStop() {
	stuck, _, _ := s.consumer.copies.health()
	s.consumer.emit(Event{Kind: EventGraceExpired, Text: fmt.Sprintf("%d handlers run, and %d messages wait for a copy", s.consumer.slots.activeCalls(), stuck)})
	s.awaitIdle(shutdownMargin / 4)
	if s.singleActive.pauseHandsOver() {
		s.pauseFlow() // or the messages that go back would come here again
	}
	for _, left := range s.consumer.slots.list() {
		if j := left.abandon(); j != nil {
			j.requeue() // or the end of the session charges it with a crash at every deploy
		}
	}
	s.requeueUnread()
	s.awaitIdle(shutdownMargin / 4)
}

// awaitSettlements waits until nothing is in flight any more but copies that cannot be made before
// the broker's alarm is over. It reports false when the grace period ends first.
func (s *consumerSession) awaitSettlements() bool {
	look := time.NewTicker(copyPollInterval)
	defer look.Stop()
	settled := s.consumer.counts.whenInFlightAtMost(0)
	select {
	case <-settled:
		return true
	default:
	}
	for {
		select {
		case <-settled:
			return s.consumer.handlerCtx.Err() == nil // false if they only ended because the grace period did
		case <-s.driver.Done():
			return true
		case <-s.consumer.handlerCtx.Done():
			return false
		case <-look.C:
			s.consumer.copies.poll()
			s.consumer.counts.recheckWaiters()
		}
	}
}

// awaitIdle waits until nothing is in flight. It returns false if d or the stop's deadline passes first.
func (s *consumerSession) awaitIdle(d time.Duration) bool {
	late := time.NewTimer(d)
	defer late.Stop()
	select {
	case <-s.consumer.counts.whenInFlightAtMost(0):
		return true
	case <-s.driver.Done():
		return true
	case <-late.C:
		return false
	case <-s.consumer.shutdownCtx.Done():
		return false
	}
}

// fail asks watch to give up the session.
func (s *consumerSession) fail(err error) {
	select {
	case s.failed <- err:
	default:
	}
}

// bypassStuckCopies wakes the waiters that need not wait for stuck copies. It also wakes the dispatcher if those copies crowd its
// prefetch, unless it is halted. A halted dispatcher has no room to make, and each nudge would restart its timers.
func (s *consumerSession) bypassStuckCopies() {
	s.consumer.counts.recheckWaiters()
	if s.consumer.copies.crowdPrefetch() && !s.consumer.halted() {
		s.consumer.wakeDispatcher()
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

// abandon writes off n deliveries that were received and not begun: the end of
// the session gives them back.
func (s *consumerSession) abandon(n int) {
	for range n {
		s.consumer.counts.addSettled(broker.FateRelease)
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

// sleepBetweenTries races the shutdown and the end of the session: in both
// cases the delivery goes back with nothing spent.
func (s *consumerSession) sleepBetweenTries(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-s.stopCtx.Done():
		return false
	case <-s.driver.Done():
		return false
	}
}

func (s *consumerSession) newJob(got broker.Delivery) *job {
	s.consumer.counts.addReceived()
	j := &job{session: s, delivery: got, driverFacts: got.Facts()}
	m := got.Message()
	// A message with our capture was delivered before, whatever the broker says.
	m.Redelivered = m.Redelivered || j.driverFacts.Redelivered || j.driverFacts.Crashes > 0 || j.driverFacts.Capture != nil
	if err := j.driverFacts.CaptureErr; err != nil {
		s.consumer.emitBadCapture(m, err)
	}
	j.input = newDecisionInput(m, j.driverFacts, s.caps)
	j.retryAfter = j.input.remainingDelay
	return j
}

// requeueUnread is [dispatcher.requeueOnStop] for messages that the dispatcher will not receive, because it has ended or a
// handler has kept its goroutine.
func (s *consumerSession) requeueUnread() {
	if !s.singleActive.receivesDuringStop() && !s.requeueNeedsCopy() || !s.canRequeue() {
		return
	}
	ctx, cancel := context.WithTimeout(s.consumer.shutdownCtx, requestTimeout)
	s.consumer.wg.Go(func() { // a settlement can block until the session is closed
		defer cancel()
		s.pauseFlow()
		for {
			got, err := s.driver.Receive(ctx)
			if err != nil {
				return
			}
			s.requeueOrAbandon(s.newJob(got))
		}
	})
	<-ctx.Done()
}

// requeueOrAbandon puts a message back if that is free, or if the end of the session would make it a suspect.
func (s *consumerSession) requeueOrAbandon(j *job) {
	if s.caps.FreeRelease || j.driverFacts.Crashes+1 >= suspectThreshold(s.policy) {
		j.requeue()
	} else {
		s.abandon(1)
	}
}

// receivesDuringStop reports whether messages keep coming during a stop. A single active consumer stays until its last
// handler returns, and each handler before that one makes room for a message.
func (r singleActiveRules) receivesDuringStop() bool {
	return r.enabled && r.consumer.cfg.Concurrency > 1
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

// singleActiveRules answers all questions that depend on whether the broker serves one consumer of the queue at a time.
// On such a queue, pausing the session activates the next consumer. Two rules follow: pause only when no handler runs,
// and run a message that has arrived instead of requeueing it. The value is immutable, so any goroutine may use it.
type singleActiveRules struct {
	enabled  bool
	consumer *Consumer
}

func newSingleActiveRules(c *Consumer, caps broker.Capabilities) singleActiveRules {
	return singleActiveRules{enabled: caps.SingleActive, consumer: c}
}

// pauseHandsOver reports whether pausing the session activates the next consumer.
func (r singleActiveRules) pauseHandsOver() bool { return r.enabled }

// mayPauseNow reports whether the session can pause without the next consumer starting beside a running handler.
func (r singleActiveRules) mayPauseNow() bool { return !r.enabled || r.consumer.slots.busy() == 0 }

// keepsOrder reports whether requeues must be avoided, because the next consumer could overtake a requeued message.
func (r singleActiveRules) keepsOrder() bool { return r.enabled }

// handOverDue reports whether the last handler should hand the queue over, because the consumer is stopping or halted.
func (r singleActiveRules) handOverDue(stopCtx context.Context) bool {
	return r.enabled && (stopCtx.Err() != nil || r.consumer.halted())
}

func (r singleActiveRules) warnIfConcurrent() {
	if n := r.consumer.cfg.Concurrency; r.enabled && n > 1 {
		r.consumer.emit(Event{Kind: EventWarning, Text: fmt.Sprintf("the queue has a single active consumer, and %d handlers run at once: its order is lost, "+
			"and a message that crashes the process is parked with those that ran beside it; set Concurrency to 1", n)})
	}
}
