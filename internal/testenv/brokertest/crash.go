package brokertest

import (
	"context"
	"strings"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// These cases check how crashes are counted, so that a message that kills its process is parked (set aside for a
// person) and its neighbours are not. Env.Cut simulates a crash by dropping a client's connections.
//
// To "charge" a message is to count a crash against it. A driver learns of a crash in one of three ways, unless the
// queue is "uncounted" and nothing shows one:
//   - With Capabilities.Counts, the broker counts deliveries.
//   - With Capabilities.Attempts, that count is the attempt, and no crash is counted separately.
//   - Otherwise the broker only flags a redelivery. Facts.Unstamped then asks the consumer to write the count into a
//     copy.
//
// With Capabilities.FreeRelease, a message that is given back in an orderly way, as by Close, is not charged. A session
// is one subscription to the queue, and holdfast.Books is a consumer's counters. wantEndWithParked(n) checks that n
// messages are parked, and that nothing else is left in any queue.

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

// receiveAndDisconnect receives n messages with a new client, and drops its connections before it has settled any.
func (s *fixture) receiveAndDisconnect(n int) {
	s.Helper()
	b := s.openClient()
	session := s.consumeWithPrefetch(b, n)
	s.receiveN(session, n)
	s.env.Cut(s.T, b)
	s.awaitSignal("the end of the session", session.Done())
}

// lostSessionCounts checks that each lost session adds a crash, and no attempt. Each round looks at the message in a
// session that closes in order, and then loses another session.
func lostSessionCounts(s *fixture) {
	s.publish("a")
	for lost := range 3 {
		session := s.consumeWithPrefetch(s.openClient(), 1)
		d := s.receive(session)
		if f := d.Facts(); f.Crashes != lost || f.Unstamped || f.Redelivered != (lost > 0) {
			s.Errorf("after %d lost sessions: %+v", lost, f)
		}
		if d.Message().Attempt != 1 {
			s.Errorf("attempt %d", d.Message().Attempt)
		}
		s.must(session.Close(s.ctx()))
		if !s.env.Capabilities.FreeRelease {
			break // the Close above was charged, so the count would no longer equal the lost sessions
		}
		s.receiveAndDisconnect(1)
	}
}

// lostSessionUnstamped checks that, without a counter in the broker, a redelivery shows one crash and is Unstamped.
func lostSessionUnstamped(s *fixture) {
	s.publish("a")
	session := s.consumeWithPrefetch(s.client, 1)
	if f := s.receive(session).Facts(); f.Crashes != 0 || f.Unstamped {
		s.Errorf("a first delivery: %+v", f)
	}
	s.env.Cut(s.T, s.client)
	s.awaitSignal("the end of the session", session.Done())
	d := s.receive(s.consumeWithPrefetch(s.openClient(), 1))
	if f := d.Facts(); f.Crashes != 1 || !f.Unstamped {
		s.Errorf("after a lost session: %+v", f)
	}
	s.mustSettle(d, doneSettlement)
}

// lostSessionSpends checks that each lost session spends an attempt. The count is the broker's, so a new client sees it
// continue.
func lostSessionSpends(s *fixture) {
	s.publish("a")
	for lost := range 3 {
		b := s.openClient()
		session := s.consumeWithPrefetch(b, 1)
		d := s.receive(session)
		m, f := d.Message(), d.Facts()
		showsCrash := f.Crashes != 0 || f.Unstamped
		if m.Attempt != lost+1 || showsCrash || f.Redelivered != (lost > 0) {
			s.Errorf("after %d lost sessions: attempt %d, %+v", lost, m.Attempt, f)
		}
		s.env.Cut(s.T, b)
		s.awaitSignal("the end of the session", session.Done())
	}
}

// closeCountsNoCrash checks that an orderly Close counts no crash, for a received message or a prefetched one.
func closeCountsNoCrash(s *fixture) {
	s.publish("read", "unread")
	session := s.consumeWithPrefetch(s.client, 2)
	s.receive(session)
	s.must(session.Close(s.ctx()))
	for _, d := range s.receiveN(s.consumeWithPrefetch(s.openClient(), 2), 2) {
		if d.Facts().Crashes != 0 {
			s.Errorf("%q: %+v", d.Message().Body, d.Facts())
		}
		s.mustSettle(d, doneSettlement)
	}
}

// prefetchedCountedOnce checks that one lost session adds at most one crash to each of its messages, or one attempt if
// the broker counts those.
func prefetchedCountedOnce(s *fixture) {
	const n = 20
	s.publish(numbered("m", n)...)
	s.receiveAndDisconnect(n)
	session := s.consumeWithPrefetch(s.client, n)
	for _, d := range s.receiveN(session, n) {
		if d.Message().Attempt > s.attemptAfterRedeliveries(1) || d.Facts().Crashes > 1 {
			s.Errorf("%q: attempt %d, %+v", d.Message().Body, d.Message().Attempt, d.Facts())
		}
		s.mustSettle(d, doneSettlement)
	}
	s.must(session.Close(s.ctx()))
	s.wantEndWithParked(0)
}

// crashLoop checks that only the message that kills the process is parked, although each crash also hits its prefetched
// neighbours.
func crashLoop(s *fixture) {
	const crashes, neighbours = 3, 20
	s.publish(numbered("before", neighbours/2)...)
	s.publish("killer")
	s.publish(numbered("after", neighbours/2)...)
	// Policy.Crashes is the number of crashes after which a message is parked without running again.
	consumer := s.startConsumer(s.client, s.crashOn("killer"), func(c *holdfast.ConsumerConfig) { c.Policy.Crashes = crashes })
	s.awaitAllSettled(neighbours+1, consumer)
	m := s.awaitOneParked()
	s.wantReason(m, broker.ReasonCrashLoop)
	maxRuns := crashes
	if s.env.Capabilities.Attempts {
		// A redelivery after a crash cannot be told from a retry, so the policy's retries are used up first.
		maxRuns += len(backoffSchedule)
	}
	maxAttempt := s.attemptAfterRedeliveries(maxRuns) // 1, unless the broker counts each delivery as an attempt
	if string(m.Message.Body) != "killer" || m.Capture.Attempt > maxAttempt {
		s.Errorf("%q is parked, at attempt %d", m.Message.Body, m.Capture.Attempt)
	}
	s.wantCrashes(consumer, "killer", maxRuns)
	if counters := consumer.stop(); counters.Parked != 1 {
		s.Errorf("counters %+v", counters)
	}
	s.wantNoneLost(neighbours+1, consumer)
	s.wantEndWithParked(1)
}

// crashOn returns a handler that simulates a crash for the message with this body, by cutting the case's client.
func (s *fixture) crashOn(body string) holdfast.Handler {
	return func(_ context.Context, m *holdfast.Message) error {
		if string(m.Body) != body {
			return nil
		}
		s.env.Cut(s.T, s.client)
		return nil // no ack can follow: the broker has taken the delivery back
	}
}

// wantCrashes checks that the message with the body killer ran between 1 and maxRuns times, and that no other message
// has more than one crash counted. After a crash the consumer stops prefetching, which must spare them the next.
func (s *fixture) wantCrashes(consumer *testConsumer, killer string, maxRuns int) {
	s.Helper()
	kills := 0
	for _, c := range consumer.handlerCalls() {
		if c.body() == killer {
			kills++
		}
	}
	if kills == 0 || kills > maxRuns {
		s.Errorf("the killer ran %d times, and may %d times", kills, maxRuns)
	}
	for _, e := range consumer.eventsOf(holdfast.EventDone) {
		isKiller := strings.HasPrefix(e.MessageID, killer) // publish begins each id with the body
		if e.Crashes > 1 && !isKiller {
			s.Errorf("%s has %d crashes counted", e.MessageID, e.Crashes)
		}
	}
}

// poison checks that a message whose handler panics stops neither its own queue nor another one of the same client.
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
	first := s.startConsumer(s.client, h)
	// This handler never panics, so its "poison" is done like the rest.
	second := s.startConsumer(s.client, succeed, func(c *holdfast.ConsumerConfig) { c.Queue = other })
	first.awaitCounters("its own queue goes on", func(b holdfast.Books) bool { return b.Done == n && b.Parked == 1 })
	second.awaitCounters("another queue goes on", func(b holdfast.Books) bool { return b.Done == n+1 })
	first.stop()
	second.stop()
	s.wantEndWithParked(1)
}

// handledClearsCrashes checks that the copy for a retry does not inherit the crash count: a handler that has returned
// has crashed nothing.
func handledClearsCrashes(s *fixture) {
	s.publish("a")
	s.receiveAndDisconnect(1)
	// Attempt 1 arrives with that crash, and fails: it is "delayed" for a retry. Attempt 2 succeeds.
	consumer := s.startConsumer(s.client, failFirst(1, errFail))
	done := consumer.awaitEvents(holdfast.EventDone, 1)[0]
	if delayed := consumer.awaitEvents(holdfast.EventDelayed, 1)[0]; delayed.Crashes != 1 || delayed.Attempt != 1 {
		s.Errorf("delayed at attempt %d with %d crashes", delayed.Attempt, delayed.Crashes)
	}
	if done.Crashes != 0 || done.Attempt != 2 {
		s.Errorf("done at attempt %d with %d crashes", done.Attempt, done.Crashes)
	}
	consumer.stop()
	s.wantEndWithParked(0)
}
