package sidecar

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// checkedProgram answers its health checks, and counts the lines that it gets.
type checkedProgram struct {
	programFixture
	queue              *ProgramQueue
	checks, brokenSaid atomic.Int32
}

// withCheckedProgram leaves a check unanswered if answer returns false.
func withCheckedProgram(t *testing.T, answer func(n int32) (failure string, ends bool), test func(*testing.T, *checkedProgram)) {
	withProgram(t, func(t *testing.T, f programFixture) {
		p := &checkedProgram{programFixture: f, queue: f.Queue(ProgramQueueConfig{Concurrency: 1, HealthCheck: f.CheckHealth})}
		go func() {
			for line := (map[string]any{}); f.lines.Decode(&line) == nil; clear(line) {
				if line["broken"] != nil {
					p.brokenSaid.Add(1)
				} else if failure, ends := answer(p.checks.Add(1)); ends {
					f.say(`{"checked":"ID","error":"`+failure+`"}`, fmt.Sprint(line["check"]))
				}
			}
		}()
		test(t, p)
	})
}

// askFor asks as a consumer does in an outage, and returns the last answer.
func (p *checkedProgram) askFor(d time.Duration) (err error) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		err = p.CheckHealth(context.Background())
	}
	synctest.Wait()
	return err
}

func TestProgram_whose_checks_hang_gets_three_and_then_a_restart(t *testing.T) {
	withCheckedProgram(t, func(int32) (string, bool) { return "", false }, func(t *testing.T, p *checkedProgram) {
		if err := p.askFor(hungCheckAfter - time.Second); err == nil || p.queue.Broken() != "" || p.checks.Load() != 3 {
			t.Errorf("%d checks are open; %v; broken: %q", p.checks.Load(), err, p.queue.Broken())
		}
		if err := p.askFor(time.Hour); err == nil || p.queue.Broken() == "" || p.checks.Load() != 3 || p.brokenSaid.Load() != 1 {
			t.Errorf("%d checks are open; %v; broken: %q, said %d times", p.checks.Load(), err, p.queue.Broken(), p.brokenSaid.Load())
		}
	})
}

func TestProgram_whose_checks_hang_after_a_failover_restarts_sooner(t *testing.T) {
	withCheckedProgram(t, func(n int32) (string, bool) { return "", n == 1 }, func(t *testing.T, p *checkedProgram) {
		if err := p.askFor(2*time.Minute - time.Second); err == nil || p.queue.Broken() != "" {
			t.Errorf("%v; broken: %q", err, p.queue.Broken())
		}
		if err := p.askFor(15 * time.Second); err == nil || p.queue.Broken() == "" {
			t.Errorf("%v; broken: %q", err, p.queue.Broken())
		}
	})
}

func TestProgram_shows_no_credential_of_its_check(t *testing.T) {
	withCheckedProgram(t, func(int32) (string, bool) { return "host=db password=hunter2", true }, func(t *testing.T, p *checkedProgram) {
		if err := p.askFor(time.Second); !strings.HasSuffix(fmt.Sprint(err), "host=db password=xxxxx") {
			t.Error(err)
		}
	})
}

func TestProgram_with_one_silent_connection_goes_on(t *testing.T) {
	withCheckedProgram(t, func(n int32) (string, bool) { return "", n != 1 }, func(t *testing.T, p *checkedProgram) {
		if err := p.askFor(10 * time.Second); err != nil {
			t.Error(err)
		}
		if err := p.askFor(2 * hungCheckAfter); err != nil || p.queue.Broken() != "" {
			t.Errorf("%v; broken: %q", err, p.queue.Broken())
		}
	})
}

func TestProgram_whose_check_fails_for_long_restarts_only_if_that_can_help(t *testing.T) {
	const leak = "QueuePool limit of size 5 reached"
	for _, c := range []struct {
		failure  string
		passes   int32
		restarts bool
	}{
		{leak, 1, true},
		{leak, 0, false},
		{"connection refused", 1, false},
	} {
		answer := func(n int32) (string, bool) {
			if n <= c.passes {
				return "", true
			}
			return c.failure, true
		}
		withCheckedProgram(t, answer, func(t *testing.T, p *checkedProgram) {
			if p.askFor(restartIfFailingFor-time.Minute) == nil || p.queue.Broken() != "" {
				t.Errorf("%+v: broken early: %q", c, p.queue.Broken())
			}
			if p.askFor(2*time.Minute) == nil || (p.queue.Broken() != "") != c.restarts {
				t.Errorf("%+v: broken: %q", c, p.queue.Broken())
			}
			if !strings.Contains(p.queue.CheckError().Error(), c.failure) {
				t.Errorf("%+v: the health shows %v", c, p.queue.CheckError())
			}
		})
	}
}
