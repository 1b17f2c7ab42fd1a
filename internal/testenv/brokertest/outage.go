package brokertest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// These cases check that a consumer loses nothing in an outage: a restart of the server, dropped connections (Env.Cut),
// a deleted queue, or a server that refuses publishes (Env.Block), as RabbitMQ does in a resource alarm.
//
// Holdfast parks a message (sets it aside for a person), and on most brokers retries it, by publishing a copy before it
// acknowledges, so a block stops those, but not plain acks. A sift is a scan of a queue, and holdfast.Books is a
// consumer's counters. A consumer is "attached" while it is subscribed to its queue, the source. Policy.Ladder has the
// delays of its retries.
//
// A gate holds handlers up: g.entered is closed when the first one reaches g.wait, and all go on once the case closes
// g.opened. wantEndWithParked(n) checks that n messages are parked, and that nothing else is left in any queue.

var outageCases = []testCase{
	{name: "a_restart_of_the_server_loses_nothing", run: restart, requires: canRestart, serial: true},
	{name: "blocked_publishes_do_not_stop_acks", run: blocked, requires: canBlock, serial: true},
	{name: "a_close_while_blocked_is_bounded_and_loses_nothing", run: closeBlocked, requires: canBlock, serial: true},
	{name: "a_stop_while_blocked_keeps_its_deadline_and_loses_nothing", run: stopBlocked, requires: canBlock, serial: true},
	{name: "a_sift_while_blocked_ends_with_its_context", run: scanBlocked, requires: canBlock, serial: true},
	{name: "a_cut_is_shown_and_the_consumer_attaches_again", run: cutShown},
	{name: "a_cut_under_the_handler_redelivers", run: cutUnderHandler},
	{name: "a_queue_deleted_and_made_again_is_consumed_again", run: recreated},
	{name: "cuts_under_load_lose_nothing", run: cutsUnderLoad},
}

// mixedVerdicts is a handler that goes by the last digit of the body: 7 is parked, 8 is discarded, 9 fails at its first
// attempt, and the rest succeed.
func mixedVerdicts(_ context.Context, m *holdfast.Message) error {
	switch m.Body[len(m.Body)-1] {
	case '7':
		return holdfast.Park(errFail)
	case '8':
		return holdfast.Discard(errFail)
	case '9':
		if m.Attempt == 1 {
			return errFail
		}
	}
	return nil
}

// outcomesByID returns the final outcome of each message. A lost connection can lose an acknowledgement, so a message
// may be settled twice. It then has one entry, with one of its outcomes.
func outcomesByID(list ...*testConsumer) map[string]holdfast.EventKind {
	found := map[string]holdfast.EventKind{}
	for _, consumer := range list {
		for _, kind := range []holdfast.EventKind{holdfast.EventParked, holdfast.EventDiscarded, holdfast.EventDone} {
			for _, e := range consumer.eventsOf(kind) {
				found[e.MessageID] = kind
			}
		}
	}
	return found
}

// awaitAllSettled waits until each of n messages is settled and nothing is under way.
func (s *fixture) awaitAllSettled(n int, consumer *testConsumer) {
	s.awaitAllSettledWithin(s.env.scaled(waitTimeout), n, consumer)
}

func (s *fixture) awaitAllSettledWithin(d time.Duration, n int, consumer *testConsumer) {
	s.Helper()
	s.eventuallyWithin(d, "everything is settled", func() bool {
		return len(outcomesByID(consumer)) >= n && consumer.Books().InFlight == 0 && s.depth(s.queue) == 0
	})
}

// wantNoneLost checks that none of n messages is lost, and that what is said to be
// parked is there.
func (s *fixture) wantNoneLost(n int, list ...*testConsumer) {
	s.Helper()
	found := outcomesByID(list...)
	missing := map[string]bool{} // the ids that are yet to be found in the parked queue
	for id, kind := range found {
		if kind == holdfast.EventParked {
			missing[id] = true
		}
	}
	if len(found) != n {
		s.Errorf("%d of %d messages have a fate", len(found), n)
	}
	parked := s.env.Parked(s.queue)
	s.eventually(fmt.Sprintf("%d parked", len(missing)), func() bool { return s.depth(parked) >= len(missing) })
	for _, m := range s.browse(parked) {
		delete(missing, m.Message.ID)
	}
	for id := range missing {
		s.Errorf("%s is said to be parked, and is not there", id)
	}
}

// restart checks that the consumer attaches again by itself, and loses nothing. When the server goes down, the first
// messages are done, parked, discarded or in a delay queue. Others are published afterwards.
func restart(s *fixture) {
	// The bodies after-000 to after-008 have none that ends in 9, which would add the long delay of a retry.
	const before, after = 30, 9
	delay := s.env.RestartTakes + backoffSchedule[0] // so that no retry is due while the server is down
	s.publish(numbered("before", before)...)
	consumer := s.startConsumer(s.client, mixedVerdicts, func(c *holdfast.ConsumerConfig) {
		c.Concurrency = 4
		c.Policy.Ladder = []time.Duration{delay}
	})
	consumer.awaitCalls(before / 2)
	s.env.Restart(s.T)
	s.publish(numbered("after", after)...)
	consumer.awaitEvents(holdfast.EventAttached, 2)
	s.awaitAllSettledWithin(s.env.scaled(waitTimeout)+deadLetterRetry, before+after, consumer)
	consumer.stop()
	s.wantNoneLost(before+after, consumer)
}

// deadLetterRetry is the extra time for a restart that takes longer than expected. On RabbitMQ a retry returns from its
// delay queue by being dead-lettered. If the source is still down then, the server tries again only after this long.
const deadLetterRetry = 3 * time.Minute

// blocked checks that the parking of m-7 waits during a block, that messages which need no copy go on, and that an
// operator can see why. The message "first" passes freely, and the others wait in their handlers until the block has
// begun. So the consumer is already at work by then.
func blocked(s *fixture) {
	const good = 7 // good-000 to good-006, for which mixedVerdicts succeeds
	g := newGate()
	s.publish(append([]string{"first", "second", "m-7"}, numbered("good", good)...)...)
	consumer := s.startConsumer(s.client, func(ctx context.Context, m *holdfast.Message) error {
		if string(m.Body) != "first" {
			_ = g.wait(ctx, m)
		}
		return mixedVerdicts(ctx, m)
	}, func(c *holdfast.ConsumerConfig) {
		c.Prefetch = 4
		c.Concurrency = 2
	})
	s.awaitSignal("the start is over", g.entered)
	unblock := s.env.Block(s.T)
	defer unblock()
	close(g.opened)
	consumer.awaitCounters("good ones are done", func(b holdfast.Books) bool { return b.Done == good+2 }) // with "first" and "second"
	consumer.awaitEvents(holdfast.EventBlocked, 1)
	s.eventually("the reason is shown", func() bool { return consumer.Health().Blocked != "" })
	if b := consumer.Books(); b.Parked != 0 || b.InFlight != 1 { // m-7 waits for its copy to be confirmed
		s.Errorf("counters while blocked: %+v", b)
	}
	unblock()
	consumer.awaitCounters("the copy is stored", func(b holdfast.Books) bool { return b.Parked == 1 })
	consumer.awaitEvents(holdfast.EventUnblocked, 1)
	s.eventually("no reason is shown", func() bool { return consumer.Health().Blocked == "" })
	consumer.stop()
	s.wantEndWithParked(1)
}

// closeBlocked closes a session while publishes are blocked. Close must return in time, report the
// unfinished settlement, and not lose the message.
func closeBlocked(s *fixture) {
	s.publish("m-7") // mixedVerdicts parks it, below
	session := s.consumeWithPrefetch(s.client, 1)
	d := s.receive(session)
	unblock := s.env.Block(s.T)
	defer unblock()
	outcome := s.settleAsync(d, s.parkSettlement())
	ctx, cancel := context.WithTimeout(context.Background(), quietPeriod)
	defer cancel()
	if err := session.Close(ctx); err == nil {
		s.Error("close says that everything was settled")
	}
	// Either the copy was certainly not stored (ErrClosed), or it may still be when the block ends (ErrUnknown).
	if err := s.awaitOutcome(outcome); !errors.Is(err, broker.ErrClosed) && !errors.Is(err, broker.ErrUnknown) {
		s.Errorf("the outcome is %v", err)
	}
	unblock()
	consumer := s.startConsumer(s.openClient(), mixedVerdicts)
	s.eventually("it is parked", func() bool { return s.depth(s.env.Parked(s.queue)) > 0 && s.depth(s.queue) == 0 })
	consumer.stop()
}

// stopBlocked checks that a consumer stops in time although the broker does not take its copies, and that another
// consumer then parks them all. The block outlasts the stop, so a stop that waited for it would never end.
func stopBlocked(s *fixture) {
	const n = 20
	const grace = time.Second        // how long a stop waits for unfinished work
	s.publish(numbered("bad", n)...) // the handler parksBad parks these
	g := newGate()
	consumer := s.startConsumer(s.client, func(ctx context.Context, m *holdfast.Message) error {
		_ = g.wait(ctx, m)
		return parksBad(ctx, m)
	}, withPrefetch(n), withConcurrency(4), func(c *holdfast.ConsumerConfig) { c.Grace = grace })
	s.awaitSignal("the handler runs", g.entered)
	unblock := s.env.Block(s.T)
	defer unblock()
	close(g.opened)
	s.eventually("copies wait", func() bool { return len(consumer.handlerCalls()) == n })
	consumer.cancel() // not consumer.stop, which insists on a clean end
	s.awaitSignal("the end of Run", consumer.done)
	// Closing the client must not hang on the block either.
	var err error
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		err = s.client.Close()
	}()
	s.awaitSignal("the end of Close", closed)
	s.must(err)
	unblock()
	second := s.startConsumer(s.openClient(), parksBad)
	s.awaitAllSettled(n, second) // an empty source is not enough: the last message may be on its way
	second.stop()
	there := map[string]bool{} // a set, since a copy of the first consumer may have been stored as well
	for _, m := range s.browse(s.env.Parked(s.queue)) {
		there[string(m.Message.Body)] = true
	}
	if len(there) != n {
		s.Errorf("%d of %d are parked", len(there), n)
	}
}

// scanBlocked checks that a scan which copies parked messages to another queue returns when its context ends during a
// block, and loses no message.
func scanBlocked(s *fixture) {
	parked, target := s.fillParked(3), s.env.NewQueue(s.T)
	unblock := s.env.Block(s.T)
	defer unblock()
	ctx, cancel := context.WithTimeout(s.ctx(), quietPeriod)
	defer cancel()
	var scanned broker.Sifted
	var err error
	ended := make(chan struct{})
	copyToTarget := s.copyTo(target)
	go func() {
		defer close(ended)
		scanned, err = s.sifter().Sift(ctx, parked, broker.SiftOptions{}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			return copyToTarget(m), nil
		})
	}()
	s.awaitSignal("the end of the scan", ended)
	if err == nil || scanned.Copied > 0 {
		s.Errorf("scanned %+v, and the error is %v", scanned, err)
	}
	unblock()
	s.eventually("each is in one place at least", func() bool { return s.depth(parked)+s.depth(target) >= 3 })
}

// cutShown checks that a consumer reports a cut, and attaches again. It is idle at the cut, because a cut can lose an
// acknowledgement that was sent just before.
func cutShown(s *fixture) {
	consumer := s.startConsumer(s.client, succeed)
	// Wait for the event, and not the state: Health.Broker (the server's name and version) is set between the two.
	consumer.awaitEvents(holdfast.EventAttached, 1)
	if h := consumer.Health(); h.State != holdfast.StateAttached || h.Broker == "" || h.Queue != s.queue {
		s.Errorf("health %+v", h)
	}
	s.env.Cut(s.T, s.client)
	// The event must give a reason, and one that waiting can cure.
	if e := consumer.awaitEvents(holdfast.EventDetached, 1)[0]; e.Err == nil || broker.Permanent(e.Err) {
		s.Errorf("detached with %v", e.Err)
	}
	consumer.awaitEvents(holdfast.EventAttached, 2)
	consumer.awaitState(holdfast.StateAttached)
	s.publish("after")
	consumer.awaitEvents(holdfast.EventDone, 1)
	consumer.stop()
	s.wantEndWithParked(0)
}

// cutUnderHandler checks that a message runs again if the connection is cut while its handler runs. It is still at
// attempt 1 then, or at 2 if the broker counts every delivery as an attempt.
func cutUnderHandler(s *fixture) {
	g := newGate()
	s.publish("a")
	consumer := s.startConsumer(s.client, g.wait)
	s.awaitSignal("the handler runs", g.entered)
	s.env.Cut(s.T, s.client)
	consumer.awaitEvents(holdfast.EventDetached, 1)
	close(g.opened)
	consumer.awaitEvents(holdfast.EventDone, 1)
	calls := consumer.handlerCalls()
	if last := calls[len(calls)-1].message; len(calls) != 2 || last.Attempt != s.attemptAfterRedeliveries(1) {
		s.Errorf("%d calls, the last is attempt %d", len(calls), last.Attempt)
	}
	consumer.stop()
	s.wantEndWithParked(0)
}

// recreated checks that a consumer reports a deleted queue, and consumes it again once it is back.
func recreated(s *fixture) {
	consumer := s.startConsumer(s.client, succeed)
	consumer.awaitState(holdfast.StateAttached)
	s.env.DeleteQueue(s.T, s.queue)
	consumer.awaitEvents(holdfast.EventDetached, 1)
	s.eventually("health shows it", func() bool { return consumer.Health().State == holdfast.StateReconnecting })
	s.env.RecreateQueue(s.T, s.queue)
	s.publish("a")
	consumer.awaitEvents(holdfast.EventDone, 1)
	consumer.stop()
	s.wantEndWithParked(0)
}

// cutsUnderLoad checks that several cuts in a busy consumer lose no message.
func cutsUnderLoad(s *fixture) {
	const n, cuts = 300, 3
	s.publish(numbered("m", n)...)
	consumer := s.startConsumer(s.client, mixedVerdicts, func(c *holdfast.ConsumerConfig) {
		c.Concurrency = 4
		c.Policy.Crashes = 100 // a cut counts as a crash, and must park no message
	})
	for i := range cuts {
		settled := int64((i + 1) * n / 10) // a further tenth before each cut
		consumer.awaitCounters("it goes on", func(b holdfast.Books) bool { return b.Done+b.Parked+b.Discarded >= settled })
		s.env.Cut(s.T, s.client)
		consumer.awaitEvents(holdfast.EventAttached, i+2) // the first attachment, and one after each cut
	}
	s.awaitAllSettled(n, consumer)
	consumer.stop()
	s.wantNoneLost(n, consumer)
}
