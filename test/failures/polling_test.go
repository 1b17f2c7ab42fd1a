package failures

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

func TestTrial_lets_its_patience_run_once_a_worker_has_fetched_the_copy(t *testing.T) {
	for note, depth := range map[string]broker.Depth{"": {}, "has no consumer": {Messages: 1}, "may have expired": {Keeps: time.Second}} {
		t.Run(note, func(t *testing.T) {
			inShops(t, 3, func(s *shop) {
				s.broker.DeclareQueue("polled")
				s.config.Brokers[0].Driver = measured{Driver: s.broker, depth: depth}
				s.serve()
				id := s.start(failures.Request{Kind: failures.Replay, Queue: "polled", Patience: time.Millisecond})
				if note == "" {
					equal(s, "it says so", s.reach(id, failures.Finished).Trial.Assumed, true)
					return
				}
				equal(s, "sent", s.awaitNote(id, note).Fates, fates{failures.Sent: 1})
			})
		})
	}
}
