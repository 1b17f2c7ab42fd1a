package sidecar

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

const cancelledInCharge = `{"cancelled":"ID","exception":{"frames":[{"file":"app.py","line":7,"function":"charge"}]}}`

// withProgram runs a test on fake time, with a program.
func withProgram(t *testing.T, test func(*testing.T, programFixture)) {
	synctest.Test(t, func(t *testing.T) { test(t, newProgramFixture(t)) })
}

func callWith(t *testing.T, q *ProgramQueue, m holdfast.Message) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := q.Handle(t.Context(), &m)
		result <- err
	}()
	return result
}

// hang returns the id of a call that has outlasted its attempt.
func (f programFixture) hang(q *ProgramQueue) string {
	result := callWith(f.t, q, holdfast.Message{ID: "hangs"})
	id := f.nextID()
	f.say(cancelledInCharge, f.nextID())
	if err := <-result; verdictOf(err) != "retry" || !strings.Contains(err.Error(), `"app.py", line 7, in charge`) {
		f.t.Errorf("the timeout lacks its stack: %v", err)
	}
	synctest.Wait()
	return id
}

func (f programFixture) wantRunning(want int) {
	f.t.Helper()
	synctest.Wait()
	if n, err := f.Unanswered(); n != want || err != nil {
		f.t.Fatalf("%d calls await their verdict, want %d; %v", n, want, err)
	}
}

func TestProgram_a_slow_call_runs_once_and_its_success_counts(t *testing.T) {
	withProgram(t, func(t *testing.T, f programFixture) {
		q := f.Queue(ProgramQueueConfig{Concurrency: 1, Timeout: 2 * time.Second})
		result := callWith(t, q, holdfast.Message{})
		id := f.nextID()
		f.say(cancelledInCharge, f.nextID())
		time.Sleep(10 * time.Second)
		f.say(`{"id":"ID","verdict":"done"}`, id)
		if err := <-result; err != nil || q.Broken() != "" {
			t.Errorf("%v, broken: %q", err, q.Broken())
		}
	})
}

func TestProgram_a_hung_call_keeps_its_slot_and_is_not_live(t *testing.T) {
	withProgram(t, func(t *testing.T, f programFixture) {
		q := f.Queue(ProgramQueueConfig{Concurrency: 1, Timeout: time.Minute})
		hung := f.hang(q)
		next := callWith(t, q, holdfast.Message{ID: "next"})
		f.wantRunning(0)
		if line := f.next(); q.Broken() == "" || line["broken"] == nil {
			t.Fatalf("it is live: %v", line)
		}
		f.say(`{"id":"ID","verdict":"retry"}`, hung)
		f.say(`{"id":"ID","verdict":"done"}`, f.nextID())
		synctest.Wait()
		if err := <-next; err != nil || q.Broken() != "" {
			t.Errorf("after its end: %v, broken: %q", err, q.Broken())
		}
	})
}

func TestProgram_never_runs_a_message_twice_at_once(t *testing.T) {
	withProgram(t, func(t *testing.T, f programFixture) {
		q := f.Queue(ProgramQueueConfig{Concurrency: 8, Timeout: time.Minute})
		callWith(t, q, holdfast.Message{ID: "a"})
		first := f.nextID()
		callWith(t, q, holdfast.Message{ID: "a", Redelivered: true}) // as after a reconnect
		f.wantRunning(1)
		f.say(`{"id":"ID","verdict":"done"}`, first)
		f.say(`{"id":"ID","verdict":"done"}`, f.nextID())

		f.hang(q)
		if err := <-callWith(t, q, holdfast.Message{ID: "hangs", Redelivered: true}); verdictOf(err) != "busy" {
			t.Errorf("the retry of a call that hangs: %v", err)
		}
	})
}

// Its hung calls may have all connections, so its check would never pass again.
func TestProgram_that_hangs_in_an_outage_is_broken_as_soon_as_without_a_check(t *testing.T) {
	for name, check := range map[string]Probe{"no check": nil, "a failing check": func(context.Context) error { return errors.New("no connection") }} {
		withProgram(t, func(t *testing.T, f programFixture) {
			q := f.Queue(ProgramQueueConfig{Concurrency: 1, Timeout: time.Minute, HealthCheck: check})
			f.hang(q)
			time.Sleep(2 * time.Minute)
			if q.Broken() == "" {
				t.Errorf("%s: it is live", name)
			}
		})
	}
}

func TestProgram_a_timeout_waits_for_another_queues_work(t *testing.T) {
	withProgram(t, func(t *testing.T, f programFixture) {
		for _, timeout := range []time.Duration{10 * time.Minute, 5 * time.Second} {
			callWith(t, f.Queue(ProgramQueueConfig{Concurrency: 1, Timeout: timeout}), holdfast.Message{})
			defer f.say(`{"id":"ID","verdict":"done"}`, f.nextID())
		}
		time.Sleep(9 * time.Minute)
		f.wantRunning(2)
		time.Sleep(2 * time.Minute)
		if _, err := f.Unanswered(); !errors.Is(err, ErrProgramStuck) {
			t.Errorf("once both are late: %v", err)
		}
	})
}

func TestProgram_with_a_broken_pool_costs_later_messages_nothing(t *testing.T) {
	withProgram(t, func(t *testing.T, f programFixture) {
		stopping := make(chan struct{})
		q := f.Queue(ProgramQueueConfig{Concurrency: 1, Timeout: time.Minute, Stopping: stopping})
		for _, id := range []string{"a", "b", "c"} {
			result := callWith(t, q, holdfast.Message{ID: id})
			f.say(`{"id":"ID","verdict":"retry","exception":{"type":"concurrent.futures.process.BrokenProcessPool"}}`, f.nextID())
			if <-result == nil {
				t.Fatal("a retry counts as done")
			}
		}
		result := callWith(t, q, holdfast.Message{ID: "d"})
		var line struct {
			Broken   any
			Messages [1]struct{ ID string }
		}
		if err := f.lines.Decode(&line); err != nil || line.Broken == nil {
			t.Errorf("the next line is %+v, %v", line, err)
			f.say(`{"id":"ID","verdict":"done"}`, line.Messages[0].ID) // or the call would outlast the test
		}
		close(stopping)
		if err := <-result; !errors.Is(err, handlercall.ErrNotStarted) {
			t.Error(err)
		}
	})
}

func TestRestart_needs_evidence_that_a_useless_restart_takes_away(t *testing.T) {
	answers := map[rune]workerResponse{
		'.': {Verdict: "done"},
		'x': {Verdict: "retry", Error: "the session needs a rollback"},
		'X': {Verdict: "retry", Error: "the session needs a rollback"}, // for a message that another process has left
		'y': {Verdict: "retry", Error: "no such customer"},
		'p': {Verdict: "park"},
		'c': {Verdict: "retry", Exception: &workerException{Type: "Error", Cause: &workerException{Message: "connect ECONNREFUSED"}}},
		'h': {Verdict: "retry", HTTP: &httpFailure{Status: 500}},
	}
	many := func(answer string) string { return strings.Repeat(answer, 100) }
	for name, c := range map[string]struct {
		answers  string
		apart    time.Duration
		restarts bool
	}{
		"it has worked":                {"." + many("x"), time.Minute, true},
		"its first message broke it":   {"y" + many("x"), time.Minute, true},
		"it has never worked":          {many("x"), time.Minute, false},
		"a burst of bad messages":      {"." + many("xxx"), time.Second, false},
		"ten minutes of a full disk":   {"." + many("x"), 6 * time.Second, false},
		"only retries fail":            {"." + many("X"), time.Minute, false},
		"two bad messages":             {".xx", time.Hour, false},
		"bad messages among good ones": {many("xx."), time.Hour, false},
		"parked on purpose":            {"." + many("p"), time.Minute, false},
		"a refused connection":         {"." + many("c"), time.Minute, false},
		"another service's error":      {"." + many("h"), time.Minute, false},
	} {
		var evidence restartEvidence
		restarts := false
		for i, letter := range c.answers {
			next := &call{message: &holdfast.Message{ID: fmt.Sprint(i), Attempt: 1}}
			if letter == 'X' {
				next.message.Attempt = 3
			}
			overdue := evidence.add(next, new(answers[letter]), time.Unix(0, 0).Add(time.Duration(i)*c.apart))
			restarts = restarts || overdue
		}
		if restarts != c.restarts {
			t.Errorf("%s: it restarts: %v", name, restarts)
		}
	}
}

func TestProgram_whose_check_shares_a_dead_connection_is_broken(t *testing.T) {
	const aborted = "InFailedSqlTransaction: current transaction is aborted"
	withProgram(t, func(t *testing.T, f programFixture) {
		check := func(answers ...string) error {
			result := make(chan error, 1)
			go func() { result <- f.CheckHealth(t.Context()) }()
			for _, answer := range answers {
				f.say(`{"checked":"ID","error":"`+answer+`"}`, fmt.Sprint(f.next()["check"]))
			}
			return <-result
		}
		if check(aborted) == nil || check("") != nil || check("the connection is closed", "connection refused") == nil {
			t.Fatal("a first failure, or one of a pool, is an outage")
		}
		q := f.Queue(ProgramQueueConfig{Concurrency: 1, Timeout: time.Minute})
		result := callWith(t, q, holdfast.Message{ID: "bad"})
		f.say(`{"id":"ID","verdict":"retry"}`, f.nextID())
		if <-result == nil {
			t.Fatal("a retry counts as done")
		}
		if err := check(slices.Repeat([]string{aborted}, maxDeadConnections)...); err != nil {
			t.Fatal(err)
		}
		callWith(t, q, holdfast.Message{ID: "good"})
		if line := f.next(); line["broken"] == nil {
			t.Errorf("the next line is %v", line)
		}
	})
}

// answer gives a new message to the program, which answers it after a pause.
func (f programFixture) answer(q *ProgramQueue, verdict string, pause time.Duration) {
	result := callWith(f.t, q, holdfast.Message{ID: time.Now().String()})
	id := f.nextID()
	time.Sleep(pause)
	f.say(`{"id":"ID","verdict":"`+verdict+`","error":"no zip"}`, id)
	if err := <-result; (err == nil) != (verdict == "done") {
		f.t.Fatalf("the answer %s gives %v", verdict, err)
	}
}

func TestProgram_goes_on_through_a_burst_of_bad_messages(t *testing.T) {
	withProgram(t, func(t *testing.T, f programFixture) {
		q := f.Queue(ProgramQueueConfig{Concurrency: 1, Timeout: time.Minute})
		began := time.Now()
		f.answer(q, "done", time.Second)
		for range 300 {
			f.answer(q, "retry", time.Second)
		}
		if took := time.Since(began); took != 301*time.Second || q.Broken() != "" {
			t.Errorf("after %v of fake time: %q", took, q.Broken())
		}
	})
}

func TestProgram_that_fails_for_long_stays_live_if_its_check_passes(t *testing.T) {
	for _, check := range []Probe{nil, func(context.Context) error { return nil }} {
		withProgram(t, func(t *testing.T, f programFixture) {
			q := f.Queue(ProgramQueueConfig{Concurrency: 1, Timeout: time.Hour, HealthCheck: check})
			f.answer(q, "done", time.Second)
			for range 4 {
				f.answer(q, "retry", 10*time.Minute)
			}
			if line := f.next(); line["broken"] == nil || (q.Broken() == "") != (check != nil) {
				t.Errorf("with a check: %v; the next line is %v; broken: %q", check != nil, line, q.Broken())
			}
			f.answer(q, "done", time.Second)
			if q.Broken() != "" {
				t.Errorf("after a success: %q", q.Broken())
			}
		})
	}
}

func TestProgram_that_fails_for_long_in_an_outage_is_not_broken(t *testing.T) {
	withProgram(t, func(t *testing.T, f programFixture) {
		q := f.Queue(ProgramQueueConfig{Concurrency: 1, Timeout: time.Hour, HealthCheck: func(context.Context) error { return errors.New("no connection") }})
		f.answer(q, "done", time.Second)
		for range 4 {
			f.answer(q, "retry", 10*time.Minute)
		}
		result := callWith(t, q, holdfast.Message{ID: "next"})
		var line struct {
			Broken   any
			Messages [1]struct{ ID string }
		}
		for line.Messages[0].ID == "" && f.lines.Decode(&line) == nil {
			if line.Broken != nil {
				t.Errorf("it is told that it is broken: %v", line.Broken)
			}
		}
		f.say(`{"id":"ID","verdict":"done"}`, line.Messages[0].ID)
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}
