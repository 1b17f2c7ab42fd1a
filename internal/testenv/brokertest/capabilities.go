package brokertest

import (
	"github.com/holdfast-mq/holdfast/broker"
)

// These cases check [broker.Capabilities] in both directions: what a driver declares works, and what it does not
// declare is refused and leaves the delivery open.
//
// A delivery is settled with a fate: done, delay (retry later), hold, park or release (give back). A capture is the
// failure headers on a copy of the message. A stamp is a release that writes them.

var capabilityCases = []testCase{
	{name: "are_what_the_author_says", run: asDeclared},
	{name: "a_declared_delay_works", run: delayWorks, needs: all(delays)},
	{name: "an_undeclared_delay_is_refused", run: delayRefused, lacks: all(delays)},
	{name: "a_declared_hold_works", run: holdWorks, needs: all(holds)},
	{name: "an_undeclared_hold_is_refused", run: holdRefused, lacks: all(holds)},
	{name: "a_transient_source_declares_no_hold", run: transientRefuses, requires: hasTransient},
	{name: "a_declared_reply_works", run: replyWorks, needs: all(replies)},
	{name: "an_undeclared_reply_is_refused", run: replyRefused, lacks: all(replies)},
	{name: "a_declared_stamp_works", run: stampedRelease, needs: all(stamps)},
	{name: "an_undeclared_stamp_is_refused", run: stampRefused, lacks: all(stamps)},
	{name: "a_declared_free_release_charges_nothing", run: freeReleases, needs: all(freeRelease)},
	{name: "a_release_that_is_not_free_is_known", run: countedRelease, lacks: all(freeRelease)},
}

// asDeclared checks that a session declares what Env.Capabilities says. It also notes the broker's product for the
// result.
func asDeclared(s *fixture) {
	got, want := s.openSession(s.client).Capabilities(), s.env.Capabilities
	if got.Broker == "" {
		s.Error("the session does not name its broker")
	}
	s.suite.product = got.Broker
	want.Broker = got.Broker
	if want.Order == broker.OrderNone { // the Env has left Order unset, so any is accepted
		want.Order = got.Order
	}
	if got != want {
		s.Errorf("the session declares\n %+v, not\n %+v", got, want)
	}
}

// publishAndSettle publishes one message, settles it with set, and returns the outcome. The message has a ReplyTo, in
// case set has a reply. No queue has that name.
func (s *fixture) publishAndSettle(set broker.Settlement) (broker.Session, broker.Delivery, error) {
	s.Helper()
	session := s.consumeWithPrefetch(s.client, 1)
	s.env.Publish(s.T, s.queue, &broker.Message{Body: []byte("a"), ReplyTo: s.queue + "-nobody"})
	d := s.receive(session)
	return session, d, s.settle(d, set)
}

// wantUnsupported checks that set is refused and changes nothing: the delivery can still be parked.
func (s *fixture) wantUnsupported(set broker.Settlement) {
	s.Helper()
	session, d, err := s.publishAndSettle(set)
	s.wantError(err, broker.ErrUnsupported)
	s.mustSettle(d, s.parkSettlement())
	s.must(session.Close(s.ctx()))
	s.wantEndWithParked(1)
}

// wantReturns checks that a message that is settled with set comes back, with the attempt and lap of set's capture.
func (s *fixture) wantReturns(set broker.Settlement) {
	s.Helper()
	session, _, err := s.publishAndSettle(set)
	s.must(err)
	d := s.receive(session)
	m, c := d.Message(), set.Capture
	countsKept := m.Attempt == c.Attempt && m.Lap == c.Lap
	captureLost := d.Facts().Capture == nil && !s.delaysWithoutCopy(set)
	if !countsKept || captureLost {
		s.Errorf("attempt %d, lap %d, %+v", m.Attempt, m.Lap, d.Facts())
	}
	s.mustSettle(d, doneSettlement)
	s.must(session.Close(s.ctx()))
	s.wantEndWithParked(0)
}

func (s *fixture) delaySettlement() broker.Settlement {
	return broker.Settlement{Fate: broker.FateDelay, Delay: backoffSchedule[0], Capture: captureAtAttempt(s.queue, 2)}
}

func (s *fixture) holdSettlement() broker.Settlement {
	c := captureAtAttempt(s.queue, 1)
	c.Lap = 1
	return broker.Settlement{Fate: broker.FateHold, Capture: c}
}

func replySettlement() broker.Settlement {
	return broker.Settlement{Fate: broker.FateDone, Reply: &broker.Reply{Body: []byte("re")}}
}

func delayWorks(s *fixture)   { s.wantReturns(s.delaySettlement()) }
func delayRefused(s *fixture) { s.wantUnsupported(s.delaySettlement()) }
func holdWorks(s *fixture)    { s.wantReturns(s.holdSettlement()) }
func holdRefused(s *fixture)  { s.wantUnsupported(s.holdSettlement()) }

// replyRefused checks that a reply is refused, and that a consumer that answers requests does not start: it would work
// on requests whose answers reach nobody.
func replyRefused(s *fixture) {
	s.wantUnsupported(replySettlement())
	consumer := s.respond(echo)
	select {
	case <-consumer.done:
		s.wantError(consumer.err, broker.ErrUnsupported)
	case <-s.ctx().Done():
		s.Error("the responder runs")
	}
}

// transientRefuses checks that a source that may be gone when a hold ends neither declares nor accepts a hold.
func transientRefuses(s *fixture) {
	s.queue = s.env.NewTransientQueue(s.T)
	session, d, err := s.publishAndSettle(s.holdSettlement())
	s.wantError(err, broker.ErrUnsupported)
	if session.Capabilities().Hold {
		s.Error("the session declares a hold")
	}
	s.mustSettle(d, doneSettlement)
}

func replyWorks(s *fixture) {
	session, _, err := s.publishAndSettle(replySettlement())
	s.must(err)
	s.must(session.Close(s.ctx()))
	s.wantEndWithParked(0)
}

func stampRefused(s *fixture) {
	s.wantUnsupported(broker.Settlement{Fate: broker.FateRelease, Capture: captureAtAttempt(s.queue, 1)})
}

// freeReleases checks that a release does not count as a crash, neither a recorded one nor one yet to be recorded
// (Unstamped).
func freeReleases(s *fixture) {
	s.wantAfterRelease(func(f broker.Facts) bool { return f.Crashes == 0 && !f.Unstamped })
}

// countedRelease checks a driver without FreeRelease, whose broker counts a release like a lost delivery. The next
// delivery must show that: as a redelivery if the broker's own count is the attempt (Attempts), and otherwise as a
// crash. If the broker counts no deliveries (Counts), Facts.Unstamped must ask the consumer to write that crash into a
// copy.
func countedRelease(s *fixture) {
	if s.env.Capabilities.Attempts {
		s.wantAfterRelease(func(f broker.Facts) bool { return f.Crashes == 0 && f.Redelivered && !f.Unstamped })
		return
	}
	needsCopy := !s.env.Capabilities.Counts
	s.wantAfterRelease(func(f broker.Facts) bool { return f.Crashes == 1 && f.Unstamped == needsCopy })
}

// delaysWithoutCopy reports whether set lets the message itself come again, and not a copy with a capture. That is so
// for a delay if the broker's own delivery count is the attempt.
func (s *fixture) delaysWithoutCopy(set broker.Settlement) bool {
	return s.env.Capabilities.Attempts && set.Fate == broker.FateDelay
}

// attemptAfterRedeliveries returns the attempt of a message after n redeliveries without a failure. If the broker
// counts attempts, each redelivery is one.
func (s *fixture) attemptAfterRedeliveries(n int) int {
	if s.env.Capabilities.Attempts {
		return n + 1
	}
	return 1
}

func (s *fixture) wantAfterRelease(expected func(broker.Facts) bool) {
	s.Helper()
	session, _, err := s.publishAndSettle(broker.Settlement{Fate: broker.FateRelease})
	s.must(err)
	d := s.receive(session)
	if !expected(d.Facts()) {
		s.Errorf("after a release: %+v", d.Facts())
	}
	s.mustSettle(d, doneSettlement)
}
