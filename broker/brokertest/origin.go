package brokertest

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

var originCases = []testCase{
	{name: "is_recorded_on_the_first_failure_and_kept", run: originKept, needs: all(delays), requires: canPublishVia},
	{name: "is_recorded_when_the_first_failure_parks", run: originParked, requires: canPublishVia},
	{name: "is_kept_through_a_hold", run: originHeld, needs: all(holds), requires: canPublishVia},
	{name: "the_capture_keeps_its_id_and_first_time", run: captureKept, needs: all(delays), lacks: all(attempts)},
}

// publishVia publishes m and returns its origin.
func (s *fixture) publishVia(m *broker.Message) broker.Origin {
	s.Helper()
	exchange, key := s.env.PublishVia(s.T, s.queue, m)
	return broker.Origin{Exchange: exchange, Key: key, Queue: s.queue}
}

// wantOrigin compares what every call of the handler saw and what is parked.
func (s *fixture) wantOrigin(r *testConsumer, parked *broker.Stored, want broker.Origin) {
	s.Helper()
	for _, c := range r.handlerCalls() {
		if c.m.Origin != want {
			s.Errorf("attempt %d, lap %d: origin %+v, not %+v", c.m.Attempt, c.m.Lap, c.m.Origin, want)
		}
	}
	if parked.Capture == nil || parked.Capture.Origin != want || parked.Message.Origin != want {
		s.Errorf("parked: origin %+v, capture %+v, not %+v", parked.Message.Origin, parked.Capture, want)
	}
}

func originKept(s *fixture) {
	want := s.publishVia(&broker.Message{Body: []byte("a")})
	r := s.start(s.b, fail)
	s.wantOrigin(r, s.awaitOneParked(), want)
	r.stop()
}

func originParked(s *fixture) {
	want := s.publishVia(&broker.Message{Body: []byte("a")})
	r := s.start(s.b, park)
	s.wantOrigin(r, s.awaitOneParked(), want)
	r.stop()
}

func originHeld(s *fixture) {
	want := s.publishVia(&broker.Message{Body: []byte("a")})
	r := s.start(s.b, hold, func(c *holdfast.ConsumerConfig) { c.Policy.Laps = 1 })
	s.wantOrigin(r, s.awaitOneParked(), want)
	r.stop()
}

func captureKept(s *fixture) {
	s.env.Publish(s.T, s.queue, &broker.Message{Body: []byte("a"), ID: "token-1"})
	r := s.start(s.b, func(_ context.Context, m *holdfast.Message) error {
		if m.Attempt == 3 {
			return holdfast.Park(errFail)
		}
		return errFail
	})
	parked := s.awaitOneParked()
	delayed := r.awaitEvents(holdfast.EventDelayed, 2)
	third := r.awaitCalls(3)[2].at.Truncate(time.Millisecond) // the second delay may be told only after this call has failed
	if c := parked.Capture; c == nil || delayed[0].CaptureID != c.ID || delayed[1].CaptureID != c.ID || c.Token != "token-1" {
		s.Errorf("capture %+v, delayed as %q and %q", c, delayed[0].CaptureID, delayed[1].CaptureID)
	} else if c.FirstFailedAt.After(delayed[0].Time) || c.FailedAt.Before(third) {
		s.Errorf("first failed at %v, last at %v; first delayed at %v, last called at %v", c.FirstFailedAt, c.FailedAt, delayed[0].Time, third)
	}
	r.stop()
}
