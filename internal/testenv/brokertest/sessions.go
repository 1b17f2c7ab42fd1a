package brokertest

import (
	"context"
	"errors"
	"sync"

	"github.com/holdfast-mq/holdfast/broker"
)

// These cases check the lifecycle of a [broker.Session], which is one consumer's attachment to a queue. To settle a
// delivery is to tell the driver its outcome, such as done or parked (set aside for a person). Env.Cut drops a client's
// connections.
//
// s.depth counts the messages that wait in a queue, without those that a session has. Many cases end with
// wantDepthsWithParked(n), which checks that the case's queue (the source) is empty, and that n messages are parked.
// Some brokers lease a delivery: it goes to another consumer if it is not settled or renewed in time.

var sessionCases = []testCase{
	{name: "a_missing_queue_is_a_permanent_error", run: openMissing},
	{name: "nothing_comes_before_consume", run: nothingBeforeConsume},
	{name: "prefetch_bounds_what_is_unsettled", run: prefetchBounds},
	{name: "pause_lets_the_rest_be_received_and_settled", run: pauseDrains},
	{name: "a_paused_session_goes_on", run: pauseResumes},
	{name: "receive_ends_with_its_context", run: receiveEnds},
	{name: "a_probe_finds_an_attached_session", run: probeAttached},
	{name: "a_probe_finds_a_deleted_queue", run: probeDeleted},
	{name: "close_is_visible_and_may_come_twice", run: closeVisible},
	{name: "a_cut_is_visible", run: cutVisible},
	{name: "a_cut_wakes_who_receives", run: cutWakes},
	{name: "a_deleted_queue_ends_its_sessions_only", run: deletedQueue},
	{name: "a_cut_client_opens_again", run: opensAgain},
	{name: "a_closed_broker_opens_nothing", run: closedBroker},
	{name: "what_arrives_late_goes_back", run: lateDeliveriesRequeued},
	{name: "a_pause_leaves_nothing_behind_a_key", run: pauseWithKeys, requires: hasKeys},
	{name: "a_lease_that_ended_is_not_settled", run: leaseEnded, requires: canFreeze},
	{name: "open_declares_nothing_when_the_source_is_missing", run: missingDeclaresNothing},
}

// openMissing checks that Open fails for a missing queue, with an error that says not to try again.
func openMissing(s *fixture) {
	sub := s.subscription()
	sub.Queue += "-missing"
	_, err := s.client.Open(s.ctx(), sub)
	s.wantError(err, broker.ErrMissing)
	if !broker.Permanent(err) {
		s.Errorf("%v is not permanent", err)
	}
}

// missingDeclaresNothing checks that the Open of a missing queue leaves no parked queue behind. A successful Open may
// create that.
func missingDeclaresNothing(s *fixture) {
	sub := s.subscription()
	sub.Queue += "-missing"
	_, err := s.client.Open(s.ctx(), sub)
	s.wantError(err, broker.ErrMissing)
	_, err = s.sifter().Depth(s.ctx(), s.env.Parked(sub.Queue))
	s.wantError(err, broker.ErrMissing)
}

// nothingBeforeConsume checks that an open session takes no message before Consume.
func nothingBeforeConsume(s *fixture) {
	s.openSession(s.client)
	s.publish("a")
	s.eventually("it is counted", func() bool { return s.depth(s.queue) == 1 }) // some brokers count a moment late
	s.never("the message leaves its queue", func() bool { return s.depth(s.queue) != 1 })
}

// prefetchBounds checks that a full prefetch stops deliveries, and that settling one lets exactly one more arrive.
func prefetchBounds(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 2)
	s.publish(numbered("m", 4)...)
	list := s.receiveN(session, 2)
	s.receivesNothing(session)
	s.mustSettle(list[1], doneSettlement)
	list = append(list[:1], s.receive(session)) // the two that are unsettled now
	s.receivesNothing(session)
	for _, d := range list {
		s.mustSettle(d, doneSettlement)
	}
	s.mustSettle(s.receive(session), doneSettlement)
	s.must(session.Close(s.ctx()))
	s.wantDepthsWithParked(0)
}

// pauseDrains checks that a paused session still hands out and settles what it has prefetched, and then returns
// ErrPaused. Pause may be repeated.
//
// The case must know how many messages the session has, so it waits until the prefetch is full. Hence a prefetch of
// only two: a driver that pulls in batches may leave up to half of a larger one free.
func pauseDrains(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 2)
	s.publish(numbered("m", 4)...)
	first := s.receive(session)
	s.eventually("two are out", func() bool { return s.depth(s.queue) == 2 })
	s.must(session.Pause(s.ctx()))
	s.must(session.Pause(s.ctx()))
	rest := s.receiveN(session, 1)
	_, err := session.Receive(s.ctx())
	s.wantError(err, broker.ErrPaused)
	for _, d := range append(rest, first) {
		s.mustSettle(d, doneSettlement)
	}
	_, err = session.Receive(s.ctx())
	s.wantError(err, broker.ErrPaused)
	if n := s.depth(s.queue); n != 2 {
		s.Errorf("%d messages are left, not 2", n)
	}
}

// pauseResumes checks that Consume resumes a paused session. Deliveries from before the pause do not count against the
// new prefetch, so a prefetch of one lets one more arrive.
func pauseResumes(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.publish(numbered("m", 3)...)
	first := s.receive(session)
	s.must(session.Pause(s.ctx()))
	s.must(session.Consume(s.ctx(), 1))
	second := s.receive(session)
	s.receivesNothing(session)
	s.mustSettle(first, doneSettlement)
	s.receivesNothing(session) // first had no slot of the new prefetch to free
	s.mustSettle(second, doneSettlement)
	s.mustSettle(s.receive(session), doneSettlement)
	s.must(session.Close(s.ctx()))
	s.wantDepthsWithParked(0)
}

// receiveEnds checks that Receive returns when its context ends, and that the session goes on.
func receiveEnds(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_, err := session.Receive(ctx)
	s.wantError(err, context.Canceled)
	s.publish("a")
	s.mustSettle(s.receive(session), doneSettlement)
}

// probeAttached checks that Probe succeeds for a consuming session, and fails after Close.
func probeAttached(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.must(session.Probe(s.ctx()))
	s.must(session.Close(s.ctx()))
	if err := session.Probe(s.ctx()); err == nil {
		s.Error("a closed session is attached")
	}
}

// probeDeleted checks that Probe fails once the queue is deleted.
func probeDeleted(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	s.env.DeleteQueue(s.T, s.queue)
	s.eventually("the probe fails", func() bool { return session.Probe(s.ctx()) != nil })
}

// closeVisible checks that Done, Err and Receive show a Close, and that a session and a client may be closed twice.
func closeVisible(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	if err := session.Err(); err != nil {
		s.Errorf("a live session has an error: %v", err)
	}
	s.must(session.Close(s.ctx()))
	s.awaitSignal("Done", session.Done())
	s.wantError(session.Err(), broker.ErrClosed)
	_, err := session.Receive(s.ctx())
	s.wantError(err, broker.ErrClosed)
	s.must(session.Close(s.ctx()))
	s.must(s.client.Close())
	s.must(s.client.Close())
}

// cutVisible checks that a cut ends the session with an error that allows a reconnect, and that its messages come
// again.
func cutVisible(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 2)
	s.publish("received", "unread")
	d := s.receive(session)
	s.env.Cut(s.T, s.client)
	s.awaitSignal("Done", session.Done())
	// ErrClosed would say that the caller has closed the session, and a permanent error that reconnecting is useless.
	if session.Err() == nil || errors.Is(session.Err(), broker.ErrClosed) || broker.Permanent(session.Err()) {
		s.Errorf("the reason is %v", session.Err())
	}
	_, err := session.Receive(s.ctx())
	if err == nil || err.Error() != session.Err().Error() {
		s.Errorf("receive: %v, and the session ended with %v", err, session.Err())
	}
	s.wantError(s.settle(d, doneSettlement), broker.ErrClosed) // for a settlement it means any end of the session
	for _, d := range s.receiveN(s.consumeWithPrefetch(s.openClient(), 2), 2) {
		s.mustSettle(d, doneSettlement)
	}
}

// cutWakes checks that a cut ends a Receive that is waiting.
func cutWakes(s *fixture) {
	session := s.consumeWithPrefetch(s.client, 1)
	woken := make(chan struct{})
	var err error
	go func() {
		defer close(woken)
		_, err = session.Receive(context.Background())
	}()
	s.env.Cut(s.T, s.client)
	s.awaitSignal("receive returns", woken)
	if err == nil {
		s.Error("receive returned a delivery")
	}
}

// deletedQueue checks that deleting a queue ends its session, and not another one of the same client.
func deletedQueue(s *fixture) {
	other := s.env.NewQueue(s.T)
	sub := s.subscription()
	sub.Queue = other
	stays, err := s.client.Open(s.ctx(), sub)
	s.must(err)
	s.must(stays.Consume(s.ctx(), 1))
	ends := s.consumeWithPrefetch(s.client, 1)
	s.env.DeleteQueue(s.T, s.queue)
	s.awaitSignal("Done", ends.Done())
	s.wantError(ends.Err(), broker.ErrDetached) // the session has lost its queue, though the client is still connected
	s.env.Publish(s.T, other, &broker.Message{Body: []byte("a")})
	s.mustSettle(s.receive(stays), doneSettlement)
	s.must(stays.Close(s.ctx()))
}

// opensAgain checks that a client can open a new session after a cut. It retries as a consumer would, since the client
// may not have noticed the cut yet.
func opensAgain(s *fixture) {
	first := s.consumeWithPrefetch(s.client, 1)
	s.env.Cut(s.T, s.client)
	s.awaitSignal("Done", first.Done())
	var second broker.Session
	s.eventually("open succeeds", func() bool {
		session, err := s.client.Open(s.ctx(), s.subscription())
		second = session
		return err == nil
	})
	s.must(second.Consume(s.ctx(), 1))
	s.publish("a")
	s.mustSettle(s.receive(second), doneSettlement)
	s.must(second.Close(s.ctx()))
}

// closedBroker checks that a closed client opens no session.
func closedBroker(s *fixture) {
	s.must(s.client.Close())
	if _, err := s.client.Open(s.ctx(), s.subscription()); err == nil {
		s.Error("a closed broker opened a session")
	}
}

// lateDeliveriesRequeued closes sessions while messages are on their way to them. The next session must get those
// messages at once, and not when their lease ends.
func lateDeliveriesRequeued(s *fixture) {
	const n = 5
	s.useLongLeases() // no lease ends during the case, so a message only comes back if the driver gives it back
	for range 10 {    // Close races with the deliveries, so try several times
		ends := s.consumeWithPrefetch(s.openClient(), n)
		var published sync.WaitGroup
		published.Go(func() { s.publish(numbered("m", n)...) })
		s.receive(ends)
		s.must(ends.Close(s.ctx()))
		published.Wait()
		next := s.consumeWithPrefetch(s.client, n)
		for _, d := range s.receiveN(next, n) {
			s.mustSettle(d, doneSettlement)
		}
		s.must(next.Close(s.ctx()))
	}
	s.wantDepthsWithParked(0)
}

// pauseWithKeys checks that other consumers get the messages that a paused session has not handed out. Messages with
// one ordering key are handed out one after the other. So a driver may have buffered the later ones behind the first,
// and must give them back when it pauses.
func pauseWithKeys(s *fixture) {
	const n = 3
	session := s.consumeWithPrefetch(s.client, n)
	for _, body := range numbered("m", n) {
		s.env.PublishKeyed(s.T, s.queue, "key", &broker.Message{Body: []byte(body)})
	}
	got := []broker.Delivery{s.receive(session)}
	s.must(session.Pause(s.ctx()))
	for {
		d, err := session.Receive(s.ctx())
		if errors.Is(err, broker.ErrPaused) {
			break
		}
		s.must(err)
		got = append(got, d)
	}
	for _, d := range got {
		s.mustSettle(d, doneSettlement)
	}
	// This field is set if the broker assigns partitions, as Kafka does. A consumer keeps those until it leaves.
	if s.env.NewPartitionedQueue != nil {
		s.must(session.Close(s.ctx()))
	}
	other := s.consumeWithPrefetch(s.openClient(), n)
	for _, want := range numbered("m", n)[len(got):] {
		d := s.receive(other)
		if body := string(d.Message().Body); body != want {
			s.Errorf("%q comes, and not %q", body, want)
		}
		s.mustSettle(d, doneSettlement)
	}
	s.wantDepthsWithParked(0)
}

// leaseEnded freezes a client until the broker gives its message to another consumer, and checks that only that
// consumer can settle it. After the thaw, the first client may need a moment to notice that its delivery has expired
// (Lapsed).
func leaseEnded(s *fixture) {
	victim := s.openClient()
	session := s.consumeWithPrefetch(victim, 1)
	s.publish("a")
	d := s.receive(session)
	thaw := s.env.Freeze(s.T, victim)
	defer thaw()
	other := s.consumeWithPrefetch(s.client, 1)
	again := s.receive(other)
	thaw()
	s.eventually("the delivery has lapsed", d.Lapsed)
	if err := s.settle(d, doneSettlement); err == nil {
		s.Error("it settled what is somebody else's")
	}
	s.mustSettle(again, s.parkSettlement()) // parking, unlike done, leaves a trace of who has settled it
	s.must(other.Close(s.ctx()))
	s.wantDepthsWithParked(1)
}
