package brokertest

import (
	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// These cases check Message.Redelivered. A handler may look for duplicates only if that flag is set, so it must be set
// however the message came back: after a release (giving it back), a stamped release (as a copy with failure headers),
// a lost session, a retry, a hold, or a replay from the queue where failed messages are parked. An uncounted source
// cannot tell a redelivery of the message itself from a first delivery.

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
	consumer := s.startConsumer(s.client, succeed)
	consumer.awaitEvents(holdfast.EventDone, 1)
	if !consumer.handlerCalls()[0].message.Redelivered {
		s.Error("the handler is told that it is a first delivery")
	}
	consumer.stop()
	s.wantDepthsWithParked(0)
}

func redeliveredAfterRelease(s *fixture) {
	s.settleFirstDelivery(broker.Settlement{Fate: broker.FateRelease})
	s.wantRedeliveredFlag()
}

func redeliveredAfterStamp(s *fixture) {
	c := captureAtAttempt(s.queue, 1)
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
	consumer := s.startConsumer(s.client, park)
	consumer.awaitEvents(holdfast.EventParked, 1)
	consumer.stop()
	s.moveParked(s.copyTo(s.queue))
	s.wantRedeliveredFlag()
}

// redeliveredAfter returns a case whose handler returns err once. Only its second call may have the flag.
func redeliveredAfter(err error) func(*fixture) {
	return func(s *fixture) {
		s.publish("a")
		consumer := s.startConsumer(s.client, failFirst(1, err))
		consumer.awaitEvents(holdfast.EventDone, 1)
		if calls := consumer.handlerCalls(); calls[0].message.Redelivered || !calls[1].message.Redelivered {
			s.Errorf("redelivered: %v, then %v", calls[0].message.Redelivered, calls[1].message.Redelivered)
		}
		consumer.stop()
		s.wantEndWithParked(0)
	}
}
