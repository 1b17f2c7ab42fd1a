//go:build servers

package kafka

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/health"
)

// holdStuck holds the records of the keys that begin with "stuck", until isFixed is set.
func holdStuck(isFixed *atomic.Bool, err error) holdfast.Handler {
	return func(_ context.Context, m *holdfast.Message) error {
		if strings.HasPrefix(string(m.Body), "stuck") && !isFixed.Load() {
			return err
		}
		return nil
	}
}

func (s *scene) awaitHolding(n int) {
	s.Helper()
	s.eventually("health counts the held records", func() bool { return s.consumer.Load().Health().Holding == n })
}

func TestHeld_records_are_counted_in_health_once(t *testing.T) {
	eachAskedOrder(t, func(s *scene, conf holdfast.ConsumerConfig) {
		s.publish(interleaved(3, 2)...)
		conf.Handler = holdStuck(new(atomic.Bool), holdfast.Hold(errFail))
		s.start(conf)
		s.await(holdfast.EventHeld, 3)
		s.awaitHolding(3)
	})
}

func TestHeld_records_in_pages_are_counted_and_a_new_process_wakes_them(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		bodies := interleaved(manyKeys, 2)
		s.publish(bodies...)
		var done effects
		var isFixed atomic.Bool
		conf := holdfast.ConsumerConfig{Concurrency: 4, Policy: holdfast.Policy{Hold: time.Hour}, Handler: done.after(holdStuck(&isFixed, holdfast.Hold(errFail)))}
		for range 2 { // the second owner knows them from their notes
			stop := s.start(conf)
			s.await(holdfast.EventDone, len(bodies)/2)
			s.awaitHolding(manyKeys)
			if c := s.consumer.Load(); c.Check().Reason != health.Holding || c.Health().HoldingSince.IsZero() {
				s.Errorf("health is %+v", c.Health())
			}
			stop()
		}

		isFixed.Store(true)
		s.start(conf)
		s.awaitCommit(int64(len(bodies)))
		s.awaitHolding(0)
		done.wantOnceAndInOrder(s, bodies)
	})
}

func TestHeld_does_not_count_records_that_wait_for_a_retry(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		s.publish("stuck-0")
		s.start(holdfast.ConsumerConfig{Policy: ladder(time.Hour), Handler: failing("", errFail)})
		s.await(holdfast.EventDelayed, 1)
		if h := s.consumer.Load().Health(); h.Holding != 0 {
			s.Errorf("health is %+v", h)
		}
	})
}
