package brokertest

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// This file has the helpers that call a driver's sessions directly, without a holdfast.Consumer. To settle a delivery
// is to tell the driver its outcome, such as done or parked.

// subscription describes the case's queue to a driver. Rungs are the delays of retries, Hold is the length of a hold,
// and "*" allows replies to any address.
func (s *fixture) subscription() broker.Subscription {
	return broker.Subscription{Queue: s.queue, Rungs: backoffSchedule, Hold: holdTime, Replies: s.env.Capabilities.Replies, ReplyTo: []string{"*"}}
}

// openSession opens a session that is closed at the end.
func (s *fixture) openSession(b broker.Broker) broker.Session {
	s.Helper()
	session, err := b.Open(s.ctx(), s.subscription())
	if err != nil {
		s.Fatalf("open: %v", err)
	}
	s.Cleanup(func() { _ = session.Close(s.ctx()) })
	return session
}

// consumeWithPrefetch opens a session, and starts its deliveries.
func (s *fixture) consumeWithPrefetch(b broker.Broker, prefetch int) broker.Session {
	s.Helper()
	session := s.openSession(b)
	s.must(session.Consume(s.ctx(), prefetch))
	return session
}

func (s *fixture) receive(session broker.Session) broker.Delivery {
	s.Helper()
	d, err := session.Receive(s.ctx())
	if err != nil {
		s.Fatalf("receive: %v", err)
	}
	return d
}

func (s *fixture) receiveN(session broker.Session, n int) []broker.Delivery {
	s.Helper()
	list := make([]broker.Delivery, n)
	for i := range list {
		list[i] = s.receive(session)
	}
	return list
}

// inOrder sorts deliveries by their bodies if the broker may deliver in any order. Otherwise it leaves them, since
// their order is part of the promise.
func (s *fixture) inOrder(list []broker.Delivery) []broker.Delivery {
	if s.env.Unordered {
		slices.SortStableFunc(list, func(a, b broker.Delivery) int {
			return bytes.Compare(a.Message().Body, b.Message().Body)
		})
	}
	return list
}

// receivesNothing proves that nothing comes for a while.
func (s *fixture) receivesNothing(session broker.Session) {
	s.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), quietPeriod)
	defer cancel()
	d, err := session.Receive(ctx)
	if err == nil {
		s.Fatalf("received %.40q, and nothing was expected", d.Message().Body)
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		s.Fatalf("receive: %v", err)
	}
}

// settle settles and waits for the outcome.
func (s *fixture) settle(d broker.Delivery, set broker.Settlement) error {
	s.Helper()
	return s.awaitOutcome(s.settleAsync(d, set))
}

// settleAsync settles d, and returns the channel that gets the outcome. It counts a parked message in s.parks.
func (s *fixture) settleAsync(d broker.Delivery, set broker.Settlement) <-chan error {
	outcome := make(chan error, 2) // room for a second call, which would be a fault
	d.Settle(set, func(err error) {
		if err == nil && set.Fate == broker.FatePark {
			s.parks.addSettled()
		}
		outcome <- err
	})
	return outcome
}

func (s *fixture) awaitOutcome(outcome <-chan error) error {
	s.Helper()
	select {
	case err := <-outcome:
		return err
	case <-time.After(s.env.scaled(waitTimeout)):
		s.Fatal("a settlement has no outcome")
		return nil
	}
}

func (s *fixture) mustSettle(d broker.Delivery, set broker.Settlement) {
	s.Helper()
	if err := s.settle(d, set); err != nil {
		s.Fatalf("settle as %v: %v", set.Fate, err)
	}
}

func (s *fixture) wantError(err, class error) {
	s.Helper()
	if !errors.Is(err, class) {
		s.Fatalf("the error is %v, not %v", err, class)
	}
}
