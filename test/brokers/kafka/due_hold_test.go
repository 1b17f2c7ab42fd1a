//go:build servers

package kafka

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// A copy stays in the hold topic until its call has ended. So a scan finds it there while it runs.
func TestHold_that_its_consumer_is_returning_is_not_copied(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		hold, retry := ownTopic(s.queue, "hold"), ownTopic(s.queue, "retry")
		otherTopic, _ := split(s.cluster.newQueue(s, 1))
		copyTo := func(sifter broker.Sifter, to broker.Target) broker.Sifted {
			sum, err := sifter.Sift(s.Context(), hold, broker.SiftOptions{}, func(context.Context, *broker.Stored) (broker.Action, error) {
				return broker.Action{Verb: broker.VerbCopy, Target: to}, nil
			})
			must(s, err)
			return sum
		}
		scanned := make(chan struct{})
		stop := s.start(holdfast.ConsumerConfig{
			Policy: holdfast.Policy{Hold: time.Second},
			Handler: func(ctx context.Context, m *holdfast.Message) error {
				if m.Lap > 0 {
					select {
					case <-scanned:
					case <-ctx.Done():
					}
				}
				return holdfast.Hold(errFail)
			},
		})
		s.publish("order")
		s.eventually("it runs after its hold", func() bool { return len(s.handled()) == 2 })

		if sum := copyTo(s.operator, broker.Target{Queue: s.queue}); sum.Copied != 1 {
			s.Errorf("a resume has not counted it as returned: %+v", sum)
		}
		if sum := copyTo(s.operator, broker.Target{Exchange: otherTopic}); sum.Copied != 0 || s.endOf(otherTopic) != 0 {
			s.Errorf("it runs, and was also sent elsewhere: %+v", sum)
		}
		copyTo(sift.EditingSifter{Sifter: s.operator}, broker.Target{Queue: s.queue})
		if copies := s.endOf(retry); copies != 0 {
			s.Fatalf("it runs, and has %d copies too", copies)
		}

		// Without a consumer, nobody else returns it.
		close(scanned)
		s.await(holdfast.EventHeld, 2)
		stop()
		s.eventually("the consumer has left", func() bool { return len(s.cluster.members(s, s.queue)) == 0 })
		if sum := copyTo(s.operator, broker.Target{Queue: s.queue}); sum.Copied != 1 || s.endOf(retry) != 1 {
			s.Errorf("it was not resumed: %+v", sum)
		}
	})
}
