package brokertest

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
)

// These cases check [broker.Delivery].Settle, which tells the driver a delivery's outcome, called its fate. They use
// done, park (copy it to the parked queue, where it waits for a person) or release (give it back).
//
// The capture is the failure headers on a copy. It counts the message's attempts, its laps and its crashes (deliveries
// that ended without a settlement). A stamped release gives the message back as a copy with a capture. Facts is what
// the driver tells the consumer about a delivery.
//
// Env.Cut drops a client's connections. wantDepthsWithParked(n) checks that the case's queue is empty, and that n
// messages are parked. wantEndWithParked also checks that no copy waits for a retry.

var settleCases = []testCase{
	{name: "twice_is_refused_and_doubles_nothing", run: settleTwice},
	{name: "from_many_goroutines_happens_once", run: settleConcurrently},
	{name: "after_close_is_refused_and_redelivered", run: settleAfterClose},
	{name: "after_the_brokers_close_is_refused_and_redelivered", run: settleAfterBrokerClose},
	{name: "after_a_cut_is_refused_and_redelivered", run: settleAfterCut},
	{name: "release_spends_no_more_than_the_broker_counts", run: releaseSpendsNothing},
	{name: "a_stamped_release_keeps_the_counts", run: stampedRelease, needs: all(stamps)},
	{name: "out_of_order_settles_each", run: settleOutOfOrder},
	{name: "many_copies_at_once_are_all_stored", run: settlePipelined},
	{name: "close_waits_for_what_was_handed_over", run: closeWaits},
	{name: "a_fate_that_is_none_is_refused", run: noFate},
}

// parkSettlement returns what a consumer would settle with if its handler asked to park a message at the first attempt.
func (s *fixture) parkSettlement() broker.Settlement {
	c := captureAtAttempt(s.queue, 1)
	c.Reason = broker.ReasonVerdict
	return broker.Settlement{Fate: broker.FatePark, Capture: c}
}

var doneSettlement = broker.Settlement{Fate: broker.FateDone}

// settleTwice checks that a second settlement fails with ErrSettled, whatever its fate, and makes no copy.
func settleTwice(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 10)
	s.publish("done", "parked")
	first, second := s.receive(session), s.receive(session)
	s.mustSettle(first, doneSettlement)
	s.wantError(s.settle(first, doneSettlement), broker.ErrSettled)
	s.wantError(s.settle(first, s.parkSettlement()), broker.ErrSettled)
	s.mustSettle(second, s.parkSettlement())
	s.wantError(s.settle(second, s.parkSettlement()), broker.ErrSettled)
	s.wantError(s.settle(second, broker.Settlement{Fate: broker.FateRelease}), broker.ErrSettled)
	s.must(session.Close(s.ctx()))
	s.wantDepthsWithParked(1)
}

// settleConcurrently checks that exactly one of eight concurrent settlements succeeds.
func settleConcurrently(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.publish("a")
	d := s.receive(session)
	var succeeded, refused atomic.Int64
	var settled sync.WaitGroup
	for range 8 {
		settled.Add(1)
		go d.Settle(s.parkSettlement(), func(err error) {
			defer settled.Done()
			switch {
			case err == nil:
				succeeded.Add(1)
			case errors.Is(err, broker.ErrSettled):
				refused.Add(1)
			}
		})
	}
	settled.Wait()
	if succeeded.Load() != 1 || refused.Load() != 7 {
		s.Errorf("%d succeeded and %d were refused", succeeded.Load(), refused.Load())
	}
	s.must(session.Close(s.ctx()))
	s.wantDepthsWithParked(1)
}

// receiveRedelivery checks that a message comes again to a new client, marked as redelivered, and returns it. It must
// still be at attempt 1, or at 2 if the broker's own delivery count is the attempt.
func (s *fixture) receiveRedelivery(body string) broker.Delivery {
	s.Helper()
	d := s.receive(s.consumeWithPrefetch(s.openClient(), 1))
	if m := d.Message(); string(m.Body) != body || m.Attempt != s.attemptAfterRedeliveries(1) || !s.markedRedelivered(d) {
		s.Errorf("%q, attempt %d, redelivered %v", m.Body, m.Attempt, m.Redelivered)
	}
	return d
}

// markedRedelivered reports whether d is marked as a redelivery, or the broker cannot mark it.
func (s *fixture) markedRedelivered(d broker.Delivery) bool {
	marked := d.Message().Redelivered && d.Facts().Redelivered
	cannotMark := s.env.Capabilities.Unenforceable != "" // the driver says why it cannot count this queue's attempts
	return marked || cannotMark
}

// settleAfterClose checks that a settlement after the session's Close is refused and makes no copy, and that the
// message comes again.
func settleAfterClose(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.publish("a")
	d := s.receive(session)
	s.must(session.Close(s.ctx()))
	s.wantError(s.settle(d, s.parkSettlement()), broker.ErrClosed)
	s.mustSettle(s.receiveRedelivery("a"), doneSettlement)
	if n := s.depth(s.env.Parked(s.queue)); n != 0 {
		s.Errorf("%d are parked", n)
	}
}

// settleAfterBrokerClose checks that a settlement after the client's Close is refused, and that the message comes
// again.
func settleAfterBrokerClose(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.publish("a")
	d := s.receive(session)
	s.must(s.client.Close())
	s.wantError(s.settle(d, doneSettlement), broker.ErrClosed)
	s.mustSettle(s.receiveRedelivery("a"), doneSettlement)
}

// settleAfterCut is like settleAfterClose, for a lost connection.
func settleAfterCut(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.publish("a")
	d := s.receive(session)
	s.env.Cut(s.T, s.client)
	s.awaitSignal("the end of the session", session.Done())
	s.wantError(s.settle(d, s.parkSettlement()), broker.ErrClosed)
	s.mustSettle(s.receiveRedelivery("a"), doneSettlement)
	if n := s.depth(s.env.Parked(s.queue)); n != 0 {
		s.Errorf("%d are parked", n)
	}
}

// releaseSpendsNothing checks that a release spends no attempt, unless the broker's own delivery count is the attempt.
// If the driver declares FreeRelease, it must not count as a crash either.
func releaseSpendsNothing(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.publish("a")
	for n := range 3 {
		d := s.receive(session)
		if m := d.Message(); m.Attempt != s.attemptAfterRedeliveries(n) || m.Lap != 0 {
			s.Errorf("attempt %d, lap %d", m.Attempt, m.Lap)
		}
		s.mustSettle(d, broker.Settlement{Fate: broker.FateRelease})
	}
	d := s.receive(session)
	f := d.Facts()
	countedAsCrash := s.env.Capabilities.FreeRelease && f.Crashes != 0
	if !s.markedRedelivered(d) || countedAsCrash {
		s.Errorf("facts %+v", f)
	}
	s.mustSettle(d, doneSettlement)
	s.must(session.Close(s.ctx()))
	s.wantDepthsWithParked(0)
}

// stampedRelease checks that a message that is released with a capture comes again with that capture's counts.
func stampedRelease(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.publish("a")
	c := captureAtAttempt(s.queue, 3)
	c.Lap = 2
	c.Crashes = 1
	s.mustSettle(s.receive(session), broker.Settlement{Fate: broker.FateRelease, Capture: c})
	d := s.receive(session)
	m, f := d.Message(), d.Facts()
	crashes := 1
	if s.env.OpenWay {
		// Copies return by a route that producers can use too, so their captures may be forged. The attempts and laps
		// are still believed, because they only bring this message closer to being parked. The crashes are not.
		crashes = 0
	}
	countsKept := m.Attempt == 3 && m.Lap == 2 && f.Crashes == crashes
	sameCapture := f.Capture != nil && f.Capture.ID == c.ID
	// Unstamped would mean that the driver takes this release for a new crash, which the capture does not have yet.
	if !countsKept || f.Unstamped || !sameCapture {
		s.Errorf("attempt %d, lap %d, facts %+v", m.Attempt, m.Lap, f)
	}
	s.mustSettle(d, doneSettlement)
	s.must(session.Close(s.ctx()))
	s.wantEndWithParked(0)
}

// settleOutOfOrder settles the fifth and the third of five deliveries, and checks that the other three come again. A
// driver that acknowledges "everything up to here" could lose them.
func settleOutOfOrder(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 5)
	s.publish(numbered("m", 5)...)
	list := s.inOrder(s.receiveN(session, 5)) // m-000 to m-004; inOrder sorts them if the broker keeps no order
	s.mustSettle(list[4], doneSettlement)
	s.mustSettle(list[2], doneSettlement)
	s.must(session.Close(s.ctx()))
	second := s.consumeWithPrefetch(s.openClient(), 5)
	again := s.inOrder(s.receiveN(second, 3))
	for i, want := range []string{"m-000", "m-001", "m-003"} {
		d := again[i]
		if body := string(d.Message().Body); body != want {
			s.Errorf("redelivery %d is %q, not %q", i, body, want)
		}
		s.mustSettle(d, doneSettlement)
	}
	s.must(second.Close(s.ctx()))
	s.wantDepthsWithParked(0)
}

// settlePipelined checks that many parks that are under way at once all store their copy.
func settlePipelined(s *fixture) {
	const n = 200
	session := s.consumeWithPrefetch(s.client, n)
	s.publish(numbered("m", n)...)
	outcomes := make([]<-chan error, n)
	for i, d := range s.receiveN(session, n) {
		outcomes[i] = s.settleAsync(d, s.parkSettlement())
	}
	for _, o := range outcomes {
		s.must(s.awaitOutcome(o))
	}
	bodies := map[string]bool{}
	for _, m := range s.awaitParked(n) {
		bodies[string(m.Message.Body)] = true
	}
	if len(bodies) != n {
		s.Errorf("%d different messages are parked", len(bodies))
	}
	s.must(session.Close(s.ctx()))
	s.wantDepthsWithParked(n)
}

// closeWaits checks that Close lets the settlements finish that were begun before it.
func closeWaits(s *fixture) {
	const n = 50
	session := s.consumeWithPrefetch(s.client, n)
	s.publish(numbered("m", n)...)
	outcomes := make([]<-chan error, n)
	for i, d := range s.receiveN(session, n) {
		outcomes[i] = s.settleAsync(d, s.parkSettlement())
	}
	s.must(session.Close(s.ctx()))
	for _, o := range outcomes {
		s.must(s.awaitOutcome(o))
	}
	s.wantDepthsWithParked(n)
}

// noFate checks that the zero Settlement is refused, and leaves the delivery open.
func noFate(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.publish("a")
	d := s.receive(session)
	s.wantError(s.settle(d, broker.Settlement{}), broker.ErrUnsupported)
	s.mustSettle(d, doneSettlement)
	s.must(session.Close(s.ctx()))
	s.wantDepthsWithParked(0)
}
