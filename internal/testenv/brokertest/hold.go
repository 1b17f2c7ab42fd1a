package brokertest

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// These cases check holds. A handler that returns holdfast.Hold makes its message wait for Policy.Hold, without
// spending an attempt. Each such wait is a lap. After Policy.Laps of them, the message is parked: set aside for a
// person, with failure headers that are called its capture. Policy.Ladder is the backoff between attempts.

var holdCases = []testCase{
	{name: "returns_by_itself_and_counts_laps", run: holdReturns, needs: all(holds)},
	{name: "tells_that_it_returned", run: holdEmitsEvents, needs: all(holds)},
	{name: "spent_laps_park", run: spentLaps, needs: all(holds)},
	{name: "keeps_the_attempt", run: holdKeepsAttempt, needs: all(holds, delays)},
	{name: "takes_over_from_a_spent_ladder_if_asked", run: exhaustedHold, needs: all(holds)},
	{name: "several_return_each_once", run: holdSeveral, needs: all(holds)},
	{name: "an_operator_ends_it_early", run: holdResume, needs: all(holds), requires: canBrowseHolds},
	{name: "survives_the_consumer", run: holdSurvives, needs: all(holds)},
	{name: "a_source_that_cannot_hold_parks", run: cannotHold, lacks: all(holds)},
	{name: "a_transient_source_parks", run: transientParks, requires: hasTransient},
}

func hold(context.Context, *holdfast.Message) error { return holdfast.Hold(errFail) }

// holdReturns checks that a held message returns on time, each time with one lap more and the same attempt.
func holdReturns(s *fixture) {
	s.publish("a")
	consumer := s.startConsumer(s.client, failFirst(2, holdfast.Hold(errFail)))
	calls := consumer.awaitCalls(3)
	for i, c := range calls {
		if c.message.Attempt != 1 || c.message.Lap != i {
			s.Errorf("call %d is attempt %d, lap %d", i+1, c.message.Attempt, c.message.Lap)
		}
	}
	s.wantGap(calls[0], calls[1], holdTime)
	s.wantGap(calls[1], calls[2], holdTime)
	consumer.awaitEvents(holdfast.EventDone, 1)
	if counters := consumer.stop(); counters.Held != 2 || counters.Done != 1 {
		s.Errorf("counters %+v", counters)
	}
	s.wantEndWithParked(0)
}

// holdEmitsEvents checks that the events for the start and the end of a hold name the same failure.
func holdEmitsEvents(s *fixture) {
	s.publish("a")
	consumer := s.startConsumer(s.client, failFirst(1, holdfast.Hold(errFail)))
	held, returned := consumer.awaitEvents(holdfast.EventHeld, 1)[0], consumer.awaitEvents(holdfast.EventHoldEnded, 1)[0]
	if held.CaptureID == "" || held.CaptureID != returned.CaptureID {
		s.Errorf("held %q, returned %q", held.CaptureID, returned.CaptureID)
	}
	consumer.awaitEvents(holdfast.EventDone, 1)
	consumer.stop()
}

// spentLaps checks that a message is parked when it asks for a hold after its last lap.
func spentLaps(s *fixture) {
	s.publish("a")
	consumer := s.startConsumer(s.client, hold, func(c *holdfast.ConsumerConfig) { c.Policy.Laps = 2 })
	m := s.awaitOneParked()
	s.wantReason(m, broker.ReasonLapsExhausted)
	if n := len(consumer.handlerCalls()); n != 3 || m.Capture.Lap != 2 || m.Capture.Attempt != 1 {
		s.Errorf("%d calls, parked at lap %d of attempt %d", n, m.Capture.Lap, m.Capture.Attempt)
	}
	consumer.stop()
	s.wantEndWithParked(1)
}

// holdKeepsAttempt fails a message, holds it, and lets it succeed. The hold must neither spend an attempt nor reset the
// count.
func holdKeepsAttempt(s *fixture) {
	s.publish("a")
	n := 0
	consumer := s.startConsumer(s.client, func(context.Context, *holdfast.Message) error {
		n++ // one handler at a time
		return []error{errFail, holdfast.Hold(errFail), nil}[n-1]
	})
	calls := consumer.awaitCalls(3)
	if m := calls[2].message; m.Attempt != 2 || m.Lap != 1 {
		s.Errorf("attempt %d, lap %d", m.Attempt, m.Lap)
	}
	consumer.awaitEvents(holdfast.EventDone, 1)
	consumer.stop()
	s.wantEndWithParked(0)
}

// exhaustedHold checks that Policy.HoldExhausted holds a message after its last attempt, until its laps are spent too.
func exhaustedHold(s *fixture) {
	s.publish("a")
	consumer := s.startConsumer(s.client, fail, func(c *holdfast.ConsumerConfig) {
		c.Policy.Ladder = []time.Duration{}
		c.Policy.HoldExhausted = true
		c.Policy.Laps = 2
	})
	m := s.awaitOneParked()
	if n := len(consumer.handlerCalls()); n != 3 || m.Capture.Lap != 2 || m.Capture.Attempt != 1 {
		s.Errorf("%d calls, parked at lap %d of attempt %d", n, m.Capture.Lap, m.Capture.Attempt)
	}
	if counters := consumer.stop(); counters.Held != 2 || counters.Parked != 1 {
		s.Errorf("counters %+v", counters)
	}
	s.wantEndWithParked(1)
}

// holdSeveral checks that each of several held messages returns exactly once.
func holdSeveral(s *fixture) {
	const n = 5
	s.publish(numbered("m", n)...)
	consumer := s.startConsumer(s.client, failFirst(1, holdfast.Hold(errFail)))
	consumer.awaitEvents(holdfast.EventDone, n)
	if counters := consumer.stop(); counters.Held != n || counters.Done != n || counters.Received != 2*n {
		s.Errorf("counters %+v", counters)
	}
	s.wantEndWithParked(0)
}

// holdResume checks that a hold of an hour can be ended early. Like the command "holdfast resume", it copies the
// messages from the hold queue to the consumed queue, with their failure headers. It repeats that until both are done.
func holdResume(s *fixture) {
	s.publish("a", "b")
	consumer := s.startConsumer(s.client, failFirst(1, holdfast.Hold(errFail)), func(c *holdfast.ConsumerConfig) { c.Policy.Hold = time.Hour })
	consumer.awaitEvents(holdfast.EventHeld, 2)
	s.eventually("both are resumed", func() bool {
		s.scan(s.env.Hold(s.queue), broker.SiftOptions{}, func(*broker.Stored) broker.Action {
			return broker.Action{Verb: broker.VerbCopy, Target: broker.Target{Queue: s.queue}}
		})
		return len(consumer.eventsOf(holdfast.EventDone)) == 2
	})
	if calls := consumer.handlerCalls(); len(calls) != 4 || calls[3].message.Lap != 1 || calls[3].message.Attempt != 1 {
		s.Errorf("%d calls, the last is lap %d of attempt %d", len(calls), calls[3].message.Lap, calls[3].message.Attempt)
	}
	consumer.stop()
	if n := s.depth(s.env.Hold(s.queue)); n != 0 {
		s.Errorf("%d are still held", n)
	}
}

// holdSurvives stops the consumer during the hold, and checks that another consumer gets the message.
func holdSurvives(s *fixture) {
	s.publish("a")
	first := s.startConsumer(s.client, hold)
	first.awaitEvents(holdfast.EventHeld, 1)
	first.stop()
	second := s.startConsumer(s.openClient(), succeed)
	m := second.awaitCalls(1)[0].message
	hasLostLap := m.Lap == 0 && !s.env.WaitsInPlace
	if hasLostLap || m.Attempt > s.attemptAfterRedeliveries(1) {
		s.Errorf("lap %d, attempt %d", m.Lap, m.Attempt)
	}
	second.awaitEvents(holdfast.EventDone, 1)
	second.stop()
	s.wantEndWithParked(0)
}

// cannotHold checks that a message is parked at once if the driver has no holds. ReasonNoncanonicalRoute means that a
// held copy could not have returned to its queue.
func cannotHold(s *fixture) {
	s.publish("a")
	consumer := s.startConsumer(s.client, hold)
	s.wantReason(s.awaitOneParked(), broker.ReasonNoncanonicalRoute)
	if n := len(consumer.handlerCalls()); n != 1 {
		s.Errorf("%d calls", n)
	}
	consumer.stop()
	s.wantEndWithParked(1)
}

// transientParks is like cannotHold, for a queue that may be gone when the hold ends.
func transientParks(s *fixture) {
	s.queue = s.env.NewTransientQueue(s.T)
	s.publish("a")
	consumer := s.startConsumer(s.client, hold)
	s.wantReason(s.awaitOneParked(), broker.ReasonNoncanonicalRoute)
	consumer.stop()
}
