package brokertest

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

// This file has the helpers that inspect a case's queues from outside. Besides the source there is the parked queue,
// where failed messages wait for a person. Messages also wait in delay queues for their retry, and in the hold queue
// for a longer time.

// sifter returns the client that counts and scans queues for the suite.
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

// depth counts the messages that wait in a queue. A missing queue has none.
func (s *fixture) depth(queue string) int {
	s.Helper()
	depth, err := s.sifter().Depth(s.ctx(), queue)
	if errors.Is(err, broker.ErrMissing) {
		return 0
	}
	s.must(err)
	return depth.Messages
}

// browse returns the messages of a queue that nobody consumes, and leaves them there. A scan may take them and give
// them back, and some brokers requeue asynchronously, so it waits until they are back.
func (s *fixture) browse(queue string) []*broker.Stored {
	s.Helper()
	list, _ := s.browseAndReportGaps(queue)
	return list
}

// browseAndReportGaps is like browse, and also returns the driver's reason to think that the scan has missed messages, or
// "".
func (s *fixture) browseAndReportGaps(queue string) (list []*broker.Stored, whyIncomplete string) {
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
	list, whyIncomplete := s.browseAndReportGaps(parked)
	if len(list) < n && whyIncomplete != "" && s.env.Starves { // this broker may pass over a message, so scan once more
		list, whyIncomplete = s.browseAndReportGaps(parked)
	}
	if len(list) != n {
		s.Fatalf("%d messages are parked, not %d. The scan's doubt: %q", len(list), n, whyIncomplete)
	}
	return list
}

// wantEndWithParked checks the number of parked messages, and that the source, the delay queues and the hold
// queue are empty. The consumers must have stopped.
//
// Delay and hold queues keep their order, so a marker goes through each. Once it is back, everything
// before it is back too. Only the markers may arrive.
func (s *fixture) wantEndWithParked(parked int) {
	s.Helper()
	s.eventually("nothing is left in the source", func() bool { return s.depth(s.queue) == 0 }) // some count a moment late
	s.flushDelayQueues()
	s.wantDepthsWithParked(parked)
}

// wantDepthsWithParked is wantEndWithParked for a case that delays and holds nothing. It allows time for browsed
// messages to return to the parked queue.
func (s *fixture) wantDepthsWithParked(parked int) {
	s.Helper()
	s.eventually("nothing is left in the source", func() bool { return s.depth(s.queue) == 0 }) // some count a moment late
	s.eventually(fmt.Sprintf("%d messages are parked", parked), func() bool {
		return s.depth(s.env.Parked(s.queue)) == parked
	})
}

// flushDelayQueues sends a marker through each delay queue and the hold queue, and fails the case if anything else
// arrives.
func (s *fixture) flushDelayQueues() {
	s.Helper()
	waits := s.delayAndHoldSettlements()
	session := s.consumeWithPrefetch(s.openClient(), len(waits)+10) // the markers, and room for leftovers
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
			all = append(all, broker.Settlement{Fate: broker.FateDelay, Delay: delay, Capture: captureAtAttempt(s.queue, 2)})
		}
	}
	if s.env.Capabilities.Hold {
		all = append(all, broker.Settlement{Fate: broker.FateHold, Capture: captureAtAttempt(s.queue, 1)})
	}
	return all
}

// receiveMarker returns the next marker. Any other message fails the case, and is discarded.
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
