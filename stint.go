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
	probeEvery  = 15 * time.Second
	lookEvery   = time.Second // how often pending copies are checked
	onItsWay    = 200 * time.Millisecond
	callTimeout = 10 * time.Second
)

// stint is the consumer's work on one session.
type stint struct {
	consumer     *Consumer
	singleActive singleActiveRules
	session      broker.Session
	caps         broker.Capabilities
	policy       Policy // the consumer's policy, fitted to the broker's own limit

	// over takes the first reason to end the stint that is not the session's
	// own.
	over chan error

	stopping context.Context // ends when the stint should stop starting work
}

// serve dispatches deliveries until the session ends, a settlement cannot be
// made, or ctx ends. It leaves no session behind.
func (s *stint) serve(ctx context.Context, cut context.CancelFunc) error {
	var stop context.CancelFunc
	s.stopping, stop = context.WithCancel(ctx)
	d, dispatched := newDispatcher(s), make(chan struct{})
	s.consumer.wg.Go(func() { defer close(dispatched); d.dispatch(s.stopping) })
	err := s.watch(ctx)
	stop()
	if err == nil {
		s.drain(d, dispatched, cut)
	} else if errors.Is(err, errLeft) || errors.Is(err, errGoexit) {
		s.handBackUnread()
	}
	patience := callTimeout
	if s.consumer.copies.barred() {
		patience = lastWait
	}
	closing, cancel := context.WithTimeout(s.consumer.last, patience)
	defer cancel()
	return errors.Join(err, s.session.Close(closing))
}

// watch returns nil when ctx ends and otherwise the reason to give up the session. Meanwhile it probes the session
// regularly, even while messages arrive: a busy queue may have lost its failure path.
func (s *stint) watch(ctx context.Context) error {
	probe, look := time.NewTicker(probeEvery), time.NewTicker(lookEvery)
	defer probe.Stop()
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.session.Done():
			return s.session.Err()
		case err := <-s.over:
			return err
		case <-look.C:
			s.consumer.copies.look()
			s.makeWay()
		case <-probe.C:
			if err := s.probe(ctx); err != nil {
				return err
			}
			s.consumer.status.update(func(h *Health) { h.ProvenAt, h.TurnAt = time.Now(), time.Now() })
		}
	}
}

func (s *stint) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := s.session.Probe(ctx)
	switch {
	case errors.Is(err, context.Canceled):
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("holdfast: the broker did not answer a check of the session within %v: %w", callTimeout, broker.ErrUnreachable)
	}
	return err
}

// drain is the graceful stop: no new messages, the running handlers finish,
// their messages are settled.
//
// Where the broker serves one consumer at a time, a pause would let the next one
// begin beside the handlers that still run here. There the last handler hands over.
func (s *stint) drain(d *dispatcher, dispatched <-chan struct{}, cut context.CancelFunc) {
	s.consumer.status.set(StateStopping, nil)
	s.consumer.event(Event{Kind: EventStopping})
	if s.singleActive.pauseHandsOver() {
		select {
		case <-dispatched:
		case <-s.consumer.work.Done():
		}
	}
	if !s.singleActive.pauseHandsOver() || s.consumer.slots.busy() == 0 && !d.lastTurn() {
		pausing, cancel := context.WithTimeout(s.consumer.last, callTimeout)
		defer cancel()
		if s.session.Pause(pausing) != nil && s.session.Err() != nil {
			cut()
			return // the session is over: nothing can be settled any more
		}
	}
	select {
	case <-dispatched:
	case <-s.consumer.work.Done():
	}
	if !s.settleRest() {
		s.cutOff()
	} else if s.singleActive.draws() {
		s.handBackUnread()
		s.settleRest()
	}
}

// cutOff ends a stop whose grace period is over.
func (s *stint) cutOff() {
	stuck, _, _ := s.consumer.copies.health()
	s.consumer.event(Event{Kind: EventGraceExpired, Text: fmt.Sprintf("%d handlers run, and %d messages wait for a copy", s.consumer.slots.calls(), stuck)})
	s.idleWithin(lastWait / 4)
	if s.singleActive.pauseHandsOver() {
		s.handOver() // or the messages that go back would come here again
	}
	for _, left := range s.consumer.slots.list() {
		if j := left.leave(); j != nil {
			j.putBack() // or the end of the session charges it with a crash at every deploy
		}
	}
	s.handBackUnread()
	s.idleWithin(lastWait / 4)
}

// settleRest waits until nothing is in flight any more but copies that cannot be made before
// the broker's alarm is over. It reports false when the grace period ends first.
func (s *stint) settleRest() bool {
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	settled := s.consumer.ledger.downTo(0)
	select {
	case <-settled:
		return true
	default:
	}
	for {
		select {
		case <-settled:
			return s.consumer.work.Err() == nil // false if they only ended because the grace period did
		case <-s.session.Done():
			return true
		case <-s.consumer.work.Done():
			return false
		case <-look.C:
			s.consumer.copies.look()
			s.consumer.ledger.stir()
		}
	}
}

// idleWithin waits until nothing is in flight. It returns false if d or the stop's deadline passes first.
func (s *stint) idleWithin(d time.Duration) bool {
	late := time.NewTimer(d)
	defer late.Stop()
	select {
	case <-s.consumer.ledger.downTo(0):
		return true
	case <-s.session.Done():
		return true
	case <-late.C:
		return false
	case <-s.consumer.last.Done():
		return false
	}
}

// end asks watch to give up the session.
func (s *stint) end(err error) {
	select {
	case s.over <- err:
	default:
	}
}

// makeWay wakes the waiters that need not wait for stuck copies. It also wakes the dispatcher if those copies crowd its
// prefetch, unless it is halted. A halted dispatcher has no room to make, and each nudge would restart its timers.
func (s *stint) makeWay() {
	s.consumer.ledger.stir()
	if s.consumer.copies.crowded() && !s.consumer.halted() {
		s.consumer.nudge()
	}
}

// notice turns the driver's notices into health and events.
func (s *stint) notice(n broker.Notice) {
	switch n.Kind {
	case broker.NoticeBlocked:
		s.consumer.copies.block(true)
		s.consumer.status.update(func(h *Health) { h.Blocked = cmp.Or(n.Text, "no reason given") })
		s.consumer.event(Event{Kind: EventBlocked, Text: n.Text})
	case broker.NoticeUnblocked:
		s.consumer.copies.block(false)
		s.consumer.status.update(func(h *Health) { h.Blocked = "" })
		s.consumer.event(Event{Kind: EventUnblocked})
	case broker.NoticeReplyUnrouted:
		s.consumer.event(Event{Kind: EventReplyLost, Text: n.Text})
	case broker.NoticeReturned:
		s.consumer.event(Event{Kind: EventHoldEnded, CaptureID: n.Text})
	case broker.NoticeWarning:
		s.consumer.event(Event{Kind: EventWarning, Text: n.Text})
	}
}

// waitFor waits until at most n deliveries are in flight, or until most has passed. It ignores deliveries whose copies
// are stuck: their handlers have returned.
func (s *stint) waitFor(ctx context.Context, n int, most time.Duration) error {
	patience := time.NewTimer(most)
	defer patience.Stop()
	select {
	case <-s.consumer.ledger.downTo(int64(n)):
		return nil
	case <-patience.C:
		return nil
	case <-s.session.Done():
		return s.session.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// abandon writes off n deliveries that were received and not begun: the end of
// the session gives them back.
func (s *stint) abandon(n int) {
	for range n {
		s.consumer.ledger.settled(broker.FateRelease)
	}
}

// handOver lets the next consumer begin once the last handler here has returned.
// After its settlement the broker would send one more message here: that one would
// come back as a redelivery, and lose its place on a queue that keeps no count.
func (s *stint) handOver() {
	ctx, cancel := context.WithTimeout(s.consumer.last, callTimeout)
	defer cancel()
	_ = s.session.Pause(ctx) // a session that cannot pause has ended, and so hands over
}

// sleepBetweenTries races the shutdown and the end of the session: in both
// cases the delivery goes back with nothing spent.
func (s *stint) sleepBetweenTries(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-s.stopping.Done():
		return false
	case <-s.session.Done():
		return false
	}
}

func (s *stint) received(got broker.Delivery) *job {
	s.consumer.ledger.received()
	j := &job{stint: s, d: got, known: got.Facts()}
	m := got.Message()
	// A message with our capture was delivered before, whatever the broker says.
	m.Redelivered = m.Redelivered || j.known.Redelivered || j.known.Crashes > 0 || j.known.Capture != nil
	if err := j.known.CaptureErr; err != nil {
		s.consumer.tellBadCapture(m, err)
	}
	j.facts = factsOf(m, j.known, s.caps)
	j.after = j.facts.early
	return j
}

// handBackUnread is [dispatcher.handBack] for messages that the dispatcher will not receive, because it has ended or a
// handler has kept its goroutine.
func (s *stint) handBackUnread() {
	if !s.singleActive.draws() && !s.stamps() || !s.canPutBack() {
		return
	}
	ctx, cancel := context.WithTimeout(s.consumer.last, callTimeout)
	s.consumer.wg.Go(func() { // a settlement can block until the session is closed
		defer cancel()
		s.handOver()
		for {
			got, err := s.session.Receive(ctx)
			if err != nil {
				return
			}
			s.spare(s.received(got))
		}
	})
	<-ctx.Done()
}

// spare puts a message back if that is free, or if the end of the session would make it a suspect.
func (s *stint) spare(j *job) {
	if s.caps.FreeRelease || j.known.Crashes+1 >= suspectFrom(s.policy) {
		j.putBack()
	} else {
		s.abandon(1)
	}
}

// draws reports whether messages keep coming during a stop. A single active consumer stays until its last
// handler returns, and each handler before that one makes room for a message.
func (r singleActiveRules) draws() bool { return r.enabled && r.consumer.cfg.Concurrency > 1 }

// stamps reports whether only a copy can spare a message the charge for going back.
func (s *stint) stamps() bool { return !s.caps.FreeRelease && s.caps.Stamp && !s.caps.Attempts }

// canPutBack reports whether messages can be given back without a charge. If that needs a copy and the broker takes none,
// they would wait for it instead of running.
func (s *stint) canPutBack() bool {
	return s.consumer.copies.taken() || !s.stamps()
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
		r.consumer.event(Event{Kind: EventWarning, Text: fmt.Sprintf("the queue has a single active consumer, and %d handlers run at once: its order is lost, "+
			"and a message that crashes the process is parked with those that ran beside it; set Concurrency to 1", n)})
	}
}
