package sidecar

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowService is a health check that takes a time that the test can change.
type slowService struct {
	checkLimiter
	takes atomic.Int64
	down  atomic.Bool
}

func withSlowService(t *testing.T, takes time.Duration, test func(*testing.T, *slowService)) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowService{}
		s.takes.Store(int64(takes))
		s.run = func(ctx context.Context) error {
			if s.down.Load() {
				return errors.New("connection refused")
			}
			select {
			case <-time.After(time.Duration(s.takes.Load())):
			case <-ctx.Done():
			case <-t.Context().Done():
			}
			return ctx.Err()
		}
		test(t, s)
	})
}

// askUntil asks each second, as a consumer does in an outage, and returns how long it took to get that answer.
func (s *slowService) askUntil(passes bool) time.Duration {
	began := time.Now()
	for (s.check(context.Background()) == nil) != passes && time.Since(began) < time.Hour {
		time.Sleep(time.Second)
	}
	return time.Since(began)
}

func TestCheck_that_passes_late_ends_the_pause(t *testing.T) {
	for _, takes := range []time.Duration{6 * time.Second, 8500 * time.Millisecond, 30500 * time.Millisecond, 4 * time.Minute} {
		withSlowService(t, takes, func(t *testing.T, s *slowService) {
			if paused := s.askUntil(true); paused < takes || paused > takes+time.Second {
				t.Errorf("a check of %v has paused the consumer for %v", takes, paused)
			}
		})
	}
}

func TestCheck_that_stays_slow_begins_no_further_pause(t *testing.T) {
	for _, takes := range []time.Duration{6 * time.Second, 40 * time.Second} {
		withSlowService(t, takes, func(t *testing.T, s *slowService) {
			s.askUntil(true)
			if worked := s.askUntil(false); worked < time.Hour {
				t.Errorf("a check of %v fails after %v", takes, worked)
			}
		})
	}
}

func TestCheck_that_was_slow_still_shows_an_outage(t *testing.T) {
	const takes = 20 * time.Second
	for name, breakIt := range map[string]func(*slowService){
		"a failure": func(s *slowService) { s.down.Store(true) },
		"a hang":    func(s *slowService) { s.takes.Store(int64(24 * time.Hour)) },
	} {
		withSlowService(t, takes, func(t *testing.T, s *slowService) {
			s.askUntil(true)
			breakIt(s)
			if unnoticed := s.askUntil(false); unnoticed > 3*takes {
				t.Errorf("%s is noticed after %v", name, unnoticed)
			}
			if paused := s.askUntil(true); paused < time.Hour {
				t.Errorf("%s ends after %v", name, paused)
			}
		})
	}
}

func TestCheck_that_has_hung_makes_nobody_patient(t *testing.T) {
	withSlowService(t, 4*time.Minute, func(t *testing.T, s *slowService) {
		s.askUntil(true)
		time.Sleep(3 * time.Minute) // the checks that began during the hang end too
		if unnoticed := s.askUntil(false); unnoticed > healthTimeout {
			t.Errorf("the next hang is noticed after %v", unnoticed)
		}
	})
}

func TestCheck_that_was_slow_and_fails_as_slowly_is_no_pass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		l := &slowService{}
		l.run = func(context.Context) error {
			time.Sleep(6 * time.Second) // fake time
			if down.Load() {
				return errors.New("connection refused")
			}
			return nil
		}
		l.askUntil(true)
		time.Sleep(time.Minute)
		down.Store(true)
		if l.check(t.Context()) == nil {
			t.Error("it passes")
		}
	})
}
