package brokertest

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// The life of a consumer, through the core.
var consumerCases = []testCase{
	{name: "a_missing_queue_is_returned_at_once", run: runMissing},
	{name: "a_stop_lets_the_handler_finish", run: stopFinishes},
	{name: "a_stop_gives_back_what_did_not_run", run: stopRequeues},
	{name: "a_handler_cut_off_after_the_grace_is_released", run: graceSpendsNothing},
	{name: "two_consumers_share_one_budget", run: twoConsumers, needs: all(delays)},
	{name: "a_cut_of_one_consumer_charges_no_more_than_the_broker_counts", run: cutOfOne},
	{name: "many_handlers_at_once_take_each_message_once", run: manyHandlers},
}

func runMissing(s *fixture) {
	r := s.start(s.b, succeed, func(c *holdfast.ConsumerConfig) { c.Queue += "-missing" })
	s.awaitSignal("Run returns", r.done)
	s.wantError(r.err, broker.ErrMissing)
}

// gate is a handler that waits inside.
type gate struct {
	entered chan struct{}
	opened  chan struct{}
	once    sync.Once
}

func newGate() *gate { return &gate{entered: make(chan struct{}), opened: make(chan struct{})} }

func (g *gate) wait(context.Context, *holdfast.Message) error {
	g.once.Do(func() { close(g.entered) })
	<-g.opened
	return nil
}

func stopFinishes(s *fixture) {
	g := newGate()
	s.publish("a")
	r := s.start(s.b, g.wait)
	s.awaitSignal("the handler runs", g.entered)
	r.cancel()
	r.awaitState(holdfast.StateStopping)
	close(g.opened)
	if counters := r.stop(); counters.Done != 1 || counters.Released != 0 {
		s.Errorf("counters %+v", counters)
	}
	s.wantFinalState(0)
}

func stopRequeues(s *fixture) {
	g := newGate()
	s.publish(numbered("m", 5)...)
	r := s.start(s.b, g.wait)
	s.awaitSignal("the handler runs", g.entered)
	r.cancel()
	r.awaitState(holdfast.StateStopping)
	close(g.opened)
	r.stop()
	second := s.start(s.open(), succeed)
	rest := 5 - int(r.Books().Done)
	second.awaitCounters("the rest is done", func(b holdfast.Books) bool { return int(b.Done) == rest })
	// The handler may end before the flow has paused. One more message then arrives, and some brokers count each delivery.
	mayCountOne := s.env.Capabilities.Attempts
	for _, c := range second.handlerCalls() {
		if mayCountOne && c.m.Attempt == 2 {
			mayCountOne = false
		} else if c.m.Attempt != 1 {
			s.Errorf("%q came as attempt %d", c.body(), c.m.Attempt)
		}
	}
	second.stop()
	s.wantFinalState(0)
}

// attemptAfterGiveBack is 1, unless the consumer had to release the message itself: it has a group, or there are no copies.
func (s *fixture) attemptAfterGiveBack(m holdfast.Message) int {
	if m.OrderingKey == "" && s.env.Capabilities.Stamp {
		return 1
	}
	return s.attemptAfter(1)
}

func graceSpendsNothing(s *fixture) {
	grace := 50 * time.Millisecond
	if s.env.Capabilities.Attempts {
		// The message goes back as a copy. An open poll must not use up the second that a stop has for that.
		grace = 2 * time.Second
	}
	entered := make(chan struct{})
	s.publish("a")
	r := s.start(s.b, func(ctx context.Context, _ *holdfast.Message) error {
		close(entered)
		<-ctx.Done()
		return ctx.Err()
	}, func(c *holdfast.ConsumerConfig) { c.Grace = grace })
	s.awaitSignal("the handler runs", entered)
	if counters := r.stop(); counters.Released != 1 || counters.Received != 1 {
		s.Errorf("counters %+v", counters)
	}
	second := s.start(s.open(), succeed)
	if m := second.awaitCalls(1)[0].m; m.Attempt != s.attemptAfterGiveBack(m) || m.Lap != 0 {
		s.Errorf("attempt %d, lap %d", m.Attempt, m.Lap)
	}
	second.awaitEvents(holdfast.EventDone, 1)
	second.stop()
	s.wantFinalState(0)
}

func twoConsumers(s *fixture) {
	const n = 10
	wide := func(c *holdfast.ConsumerConfig) {
		c.Prefetch = 10
		c.Concurrency = 4
	}
	first, second := s.start(s.b, fail, wide), s.start(s.open(), fail, wide)
	first.awaitState(holdfast.StateAttached)
	second.awaitState(holdfast.StateAttached)
	s.publish(numbered("m", n)...)
	list := s.awaitParked(n)
	for _, m := range list {
		s.wantReason(m, broker.ReasonExhausted)
	}
	runs := map[string]int{}
	for _, c := range append(first.handlerCalls(), second.handlerCalls()...) {
		runs[c.body()]++
	}
	for body, count := range runs {
		if count != len(backoffSchedule)+1 {
			s.Errorf("%s ran %d times", body, count)
		}
	}
	first.stop()
	second.stop()
	s.wantFinalState(n)
}

// cutOfOne: one consumer holds prefetched messages when its connection is cut,
// and another gets them.
func cutOfOne(s *fixture) {
	const n = 20
	victim := s.open()
	session := s.consume(victim, n)
	s.publish(numbered("m", n)...)
	s.receiveN(session, n/2)
	survivor := s.start(s.b, succeed)
	survivor.awaitState(holdfast.StateAttached)
	s.env.Cut(s.T, victim)
	survivor.awaitCounters("all are done", func(b holdfast.Books) bool { return b.Done == n })
	for _, c := range survivor.handlerCalls() {
		if c.m.Attempt > s.attemptAfter(1) {
			s.Errorf("%s came as attempt %d", c.body(), c.m.Attempt)
		}
	}
	for _, e := range survivor.eventsOf(holdfast.EventDone) {
		if e.Crashes > 1 {
			s.Errorf("%s has %d crashes counted", e.MessageID, e.Crashes)
		}
	}
	survivor.stop()
	s.wantFinalState(0)
}

func manyHandlers(s *fixture) {
	const n = 200
	s.publish(numbered("m", n)...)
	r := s.start(s.b, succeed, func(c *holdfast.ConsumerConfig) { c.Concurrency = 16 })
	r.awaitCounters("all are done", func(b holdfast.Books) bool { return b.Done == n })
	runs := map[string]int{}
	for _, c := range r.handlerCalls() {
		runs[c.body()]++
	}
	if len(runs) != n || len(r.handlerCalls()) != n {
		s.Errorf("%d calls for %d messages", len(r.handlerCalls()), len(runs))
	}
	r.stop()
	s.wantFinalState(0)
}
