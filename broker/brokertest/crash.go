package brokertest

import (
	"context"
	"strings"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

var crashCases = []testCase{
	{name: "a_lost_session_is_counted", run: lostSessionCounts, needs: all(counts)},
	{name: "a_lost_session_is_known_by_the_redelivery", run: lostSessionUnstamped, lacks: all(counts, attempts, uncounted)},
	{name: "a_lost_session_spends_an_attempt_that_the_broker_counts", run: lostSessionSpends, needs: all(attempts)},
	{name: "a_close_charges_nothing", run: closeCountsNoCrash, needs: all(counts, freeRelease)},
	{name: "what_was_prefetched_is_charged_at_most_once", run: prefetchedCountedOnce},
	{name: "a_message_that_kills_is_parked_and_its_neighbours_are_done", run: crashLoop, lacks: all(uncounted)},
	{name: "a_poison_message_stops_nobody_else", run: poison},
	{name: "a_handler_that_returned_is_charged_no_crash", run: handledClearsCrashes, needs: all(delays), lacks: all(attempts, uncounted)},
}

// receiveAndDisconnect receives what prefetch allows and loses the connection.
func (s *fixture) receiveAndDisconnect(n int) {
	s.Helper()
	b := s.open()
	session := s.consume(b, n)
	s.receiveN(session, n)
	s.env.Cut(s.T, b)
	s.awaitSignal("the end of the session", session.Done())
}

func lostSessionCounts(s *fixture) {
	s.publish("a")
	for lost := range 3 {
		session := s.consume(s.open(), 1)
		d := s.receive(session)
		if f := d.Facts(); f.Crashes != lost || f.Unstamped || f.Redelivered != (lost > 0) {
			s.Errorf("after %d lost sessions: %+v", lost, f)
		}
		if d.Message().Attempt != 1 {
			s.Errorf("attempt %d", d.Message().Attempt)
		}
		s.must(session.Close(s.ctx()))
		if !s.env.Capabilities.FreeRelease {
			break // the close above was counted as well
		}
		s.receiveAndDisconnect(1)
	}
}

func lostSessionUnstamped(s *fixture) {
	s.publish("a")
	session := s.consume(s.b, 1)
	if f := s.receive(session).Facts(); f.Crashes != 0 || f.Unstamped {
		s.Errorf("a first delivery: %+v", f)
	}
	s.env.Cut(s.T, s.b)
	s.awaitSignal("the end of the session", session.Done())
	d := s.receive(s.consume(s.open(), 1))
	if f := d.Facts(); f.Crashes != 1 || !f.Unstamped {
		s.Errorf("after a lost session: %+v", f)
	}
	s.mustSettle(d, done)
}

// lostSessionSpends: the count is the broker's, so that a fresh client sees it
// go on.
func lostSessionSpends(s *fixture) {
	s.publish("a")
	for lost := range 3 {
		b := s.open()
		session := s.consume(b, 1)
		d := s.receive(session)
		if m, f := d.Message(), d.Facts(); m.Attempt != lost+1 || f.Crashes != 0 || f.Unstamped || f.Redelivered != (lost > 0) {
			s.Errorf("after %d lost sessions: attempt %d, %+v", lost, m.Attempt, f)
		}
		s.env.Cut(s.T, b)
		s.awaitSignal("the end of the session", session.Done())
	}
}

func closeCountsNoCrash(s *fixture) {
	s.publish("read", "unread")
	session := s.consume(s.b, 2)
	s.receive(session)
	s.must(session.Close(s.ctx()))
	for _, d := range s.receiveN(s.consume(s.open(), 2), 2) {
		if d.Facts().Crashes != 0 {
			s.Errorf("%q: %+v", d.Message().Body, d.Facts())
		}
		s.mustSettle(d, done)
	}
}

func prefetchedCountedOnce(s *fixture) {
	const n = 20
	s.publish(numbered("m", n)...)
	s.receiveAndDisconnect(n)
	session := s.consume(s.b, n)
	for _, d := range s.receiveN(session, n) {
		if d.Message().Attempt > s.attemptAfter(1) || d.Facts().Crashes > 1 {
			s.Errorf("%q: attempt %d, %+v", d.Message().Body, d.Message().Attempt, d.Facts())
		}
		s.mustSettle(d, done)
	}
	s.must(session.Close(s.ctx()))
	s.wantFinalState(0)
}

// crashLoop is the case that most brokers get wrong: a message that ends the
// process takes its prefetched neighbours with it, each time.
func crashLoop(s *fixture) {
	const crashes, neighbours = 3, 20
	s.publish(numbered("before", neighbours/2)...)
	s.publish("killer")
	s.publish(numbered("after", neighbours/2)...)
	r := s.start(s.b, s.crashOn("killer"), func(c *holdfast.ConsumerConfig) { c.Policy.Crashes = crashes })
	s.awaitAll(neighbours+1, r)
	m := s.awaitOneParked()
	s.wantReason(m, broker.ReasonCrashLoop)
	most := crashes
	if s.env.Capabilities.Attempts {
		most += len(backoffSchedule) // any of them may have been a retry
	}
	if string(m.Message.Body) != "killer" || m.Capture.Attempt > s.attemptAfter(most) {
		s.Errorf("%q is parked, at attempt %d", m.Message.Body, m.Capture.Attempt)
	}
	s.wantCrashes(r, "killer", most)
	if counters := r.stop(); counters.Parked != 1 {
		s.Errorf("counters %+v", counters)
	}
	s.wantAll(neighbours+1, r)
	s.wantFinalState(1)
}

// crashOn is a handler whose process dies with the message of that body: its
// connections are cut while it runs.
func (s *fixture) crashOn(body string) holdfast.Handler {
	return func(_ context.Context, m *holdfast.Message) error {
		if string(m.Body) != body {
			return nil
		}
		s.env.Cut(s.T, s.b)
		return nil // nobody will hear it: the delivery is the broker's again
	}
}

// wantCrashes checks that the crashing message ran at most most times, and that no other message has more
// than one crash counted.
func (s *fixture) wantCrashes(r *testConsumer, killer string, most int) {
	s.Helper()
	kills := 0
	for _, c := range r.handlerCalls() {
		if c.body() == killer {
			kills++
		}
	}
	if kills == 0 || kills > most {
		s.Errorf("the killer ran %d times, and may %d times", kills, most)
	}
	for _, e := range r.eventsOf(holdfast.EventDone) {
		if e.Crashes > 1 && !strings.HasPrefix(e.MessageID, killer) {
			s.Errorf("%s has %d crashes counted", e.MessageID, e.Crashes)
		}
	}
}

func poison(s *fixture) {
	const n = 20
	other := s.env.NewQueue(s.T)
	for _, queue := range []string{s.queue, other} {
		for _, body := range append(numbered("m", n), "poison") {
			s.env.Publish(s.T, queue, &broker.Message{Body: []byte(body)})
		}
	}
	h := func(_ context.Context, m *holdfast.Message) error {
		if strings.HasPrefix(string(m.Body), "poison") {
			panic(errFail)
		}
		return nil
	}
	first := s.start(s.b, h)
	second := s.start(s.b, succeed, func(c *holdfast.ConsumerConfig) { c.Queue = other })
	first.awaitCounters("its own queue goes on", func(b holdfast.Books) bool { return b.Done == n && b.Parked == 1 })
	second.awaitCounters("another queue goes on", func(b holdfast.Books) bool { return b.Done == n+1 })
	first.stop()
	second.stop()
	s.wantFinalState(1)
}

// handledClearsCrashes: a handler that returns has crashed nothing, so the copy does not inherit the
// delivery's crash count.
func handledClearsCrashes(s *fixture) {
	s.publish("a")
	s.receiveAndDisconnect(1)
	r := s.start(s.b, failFirst(1, errFail))
	done := r.awaitEvents(holdfast.EventDone, 1)[0]
	if delayed := r.awaitEvents(holdfast.EventDelayed, 1)[0]; delayed.Crashes != 1 || delayed.Attempt != 1 {
		s.Errorf("delayed at attempt %d with %d crashes", delayed.Attempt, delayed.Crashes)
	}
	if done.Crashes != 0 || done.Attempt != 2 {
		s.Errorf("done at attempt %d with %d crashes", done.Attempt, done.Crashes)
	}
	r.stop()
	s.wantFinalState(0)
}
