package brokertest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// These cases check that a queue keeps moving in spite of slow handlers, restarts, crashes and problems with parking.
//
//   - To park a message is to publish a copy to a queue where it waits for a person. A case ends with
//     want...WithParked(n), which checks that n messages are parked and that no others are left.
//   - A killer is a message that crashes its process. Holdfast cannot tell which message that was, so it "charges" the
//     crash to each one in flight. A message with Policy.Crashes of them is parked.
//   - A single-active queue serves one consumer at a time.
//   - Policy.Ladder is the backoff, and holdfast.Books is a consumer's counters.
//   - Env.Cut drops a client's connections, and Env.Block makes the server refuse publishes.
//
// A case runs only if the driver has the capabilities in needs, and none of those in lacks. With stamps, a message can
// be given back with its counts. With attempts, the broker's delivery count is the attempt, and includes crashes.
// With uncounted, attempts cannot be limited at all.

func progressCases() []testCase {
	cases := []testCase{
		{name: "a_slow_first_message_delays_nobody", run: slowFirst},
		{name: "a_restart_brings_back_full_concurrency", run: restarts(1)},
		{name: "two_restarts_in_a_row_bring_back_full_concurrency", run: restarts(2)},
		{name: "nothing_that_a_dead_consumer_had_starves_behind_a_backlog", run: noneStarves, requires: deliversFairly},
		{name: "a_message_charged_twice_runs_alone_and_the_others_go_on", run: suspectAlone, needs: all(stamps), lacks: all(attempts, uncounted)},
		{name: "a_single_active_source_has_one_handler_and_keeps_its_order", run: singleActiveOrder, requires: hasSingleActive},
		{name: "a_single_active_source_changes_hands_in_order", run: singleActiveHandover, requires: hasSingleActive},
		{name: "a_handler_that_never_returns_is_a_failure", run: endlessHandler},
		{name: "a_handler_that_the_broker_gives_up_on_is_a_failure", run: overdueHandler, requires: hasConsumerTimeout, serial: true},
		{name: "a_killer_is_parked_before_the_broker_drops_it", run: crashLoopBelowLimit, lacks: all(attempts), requires: hasLimited},
	}
	for _, prefetch := range []int{1, 10, 100} {
		at := fmt.Sprintf("_at_prefetch_%d", prefetch)
		cases = append(cases,
			testCase{name: "copies_that_are_refused_stop_nobody_else" + at, run: refusedCopies(prefetch)},
			testCase{name: "copies_that_are_blocked_stop_nobody_else" + at, run: blockedCopies(prefetch), requires: canBlock, serial: true})
	}
	return cases
}

func withPrefetch(n int) consumerOption {
	return func(c *holdfast.ConsumerConfig) { c.Prefetch = n }
}

func withConcurrency(n int) consumerOption {
	return func(c *holdfast.ConsumerConfig) { c.Concurrency = n }
}

// blockingHandler blocks each call until release, and counts the blocked calls.
type blockingHandler struct {
	active   atomic.Int64
	released chan struct{}
	release  func()
}

func newBlockingHandler() *blockingHandler {
	c := &blockingHandler{released: make(chan struct{})}
	c.release = sync.OnceFunc(func() { close(c.released) })
	return c
}

func (c *blockingHandler) handle(context.Context, *holdfast.Message) error {
	c.active.Add(1)
	defer c.active.Add(-1)
	<-c.released
	return nil
}

func (s *fixture) awaitBlocked(c *blockingHandler, n int64) {
	s.Helper()
	s.eventually(fmt.Sprintf("%d handlers run at once", n), func() bool { return c.active.Load() == n })
}

// slowFirst checks that the other messages are done while the first one still runs.
func slowFirst(s *fixture) {
	const n = 20
	s.publish("slow")
	s.publish(numbered("m", n)...)
	slow := newBlockingHandler()
	defer slow.release()
	consumer := s.startConsumer(s.client, func(ctx context.Context, m *holdfast.Message) error {
		if string(m.Body) == "slow" {
			return slow.handle(ctx, m)
		}
		return nil
	}, withPrefetch(n), withConcurrency(4))
	consumer.awaitCounters("the others are done", func(b holdfast.Books) bool { return b.Done == n })
	slow.release()
	consumer.awaitCounters("all are done", func(b holdfast.Books) bool { return b.Done == n+1 })
	consumer.stop()
	s.wantEndWithParked(0)
}

// restarts returns a case that stops a saturated consumer gracefully, that many times. Each next consumer must reach
// full concurrency.
func restarts(times int) func(*fixture) {
	return func(s *fixture) {
		const n, concurrency = 60, 8
		const prefetch = n / 2 // above concurrency, so a consumer that stops also has messages to give back
		s.publish(numbered("m", n)...)
		finished := int64(0)
		for range times {
			stopping := s.startSaturated(prefetch, concurrency, func(consumer *testConsumer) {
				consumer.cancel()
				consumer.awaitState(holdfast.StateStopping)
			})
			finished += stopping.stop().Done // stop returns the final counters
		}
		last := s.startSaturated(prefetch, concurrency, func(*testConsumer) {})
		last.awaitCounters("the rest is done", func(b holdfast.Books) bool { return finished+b.Done == n })
		last.stop()
		s.wantEndWithParked(0)
	}
}

// startSaturated starts a consumer, calls full when all its handlers are busy, and then releases them.
func (s *fixture) startSaturated(prefetch, concurrency int, full func(*testConsumer)) *testConsumer {
	s.Helper()
	c := newBlockingHandler()
	defer c.release()
	consumer := s.startConsumer(s.openClient(), c.handle, withPrefetch(prefetch), withConcurrency(concurrency))
	s.awaitBlocked(c, int64(concurrency))
	full(consumer)
	return consumer
}

// noneStarves checks that the messages of a dead consumer run again although the backlog never shrinks: the handler
// publishes a new message for each one that it gets. The dead consumer is a bare session of the client victim.
func noneStarves(s *fixture) {
	const backlog, prefetch = 100, 20
	s.useSharedQueue() // one from which two consumers can receive at once
	s.publish(numbered("m", backlog)...)
	var stopPublishing atomic.Bool
	defer stopPublishing.Store(true)
	var published atomic.Int64
	published.Store(backlog)
	consumer := s.startConsumer(s.client, func(context.Context, *holdfast.Message) error {
		if !stopPublishing.Load() {
			published.Add(1)
			s.env.Publish(s.T, s.queue, &broker.Message{Body: []byte("next"), ID: newID("next")})
		}
		return nil
	}, withPrefetch(prefetch), withConcurrency(4))
	victim := s.openClient()
	missing := map[string]bool{} // the ids of the victim's messages that have not run since
	session := s.consumeWithPrefetch(victim, prefetch)
	for _, d := range s.receiveN(session, prefetch) {
		missing[d.Message().ID] = true
	}
	s.env.Cut(s.T, victim)
	// If the broker leases its messages, a session can outlast a cut. It would take messages again, which nobody settles.
	// So it is closed, with a context that has ended, so that Close does not wait.
	ended, cancel := context.WithCancel(s.Context())
	cancel()
	_ = session.Close(ended)
	s.eventually("all that the dead one had has run", func() bool {
		for _, e := range consumer.eventsOf(holdfast.EventDone) {
			delete(missing, e.MessageID)
		}
		return len(missing) == 0
	})
	stopPublishing.Store(true)
	consumer.awaitCounters("the backlog is gone", func(b holdfast.Books) bool { return b.InFlight == 0 && b.Done >= published.Load() })
	consumer.stop()
	s.wantDepthsWithParked(0)
}

// suspectAlone checks that a message with two crashes runs while no other handler does, so that a third crash would be
// charged to as few others as possible. The consumer must then return to full concurrency.
func suspectAlone(s *fixture) {
	const n, concurrency = 20, 4
	suspect := captureAtAttempt(s.queue, 1) // failure headers
	suspect.Crashes = 2
	s.releaseWithCapture(suspect) // leaves a message in the queue with these headers and the body "a"
	s.publish(numbered("m", n)...)
	blocker := newBlockingHandler()
	defer blocker.release()
	var running atomic.Int64
	var suspectHasRun atomic.Bool
	consumer := s.startConsumer(s.client, func(ctx context.Context, m *holdfast.Message) error {
		running.Add(1)
		defer running.Add(-1)
		if string(m.Body) == "a" {
			defer suspectHasRun.Store(true)
			s.never("another handler runs beside it", func() bool { return running.Load() > 1 })
		} else if suspectHasRun.Load() { // a handler that blocked earlier would keep the suspect from ever being alone
			return blocker.handle(ctx, m)
		}
		return nil
	}, withPrefetch(n), withConcurrency(concurrency))
	s.awaitBlocked(blocker, concurrency)
	blocker.release()
	consumer.awaitCounters("all are done", func(b holdfast.Books) bool { return b.Done == n+1 })
	consumer.stop()
	s.wantEndWithParked(0)
}

// orderRecorder is a handler that records the order and the concurrency of its calls.
type orderRecorder struct {
	mu        sync.Mutex
	active    int
	maxActive int
	bodies    []string
}

func (o *orderRecorder) handle(_ context.Context, m *holdfast.Message) error {
	o.enter(string(m.Body))
	time.Sleep(time.Millisecond) // long enough for a second call to overlap, if the consumer allows that
	o.mu.Lock()
	defer o.mu.Unlock()
	o.active--
	return nil
}

func (o *orderRecorder) enter(body string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.active++
	o.maxActive = max(o.maxActive, o.active)
	o.bodies = append(o.bodies, body)
}

// want checks that the handler got exactly these bodies, in order and one at a time.
func (o *orderRecorder) want(s *fixture, bodies []string) {
	s.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.maxActive != 1 || !slices.Equal(o.bodies, bodies) {
		s.Errorf("%d at once, in the order %q", o.maxActive, o.bodies)
	}
}

// singleActiveOrder checks that two consumers of a single-active queue run one handler at a time, in order.
func singleActiveOrder(s *fixture) {
	const n = 40
	s.queue = s.env.NewSingleActiveQueue(s.T)
	bodies := numbered("m", n)
	s.publish(bodies[:n/2]...)
	o := &orderRecorder{}
	first, second := s.startConsumer(s.client, o.handle), s.startConsumer(s.openClient(), o.handle)
	s.publish(bodies[n/2:]...)
	s.eventually("all are done", func() bool { return first.Books().Done+second.Books().Done == n })
	first.stop()
	second.stop()
	o.want(s, bodies)
	s.wantDepthsWithParked(0)
}

// singleActiveHandover checks that the second consumer begins only after the first one's handler has ended, and in
// order.
func singleActiveHandover(s *fixture) {
	const n = 20
	s.queue = s.env.NewSingleActiveQueue(s.T)
	bodies := numbered("m", n)
	s.publish(bodies...)
	o, g := &orderRecorder{}, newGate() // g.wait closes g.entered, and blocks until g.opened is closed
	first := s.startConsumer(s.client, func(ctx context.Context, m *holdfast.Message) error {
		_ = g.wait(ctx, m)
		return o.handle(ctx, m)
	})
	s.awaitSignal("the first one works", g.entered)
	second := s.startConsumer(s.openClient(), o.handle)
	second.awaitState(holdfast.StateAttached) // it has subscribed, and waits for its turn
	first.cancel()
	first.awaitState(holdfast.StateStopping)
	s.never("the second one begins before the first has ended", func() bool { return len(second.handlerCalls()) > 0 })
	close(g.opened)
	finished := first.stop().Done
	second.awaitCounters("the rest is done", func(b holdfast.Books) bool { return finished+b.Done == n })
	second.stop()
	o.want(s, bodies)
	s.wantDepthsWithParked(0)
}

// endlessHandler checks that a handler that never returns fails at its timeout, and frees its slot. The default
// concurrency is one, so the other messages need that slot.
func endlessHandler(s *fixture) {
	const n = 5
	s.publish("endless")
	s.publish(numbered("m", n)...)
	endless := newBlockingHandler()
	defer endless.release()
	consumer := s.startConsumer(s.client, func(ctx context.Context, m *holdfast.Message) error {
		if string(m.Body) == "endless" {
			return endless.handle(ctx, m)
		}
		return nil
	}, func(c *holdfast.ConsumerConfig) {
		c.Policy.Timeout = quietPeriod      // any short time would do
		c.Policy.Ladder = []time.Duration{} // no retries; nil would mean the default backoff
	})
	m := s.awaitOneParked()
	s.wantReason(m, broker.ReasonExhausted)
	consumer.awaitCounters("the others are done", func(b holdfast.Books) bool { return b.Done == n })
	if string(m.Message.Body) != "endless" {
		s.Errorf("%q is parked", m.Message.Body)
	}
	endless.release()
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// overdueHandler checks that a message is parked if its handler always exceeds the broker's consumer timeout, though
// not the policy's timeout. The broker then takes the delivery back. Some brokers do not count that, so the message
// could come again for ever.
func overdueHandler(s *fixture) {
	const n = 5
	limit := s.env.scaled(500 * time.Millisecond)
	s.queue = s.env.NewImpatientQueue(s.T, limit)
	s.publish("slow")
	s.publish(numbered("m", n)...)
	consumer := s.startConsumer(s.client, func(ctx context.Context, m *holdfast.Message) error {
		if string(m.Body) == "slow" {
			<-ctx.Done()
		}
		return ctx.Err() // normally nil for the others
	}, withPrefetch(10), withConcurrency(3), func(c *holdfast.ConsumerConfig) { c.Policy.Timeout = 10 * limit })
	if body := s.awaitOneParked().Message.Body; string(body) != "slow" {
		s.Errorf("%q is parked", body)
	}
	// Count the ids that are done or parked, here and below: the counters would include a message that was settled
	// twice.
	s.eventually("the others are done", func() bool { return len(outcomesByID(consumer)) == n+1 })
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// crashLoopBelowLimit checks that a killer is parked before the broker's delivery limit removes it, even if the policy
// allows as many crashes as the broker allows deliveries. The case nativeLimitWarns covers the brokers whose delivery
// count is the attempt.
func crashLoopBelowLimit(s *fixture) {
	const limit, neighbours = 3, 5
	s.queue = s.env.NewLimitedQueue(s.T, limit)
	s.publish("killer")
	s.publish(numbered("m", neighbours)...)
	consumer := s.startConsumer(s.client, s.crashOn("killer"), func(c *holdfast.ConsumerConfig) { c.Policy.Crashes = limit })
	parked := s.env.Parked(s.queue)
	// Wait longer than usual: after each crash, some brokers redeliver only when the message's lease has ended.
	s.eventuallyWithin(4*s.env.scaled(waitTimeout), "it is parked", func() bool { return s.depth(parked) > 0 })
	m := s.awaitOneParked()
	s.wantReason(m, broker.ReasonCrashLoop)
	if string(m.Message.Body) != "killer" {
		s.Errorf("%q is parked", m.Message.Body)
	}
	s.awaitAllSettled(neighbours+1, consumer)
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// parksBad parks the messages whose body begins with "bad".
func parksBad(_ context.Context, m *holdfast.Message) error {
	if strings.HasPrefix(string(m.Body), "bad") {
		return holdfast.Park(errFail)
	}
	return nil
}

// refusingBroker wraps a client. Until accepting is set, it refuses each settlement that would publish a copy, which is
// one with failure headers (Capture).
type refusingBroker struct {
	broker.Broker
	accepting atomic.Bool
}

type refusingSession struct {
	broker.Session
	b *refusingBroker
}

type refusingDelivery struct {
	broker.Delivery
	b *refusingBroker
}

func (b *refusingBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	session, err := b.Broker.Open(ctx, sub)
	if err != nil {
		return nil, err
	}
	return refusingSession{Session: session, b: b}, nil
}

func (s refusingSession) Receive(ctx context.Context) (broker.Delivery, error) {
	d, err := s.Session.Receive(ctx)
	if err != nil {
		return nil, err
	}
	return refusingDelivery{Delivery: d, b: s.b}, nil
}

func (d refusingDelivery) Settle(set broker.Settlement, done func(error)) {
	if set.Capture != nil && !d.b.accepting.Load() {
		done(fmt.Errorf("the suite refuses copies: %w", broker.ErrRefused))
		return
	}
	d.Delivery.Settle(set, done)
}

// refusedCopies returns a case that fills the prefetch with messages that cannot be parked. The messages behind them
// must still be done.
func refusedCopies(prefetch int) func(*fixture) {
	return func(s *fixture) {
		const good = 20
		s.publish(numbered("bad", prefetch)...)
		s.publish(numbered("m", good)...)
		b := &refusingBroker{Broker: s.client}
		consumer := s.startConsumer(b, parksBad, withPrefetch(prefetch), withConcurrency(min(prefetch, 4)))
		consumer.awaitCounters("the others are done", func(b holdfast.Books) bool { return b.Done == good })
		b.accepting.Store(true)
		s.eventually("the copies are stored", func() bool { return len(outcomesByID(consumer)) == good+prefetch })
		consumer.stop()
		s.wantDepthsWithParked(prefetch)
	}
}

// blockedCopies is like refusedCopies, but the server itself blocks publishes.
func blockedCopies(prefetch int) func(*fixture) {
	return func(s *fixture) {
		const good = 20
		s.publish(numbered("bad", prefetch)...)
		s.publish(numbered("m", good)...)
		g := newGate()
		consumer := s.startConsumer(s.client, func(ctx context.Context, m *holdfast.Message) error {
			_ = g.wait(ctx, m)
			return parksBad(ctx, m)
		}, withPrefetch(prefetch), withConcurrency(min(prefetch, 4)))
		// The gate holds the handlers back, so that the consumer can start before the block, but parks nothing until
		// then.
		s.awaitSignal("the first one runs", g.entered)
		unblock := s.env.Block(s.T)
		defer unblock()
		close(g.opened)
		consumer.awaitCounters("the others are done", func(b holdfast.Books) bool { return b.Done == good })
		unblock()
		s.eventually("the copies are stored", func() bool { return len(outcomesByID(consumer)) == good+prefetch })
		consumer.stop()
		s.wantDepthsWithParked(prefetch)
	}
}
