package brokertest

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// This file has the contract's cases about attempt counts. They count handler calls by the producer's message id,
// because the broker gives each copy a new id.
//
// A message that has spent its budget of attempts is parked: set aside for a person. Its count travels in the capture,
// which is the failure headers on a copy, unless Capabilities.Attempts says that the broker's own delivery count is the
// attempt. Policy.Ladder is the backoff, with one delay for each retry. holdfast.Books is a consumer's counters.
//
// Cases end with wantDepthsWithParked(n): the source queue is empty, and n messages are parked. wantEndWithParked(n)
// also checks that nothing still waits for a retry.

const (
	// budget is how many attempts the policy of these cases allows.
	budget = 3

	// nativeLimit is the number of deliveries after which the broker removes a message from a queue of
	// Env.NewLimitedQueue. It is above the budget, so that the budget acts first.
	nativeLimit = 5
)

// withBudget allows budget attempts: the first, and two retries after the suite's shortest delay. It allows as many
// crashes (deliveries that end without a settlement), since the default of 5 would reach nativeLimit.
func withBudget(c *holdfast.ConsumerConfig) {
	c.Policy.Ladder = []time.Duration{backoffSchedule[0], backoffSchedule[0]}
	c.Policy.Crashes = budget
}

// wantBudget checks, after the consumers have stopped, that each of n messages is parked once and was run as often as
// the budget allows. If the broker's count may be too high, the message may have run less often, but never more.
func (s *fixture) wantBudget(n int, consumers ...*testConsumer) {
	s.Helper()
	runs := map[string]int{}
	for _, consumer := range consumers {
		for _, c := range consumer.handlerCalls() {
			runs[c.message.ID]++
		}
	}
	parked := map[string]bool{}
	for _, m := range s.awaitParked(n) {
		s.wantReason(m, broker.ReasonExhausted)
		id, attempt := m.Message.ID, m.Capture.Attempt
		ran := runs[id]
		keptBudget := ran == budget && attempt == budget
		if s.approximate() {
			keptBudget = ran >= 1 && ran <= budget && attempt >= budget
		}
		if parked[id] || !keptBudget {
			s.Errorf("%s ran %d times and is parked at attempt %d (parked before: %v), with a budget of %d",
				id, ran, attempt, parked[id], budget)
		}
		parked[id] = true
	}
}

// approximate reports whether the attempt is a count of the broker's that may be too high. A count in failure headers
// is exact.
func (s *fixture) approximate() bool {
	return s.env.Capabilities.Attempts && !s.env.Capabilities.Exact
}

// spentBudget checks that messages that always fail are parked exactly once, after their last attempt.
func spentBudget(s *fixture) { s.exhaustBudget(5) }

// exhaustBudget lets n messages fail until they are parked.
func (s *fixture) exhaustBudget(n int) *testConsumer {
	s.Helper()
	s.publish(numbered("m", n)...)
	consumer := s.startConsumer(s.client, fail, withBudget) // the handler fail always returns an error
	consumer.awaitCounters("all are parked", func(b holdfast.Books) bool { return b.Parked >= int64(n) })
	consumer.stop()
	s.wantBudget(n, consumer)
	s.wantEndWithParked(n)
	return consumer
}

// restartsBetween checks that the count survives restarts, by using a new client and consumer for each attempt. The
// delays are long enough that a stopping consumer cannot receive the next attempt, and so skip or waste it.
func restartsBetween(s *fixture) {
	if s.env.WaitsInPlace && !s.env.Capabilities.Attempts { // only a copy can carry the count
		s.env.PublishUnkeyed(s.T, s.queue, &broker.Message{ID: newID("a"), Body: []byte("a")})
	} else {
		s.publish("a")
	}
	longDelays := func(c *holdfast.ConsumerConfig) { c.Policy.Ladder = []time.Duration{measurableDelay, measurableDelay} }
	var consumers []*testConsumer
	for len(consumers) < budget {
		consumer := s.startConsumer(s.openClient(), fail, withBudget, longDelays)
		consumers = append(consumers, consumer)
		consumer.awaitCounters("an attempt is over", func(b holdfast.Books) bool { return b.Delayed+b.Parked > 0 })
		if consumer.stop().Parked > 0 { // an approximate count may spend the budget before the last round
			break
		}
	}
	s.wantBudget(1, consumers...)
	s.wantEndWithParked(1)
}

// sharedBudget checks that two consumers together run a message no more often than one would.
func sharedBudget(s *fixture) {
	const n = 10
	wide := func(c *holdfast.ConsumerConfig) {
		c.Prefetch = n
		c.Concurrency = 4
	}
	first, second := s.startConsumer(s.client, fail, withBudget, wide), s.startConsumer(s.openClient(), fail, withBudget, wide)
	// Publish only when both are subscribed, so that they compete for the messages.
	first.awaitState(holdfast.StateAttached)
	second.awaitState(holdfast.StateAttached)
	s.publish(numbered("m", n)...)
	s.eventually("all are parked", func() bool { return first.Books().Parked+second.Books().Parked >= n })
	first.stop()
	second.stop()
	s.wantBudget(n, first, second)
	s.wantEndWithParked(n)
}

// foreignCount checks that a producer's count is ignored if it comes without the other failure headers, even under
// Holdfast's own header names. HandledCount is the counter of another library, Brighter. The broker's own counter
// headers are not tested here.
func foreignCount(s *fixture) {
	s.env.Publish(s.T, s.queue, &broker.Message{Body: []byte("a"), ID: newID("a"), Headers: map[string]any{
		broker.HeaderAttempt: int64(budget), broker.HeaderCrashes: int64(budget), "HandledCount": strconv.Itoa(budget),
	}})
	consumer := s.startConsumer(s.client, park, withBudget)
	m := s.awaitOneParked()
	s.wantReason(m, broker.ReasonVerdict) // parked by the handler, and not for either count
	calls := consumer.handlerCalls()
	ranOnceAsNew := len(calls) == 1 && calls[0].message.Attempt == 1
	if !ranOnceAsNew || m.Capture.Attempt != 1 || m.Capture.Crashes != 0 {
		s.Errorf("%d calls, parked at attempt %d with %d crashes", len(calls), m.Capture.Attempt, m.Capture.Crashes)
	}
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// requeuedByHand moves a parked copy, whose budget is spent, back to its source with its failure headers. It must run
// once and be parked again, and not get a new budget.
func requeuedByHand(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.publish("a")
	stamped := s.parkSettlement()
	stamped.Capture.Attempt = budget
	s.mustSettle(s.receive(session), stamped)
	s.must(session.Close(s.ctx()))
	s.moveParked(func(m *broker.Stored) broker.Action {
		// Unlike a replay, this does not set Fresh, so the copy keeps its counts.
		return broker.Action{Verb: broker.VerbCopy, Target: broker.Target{Queue: s.queue}}
	})
	consumer := s.startConsumer(s.client, fail, withBudget)
	m := s.awaitOneParked()
	s.wantReason(m, broker.ReasonExhausted)
	calls := consumer.handlerCalls()
	ranOnceAsLast := len(calls) == 1 && calls[0].message.Attempt == budget
	if !ranOnceAsLast || m.Capture.ID != stamped.Capture.ID { // all copies of a message share one capture id
		s.Errorf("%d calls, and the capture is %+v", len(calls), *m.Capture)
	}
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// replayResetsCounts checks that a parked message that is replayed starts again at attempt 1, with no hold counted
// (Lap), and marked as redelivered.
func replayResetsCounts(s *fixture) {
	s.publish("a")
	consumer := s.startConsumer(s.client, park)
	consumer.awaitCounters("it is parked", func(b holdfast.Books) bool { return b.Parked == 1 })
	consumer.stop()
	replay := s.copyTo(s.queue)
	s.moveParked(replay)
	second := s.startConsumer(s.openClient(), succeed)
	m := second.awaitCalls(1)[0].message
	if m.Attempt != 1 || m.Lap != 0 || !m.Redelivered {
		s.Errorf("attempt %d, lap %d, redelivered %v", m.Attempt, m.Lap, m.Redelivered)
	}
	second.awaitEvents(holdfast.EventDone, 1)
	second.stop()
	s.wantDepthsWithParked(0)
}

// moveParked waits for the one parked message, and moves it with the action that pick returns: a scan (a "sift")
// removes each message that it has copied.
func (s *fixture) moveParked(pick func(*broker.Stored) broker.Action) {
	s.Helper()
	s.awaitParked(1)
	s.wantScanCounts(s.scan(s.env.Parked(s.queue), broker.SiftOptions{}, pick), broker.Sifted{Seen: 1, Copied: 1})
	s.parks.addMoved() // so that the next awaitParked is not fooled by a queue depth that still includes this message
}

// budgetBeforeNativeLimit checks that a budget below the broker's delivery limit parks as usual, without a warning.
func budgetBeforeNativeLimit(s *fixture) {
	s.queue = s.env.NewLimitedQueue(s.T, nativeLimit)
	consumer := s.exhaustBudget(3)
	if reported := consumer.limitWarnings(); len(reported) != 0 {
		s.Errorf("a budget of %d beside a limit of %d is doubted: %q", budget, nativeLimit, reported)
	}
}

// nativeLimitWarns checks that a policy that reaches the broker's delivery limit gets exactly one warning, even after a
// reconnect. The consumer gives it if the driver declares the limit in Capabilities.NativeLimit. A driver that declares
// 0 there must name the limit in a warning of its own.
func nativeLimitWarns(s *fixture) {
	s.queue = s.env.NewLimitedQueue(s.T, nativeLimit)
	session := s.openSession(s.client)
	limit := session.Capabilities().NativeLimit
	s.must(session.Close(s.ctx()))
	if caps := s.env.Capabilities; caps.Attempts && caps.Stamp {
		// The broker's delivery count is the attempt, and the driver can give a message back as a copy (Stamp). So no
		// warning is due: the consumer replaces the message in time by a copy, whose delivery count starts again.
		s.wantAttemptsBeyondLimit(limit)
		return
	}
	consumer := s.startConsumer(s.client, succeed, func(c *holdfast.ConsumerConfig) {
		c.Policy.Ladder = make([]time.Duration, nativeLimit-1) // with the first attempt, that reaches the limit
		for i := range c.Policy.Ladder {
			c.Policy.Ladder[i] = backoffSchedule[0]
		}
		c.Policy.Crashes = nativeLimit
	})
	consumer.awaitEvents(holdfast.EventAttached, 1)
	consumer.awaitEvents(holdfast.EventWarning, 1)
	s.env.Cut(s.T, s.client) // drops the connections, so that the consumer subscribes ("attaches") again
	consumer.awaitEvents(holdfast.EventAttached, 2)
	consumer.stop()
	reported := consumer.limitWarnings()
	warnedOnce := len(reported) == 1 && strings.Contains(reported[0], strconv.Itoa(nativeLimit))
	switch {
	case limit == 0 && len(reported) == 0: // the driver warns in its own words
		if first := consumer.eventsOf(holdfast.EventWarning)[0].Text; !strings.Contains(first, strconv.Itoa(nativeLimit)) {
			s.Errorf("the limit of %d is not declared, and the warning does not name it: %q", nativeLimit, first)
		}
	case limit != nativeLimit || !warnedOnce:
		s.Errorf("a limit of %d is declared as %d, and told as %q", nativeLimit, limit, reported)
	}
}

// wantAttemptsBeyondLimit checks that a policy with more attempts than the broker's limit still parks the message as
// exhausted, without a warning. declared is the limit that the session declares, or 0 for none.
func (s *fixture) wantAttemptsBeyondLimit(declared int) {
	s.publish("a")
	consumer := s.startConsumer(s.client, fail, func(c *holdfast.ConsumerConfig) {
		c.Policy.Ladder = slices.Repeat(backoffSchedule[:1], nativeLimit) // with the first attempt, one over the limit
	})
	consumer.awaitEvents(holdfast.EventParked, 1)
	consumer.stop()
	s.wantReason(s.awaitOneParked(), broker.ReasonExhausted)
	wrongLimit := declared != 0 && declared != nativeLimit
	if reported := consumer.limitWarnings(); wrongLimit || len(reported) > 0 {
		s.Errorf("a limit of %d is declared as %d, and told as %q", nativeLimit, declared, reported)
	}
}

// limitWarnings returns the consumer's warnings that the broker's limit acts before the policy's. It knows them by
// their wording.
func (r *testConsumer) limitWarnings() (reported []string) {
	for _, e := range r.eventsOf(holdfast.EventWarning) {
		if strings.Contains(e.Text, "effective limit") {
			reported = append(reported, e.Text)
		}
	}
	return reported
}
