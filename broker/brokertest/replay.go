package brokertest

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// A message's failure history survives its replays.
var replayCases = []testCase{
	{name: "three_times_keeps_the_history", run: replayedToQueue, requires: hasOwnSifter},
	{name: "three_times_to_its_origin_keeps_the_history", run: replayedToOrigin, requires: replaysToOrigin},
}

func replayedToQueue(s *fixture) {
	s.replays(func(*broker.Stored) broker.Target { return broker.Target{Queue: s.queue} })
}

func replayedToOrigin(s *fixture) {
	s.replays(func(m *broker.Stored) broker.Target {
		return broker.Target{Exchange: m.Capture.Origin.Exchange, Key: m.Capture.Origin.Key}
	})
}

// replays lets a message fail, with another error each time, and replays it to
// where target says, three times.
func (s *fixture) replays(target func(*broker.Stored) broker.Target) {
	s.Helper()
	const times = 3
	origin := s.publishWithOrigin(&broker.Message{Body: []byte("a"), ID: newID("a")})
	var failures atomic.Int64
	r := s.start(s.b, func(context.Context, *holdfast.Message) error {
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
	if c := last.Capture; c.ID != first.ID || !c.FirstFailedAt.Equal(first.FirstFailedAt) || c.Attempt != 1 ||
		c.FirstError != "error 1" || c.Error != "error 4" || c.Failures != times+1 {
		s.Errorf("after %d replays the record is\n %+v, and the first was\n %+v", times, *c, *first)
	}
	r.stop()
	s.wantFinalDepths(1)
}
