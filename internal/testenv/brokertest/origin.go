package brokertest

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// A message's origin is the exchange, key and queue by which it first arrived. A copy for a retry or a hold may come
// back by another route, so the origin is kept in the failure headers, called the capture. These cases check that it
// lasts until the message is parked: set aside for a person.

var originCases = []testCase{
	{name: "is_recorded_on_the_first_failure_and_kept", run: originKept, needs: all(delays), requires: canPublishVia},
	{name: "is_recorded_when_the_first_failure_parks", run: originParked, requires: canPublishVia},
	{name: "is_kept_through_a_hold", run: originHeld, needs: all(holds), requires: canPublishVia},
	{name: "the_capture_keeps_its_id_and_first_time", run: captureKept, needs: all(delays), lacks: all(attempts)},
}

// publishVia publishes m through an exchange, and returns its origin.
func (s *fixture) publishVia(m *broker.Message) broker.Origin {
	s.Helper()
	exchange, key := s.env.PublishVia(s.T, s.queue, m)
	return broker.Origin{Exchange: exchange, Key: key, Queue: s.queue}
}

// wantOrigin checks that each call of the handler, and the parked copy, have the origin want.
func (s *fixture) wantOrigin(consumer *testConsumer, parked *broker.Stored, want broker.Origin) {
	s.Helper()
	for _, c := range consumer.handlerCalls() {
		if c.message.Origin != want {
			s.Errorf("attempt %d, lap %d: origin %+v, not %+v", c.message.Attempt, c.message.Lap, c.message.Origin, want)
		}
	}
	if parked.Capture == nil || parked.Capture.Origin != want || parked.Message.Origin != want {
		s.Errorf("parked: origin %+v, capture %+v, not %+v", parked.Message.Origin, parked.Capture, want)
	}
}

// originKept checks the origin through all retries.
func originKept(s *fixture) {
	want := s.publishVia(&broker.Message{Body: []byte("a")})
	consumer := s.startConsumer(s.client, fail)
	s.wantOrigin(consumer, s.awaitOneParked(), want)
	consumer.stop()
}

// originParked checks the origin of a message that is parked at its first attempt.
func originParked(s *fixture) {
	want := s.publishVia(&broker.Message{Body: []byte("a")})
	consumer := s.startConsumer(s.client, park)
	s.wantOrigin(consumer, s.awaitOneParked(), want)
	consumer.stop()
}

// originHeld checks the origin through a hold.
func originHeld(s *fixture) {
	want := s.publishVia(&broker.Message{Body: []byte("a")})
	consumer := s.startConsumer(s.client, hold, func(c *holdfast.ConsumerConfig) { c.Policy.Laps = 1 })
	s.wantOrigin(consumer, s.awaitOneParked(), want)
	consumer.stop()
}

// captureKept checks that two retries keep the capture's id, the producer's message id (Token) and the time of the
// first failure, and that FailedAt is that of the last.
func captureKept(s *fixture) {
	s.env.Publish(s.T, s.queue, &broker.Message{Body: []byte("a"), ID: "token-1"})
	consumer := s.startConsumer(s.client, func(_ context.Context, m *holdfast.Message) error {
		if m.Attempt == 3 {
			return holdfast.Park(errFail)
		}
		return errFail
	})
	parked := s.awaitOneParked()
	delayed := consumer.awaitEvents(holdfast.EventDelayed, 2)
	// FailedAt is compared with the third call, and not with the second EventDelayed, which may be emitted after it.
	third := consumer.awaitCalls(3)[2].at.Truncate(time.Millisecond)
	if c := parked.Capture; c == nil || delayed[0].CaptureID != c.ID || delayed[1].CaptureID != c.ID || c.Token != "token-1" {
		s.Errorf("capture %+v, delayed as %q and %q", c, delayed[0].CaptureID, delayed[1].CaptureID)
	} else if c.FirstFailedAt.After(delayed[0].Time) || c.FailedAt.Before(third) {
		s.Errorf("first failed at %v, last at %v; first delayed at %v, last called at %v", c.FirstFailedAt, c.FailedAt, delayed[0].Time, third)
	}
	consumer.stop()
}
