package engine_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
)

func TestEarly_a_lone_message_is_tried_less_and_less_often(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		s.failWith(errBug)
		s.start()
		s.send(2, "a")
		s.advance(3 * time.Hour)
		if calls := s.callsOf("a-1"); calls < 10 || calls > 30 {
			s.Errorf("%d calls", calls)
		}
	})
}

func (s *orderScene) holdKeys(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint("k", i))
	}
	s.failWith(holdfast.Hold(errDatabaseDown))
	s.start()
	s.send(1, keys...)
	s.advance(time.Second)
	return keys
}

func (s *orderScene) allCalls(keys []string) (n int) {
	for _, key := range keys {
		n += s.callsOf(key + "-1")
	}
	return n
}

func TestEarly_a_consumer_tries_one_message_in_ten_seconds(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		keys := s.holdKeys(20)
		s.advance(100 * time.Second)
		if early := s.allCalls(keys) - len(keys); early < 8 || early > 10 {
			s.Errorf("%d early calls in 100s", early)
		}
	})
}

func TestEarly_the_success_of_another_held_message_brings_a_try_forward(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		s.holdKeys(1)
		s.advance(320 * time.Second) // its next try is minutes away
		s.send(1, "b")
		s.advance(time.Second)
		s.failWith(nil)
		s.advance(15 * time.Second)
		s.wantAllInOrder()
	})
}

func TestEarly_a_recovered_health_check_brings_a_try_forward(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		var isDown atomic.Bool
		s.source.cfg.HealthCheck = func(context.Context) error {
			if isDown.Load() {
				return errDatabaseDown
			}
			return nil
		}
		s.holdKeys(1)
		s.advance(320 * time.Second)
		s.failWith(nil)
		s.advance(20 * time.Second)
		s.want("k0", "") // a check that passes all the time is no news
		isDown.Store(true)
		s.failWith(errDatabaseDown, "b-1") // the consumer then runs the check
		s.send(1, "b")
		s.advance(20 * time.Second)
		s.failWith(nil)
		isDown.Store(false)
		s.advance(20 * time.Second)
		s.wantAllInOrder()
	})
}

func TestEarly_nothing_shortens_a_wait_that_the_handler_has_asked_for(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		var isDown atomic.Bool
		s.source.cfg.HealthCheck = func(context.Context) error {
			if isDown.Load() {
				return errDatabaseDown
			}
			return nil
		}
		s.holdKeys(1)
		s.failWith(holdfast.Busy(errDatabaseDown, 9*time.Minute))
		s.advance(15 * time.Second) // its early run gets that answer
		s.failWith(holdfast.Hold(errDatabaseDown))
		s.send(1, "b")
		s.advance(time.Second)
		s.failWith(nil)
		for _, down := range []bool{true, false} {
			isDown.Store(down)
			s.advance(time.Minute)
		}
		s.want("b", "1")
		if calls := s.callsOf("k0-1"); calls != 2 {
			s.Errorf("%d calls", calls)
		}
	})
}
