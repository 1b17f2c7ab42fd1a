package brokertest

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// A replay sends a parked message back from the queue where it has waited for a person. These cases check that its
// failure history survives that. The history is in its failure headers, called the capture.

var replayCases = []testCase{
	{name: "three_times_keeps_the_history", run: replayedToQueue, requires: hasOwnSifter},
	{name: "three_times_to_its_origin_keeps_the_history", run: replayedToOrigin, requires: replaysToOrigin},
	{name: "a_half_done_message_stays_parked", run: halfDoneStaysParked, needs: all(delays)},
}

func replayedToQueue(s *fixture) {
	s.replayThreeTimes(func(*broker.Stored) broker.Target { return broker.Target{Queue: s.queue} })
}

func replayedToOrigin(s *fixture) {
	s.replayThreeTimes(func(m *broker.Stored) broker.Target {
		return broker.Target{Exchange: m.Capture.Origin.Exchange, Key: m.Capture.Origin.Key}
	})
}

// replayThreeTimes parks a message with a new error each time, and replays it to target three times. The last capture must keep
// the first one's id, time and error, and count all four failures.
func (s *fixture) replayThreeTimes(target func(*broker.Stored) broker.Target) {
	s.Helper()
	const times = 3
	origin := s.publishWithOrigin(&broker.Message{Body: []byte("a"), ID: newID("a")})
	var failures atomic.Int64
	consumer := s.startConsumer(s.client, func(context.Context, *holdfast.Message) error {
		return holdfast.Park(fmt.Errorf("error %d", failures.Add(1)))
	})
	first := s.awaitOneParked().Capture
	for range times {
		s.moveParked(func(m *broker.Stored) broker.Action {
			return broker.Action{Verb: broker.VerbCopy, Target: target(m), Fresh: true}
		})
	}
	last := s.awaitOneParked()
	s.wantParkedOrigin(last, origin)
	c := last.Capture
	keepsFirstFailure := c.ID == first.ID && c.FirstFailedAt.Equal(first.FirstFailedAt) && c.FirstError == "error 1"
	showsLastFailure := c.Attempt == 1 && c.Error == "error 4" && c.Failures == times+1
	if !keepsFirstFailure || !showsLastFailure {
		s.Errorf("after %d replays the record is\n %+v, and the first was\n %+v", times, *c, *first)
	}
	consumer.stop()
	s.wantDepthsWithParked(1)
}

// halfDoneStaysParked checks that Capture.Recorded travels with a retry and with a replay. The handler reports what the
// inbox would: its first call commits a record and fails to publish, and the later ones find a duplicate.
func halfDoneStaysParked(s *fixture) {
	s.publish("a")
	var calls atomic.Int64
	consumer := s.startConsumer(s.client, func(ctx context.Context, _ *holdfast.Message) error {
		if calls.Add(1) == 1 {
			handlercall.MemoOf(ctx).AddInboxUse(handlercall.Recorded | handlercall.PublishFailed)
			return errFail
		}
		handlercall.MemoOf(ctx).AddInboxUse(handlercall.Duplicate)
		return nil
	})
	// Two failures show that the retry had failure headers, so that another process would have parked it too.
	if c := s.awaitOneParked().Capture; c.Attempt != 2 || c.Failures != 2 || c.Recorded != 1 || c.Cause != errFail.Error() || c.Reason != broker.ReasonHalfDone {
		s.Errorf("parked with %+v", *c)
	}
	if hasOwnSifter.met(s.env) {
		s.moveParked(func(*broker.Stored) broker.Action {
			return broker.Action{Verb: broker.VerbCopy, Target: broker.Target{Queue: s.queue}, Fresh: true}
		})
		if c := s.awaitOneParked().Capture; c.Failures != 3 || c.Recorded != 1 || !c.Unpublished {
			s.Errorf("after a replay, parked with %+v", *c)
		}
	}
	consumer.stop()
	s.wantDepthsWithParked(1)
}
