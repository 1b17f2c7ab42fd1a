package brokertest

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

func (s *fixture) sifter() broker.Sifter {
	s.Helper()
	if s.env.Sifter != nil {
		return s.env.Sifter
	}
	sifter, ok := s.suite.inspector.(broker.Sifter)
	if !ok {
		s.Fatalf("brokertest: %T is no Sifter and Env.Sifter is not given", s.suite.inspector)
	}
	return sifter
}

// depth counts the messages that wait in a queue. In one that is not made
// yet there are none.
func (s *fixture) depth(queue string) int {
	s.Helper()
	depth, err := s.sifter().Depth(s.ctx(), queue)
	if errors.Is(err, broker.ErrMissing) {
		return 0
	}
	s.must(err)
	return depth.Messages
}

// browse reads a queue without consumers and leaves it unchanged. It waits until the messages are back,
// because some brokers requeue asynchronously.
func (s *fixture) browse(queue string) []*broker.Stored {
	s.Helper()
	list, _ := s.browseWithDoubt(queue)
	return list
}

// browseWithDoubt also returns the driver's reason to think that it has missed messages.
func (s *fixture) browseWithDoubt(queue string) (list []*broker.Stored, doubt string) {
	s.Helper()
	sum, err := s.sifter().Sift(s.ctx(), queue, broker.SiftOptions{}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		list = append(list, m)
		return broker.Action{}, nil
	})
	s.must(err)
	s.eventually("the browsed messages are back", func() bool { return s.depth(queue) >= len(list) })
	return list, sum.Incomplete
}

// awaitParked waits until n messages are parked and returns them.
func (s *fixture) awaitParked(n int) []*broker.Stored {
	s.Helper()
	parked := s.env.Parked(s.queue)
	s.eventually(fmt.Sprintf("%d parked in %s", n, parked), func() bool { return s.parks.confirms(n) && s.depth(parked) >= n })
	list, doubt := s.browseWithDoubt(parked)
	if len(list) < n && doubt != "" && s.env.Starves { // the scan has said so, as it must
		list, doubt = s.browseWithDoubt(parked)
	}
	if len(list) != n {
		s.Fatalf("%d messages are parked, not %d. The scan's doubt: %q", len(list), n, doubt)
	}
	return list
}

// wantFinalState checks the number of parked messages, and that the source, the delay queues and the hold
// queue are empty. The consumers must have stopped.
//
// Delay and hold queues keep their order, so a marker goes through each. Once it is back, everything
// before it is back too. Only the markers may arrive.
func (s *fixture) wantFinalState(parked int) {
	s.Helper()
	s.eventually("nothing is left in the source", func() bool { return s.depth(s.queue) == 0 }) // some count a moment late
	s.flushDelayQueues()
	s.wantFinalDepths(parked)
}

// wantFinalDepths is wantFinalState for a case that delays and holds nothing. It allows time for browsed
// messages to return to the parked queue.
func (s *fixture) wantFinalDepths(parked int) {
	s.Helper()
	s.eventually("nothing is left in the source", func() bool { return s.depth(s.queue) == 0 }) // some count a moment late
	s.eventually(fmt.Sprintf("%d messages are parked", parked), func() bool {
		return s.depth(s.env.Parked(s.queue)) == parked
	})
}

func (s *fixture) flushDelayQueues() {
	s.Helper()
	waits := s.delayAndHoldSettlements()
	session := s.consume(s.open(), len(waits)+10)
	s.publish(numbered("marker", len(waits))...)
	for _, wait := range waits {
		s.mustSettle(s.receiveMarker(session), wait)
	}
	for range waits {
		s.mustSettle(s.receiveMarker(session), broker.Settlement{Fate: broker.FateDone})
	}
	s.must(session.Close(s.ctx()))
}

// delayAndHoldSettlements returns a settlement for each queue in which a message can wait.
func (s *fixture) delayAndHoldSettlements() []broker.Settlement {
	var all []broker.Settlement
	if s.env.Capabilities.Delay {
		for _, delay := range backoffSchedule {
			all = append(all, broker.Settlement{Fate: broker.FateDelay, Delay: delay, Capture: newCapture(s.queue, 2)})
		}
	}
	if s.env.Capabilities.Hold {
		all = append(all, broker.Settlement{Fate: broker.FateHold, Capture: newCapture(s.queue, 1)})
	}
	return all
}

// receiveMarker receives a marker and nothing else.
func (s *fixture) receiveMarker(session broker.Session) broker.Delivery {
	s.Helper()
	for {
		d := s.receive(session)
		if body := string(d.Message().Body); !strings.HasPrefix(body, "marker-") {
			s.Errorf("left over: %.40q, attempt %d, lap %d", body, d.Message().Attempt, d.Message().Lap)
			s.mustSettle(d, broker.Settlement{Fate: broker.FateDiscard})
			continue
		}
		return d
	}
}
