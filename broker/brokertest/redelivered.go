package brokertest

import (
	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// A handler that looks for duplicates only when it is told that there may be one
// relies on this, whatever way the message came back.
var redeliveredCases = []testCase{
	{name: "is_false_for_a_first_delivery", run: firstDelivery},
	{name: "is_true_after_a_release", run: redeliveredAfterRelease, lacks: all(uncounted)},
	{name: "is_true_after_a_stamped_release", run: redeliveredAfterStamp, needs: all(stamps)},
	{name: "is_true_after_a_lost_session", run: redeliveredAfterLoss, lacks: all(uncounted)},
	{name: "is_true_after_a_retry", run: redeliveredAfter(errFail), needs: all(delays)},
	{name: "is_true_after_a_hold", run: redeliveredAfter(holdfast.Hold(errFail)), needs: all(holds)},
	{name: "is_true_after_a_replay", run: redeliveredAfterReplay, requires: hasOwnSifter},
}

// wantRedeliveredFlag consumes the waiting message, and expects it to be marked as redelivered.
func (s *fixture) wantRedeliveredFlag() {
	s.Helper()
	r := s.start(s.b, succeed)
	r.awaitEvents(holdfast.EventDone, 1)
	if !r.handlerCalls()[0].m.Redelivered {
		s.Error("the handler is told that it is a first delivery")
	}
	r.stop()
	s.wantFinalDepths(0)
}

func redeliveredAfterRelease(s *fixture) {
	s.settleFirstDelivery(broker.Settlement{Fate: broker.FateRelease})
	s.wantRedeliveredFlag()
}

func redeliveredAfterStamp(s *fixture) {
	c := newCapture(s.queue, 1)
	c.Crashes = 1
	s.releaseWithCapture(c)
	s.wantRedeliveredFlag()
}

func redeliveredAfterLoss(s *fixture) {
	s.publish("a")
	s.receiveAndDisconnect(1)
	s.wantRedeliveredFlag()
}

func redeliveredAfterReplay(s *fixture) {
	s.publish("a")
	r := s.start(s.b, park)
	r.awaitEvents(holdfast.EventParked, 1)
	r.stop()
	s.moveParked(s.copyTo(s.queue))
	s.wantRedeliveredFlag()
}

func redeliveredAfter(err error) func(*fixture) {
	return func(s *fixture) {
		s.publish("a")
		r := s.start(s.b, failFirst(1, err))
		r.awaitEvents(holdfast.EventDone, 1)
		if calls := r.handlerCalls(); calls[0].m.Redelivered || !calls[1].m.Redelivered {
			s.Errorf("redelivered: %v, then %v", calls[0].m.Redelivered, calls[1].m.Redelivered)
		}
		r.stop()
		s.wantFinalState(0)
	}
}
