package sidecar

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

const (
	saysNew       = `{"id":"ID","verdict":"done","inbox":{"new":true}}`
	saysDuplicate = `{"id":"ID","verdict":"done","inbox":{"duplicate":true}}`
	sawCommit     = `{"cancelled":"ID","inboxes":[{"new":true,"whole_batch":true}]}`
	sawNothing    = `{"cancelled":"ID"}`
)

// scriptedInbox plays a program whose first call is as a test describes it. All later calls give the answer then.
type scriptedInbox struct {
	first        string        // the first call's verdict, or "" if it never ends
	after        time.Duration // when that comes
	confirmation string
	then         string

	mu    sync.Mutex
	calls int
}

func (s *scriptedInbox) answer(f programFixture) {
	for {
		var line struct {
			Cancel   string
			Messages []struct{ ID string }
		}
		if f.lines.Decode(&line) != nil {
			return
		}
		s.mu.Lock()
		s.calls += len(line.Messages)
		switch {
		case line.Cancel != "":
			f.say(s.confirmation, line.Cancel)
		case line.Messages != nil && s.calls > 1:
			f.say(s.then, line.Messages[0].ID)
		case line.Messages != nil && s.first != "":
			time.AfterFunc(s.after, func() { f.say(s.first, line.Messages[0].ID) })
		}
		s.mu.Unlock()
	}
}

// runProcess consumes for that long, with a new program and a new consumer.
func (s *scriptedInbox) runProcess(t *testing.T, b *membroker.Broker, d time.Duration) {
	ctx, stop := context.WithTimeout(t.Context(), d)
	defer stop()
	f := newProgramFixture(t)
	defer f.End(ErrProgramEnded)
	go s.answer(f)
	q := f.Queue(ProgramQueueConfig{Concurrency: 2, Timeout: time.Minute, Stopping: ctx.Done()})
	err := holdfast.Consume(ctx, b.Peer(), holdfast.ConsumerConfig{
		Queue: "orders", Concurrency: 2, Observer: holdfast.LogObserver(slog.New(slog.DiscardHandler)),
		Handler: func(ctx context.Context, m *holdfast.Message) error {
			_, err := q.Handle(ctx, m)
			return err
		},
	})
	if err != nil {
		t.Error(err)
	}
}

func TestProgram_and_the_inbox(t *testing.T) {
	const hour, timeout = time.Hour, 3 * time.Minute
	for name, c := range map[string]struct {
		program   *scriptedInbox
		processes []time.Duration
		withoutID bool
		calls     int
		halfDone  bool
	}{
		"a hang after a commit": {
			program: &scriptedInbox{confirmation: sawCommit, then: saysDuplicate}, processes: []time.Duration{timeout, hour}, calls: 2, halfDone: true,
		},
		"a stop after a commit": {
			program: &scriptedInbox{confirmation: sawCommit, then: saysDuplicate}, processes: []time.Duration{time.Second, hour}, calls: 2, halfDone: true,
		},
		"a stop before a commit that follows": {
			program: &scriptedInbox{confirmation: sawNothing, then: saysDuplicate}, processes: []time.Duration{time.Second, hour}, calls: 2,
		},
		"a timeout, and then a success": {
			program: &scriptedInbox{first: saysNew, after: 70 * time.Second, confirmation: sawCommit}, processes: []time.Duration{hour}, calls: 1,
		},
		"a late success": {
			program: &scriptedInbox{first: saysNew, after: timeout, confirmation: sawCommit, then: saysDuplicate}, processes: []time.Duration{hour}, calls: 1,
		},
		"a late success without an id or an inbox": {
			program:   &scriptedInbox{first: `{"id":"ID","verdict":"done"}`, after: timeout, confirmation: sawNothing, then: saysNew},
			processes: []time.Duration{hour}, withoutID: true, calls: 1,
		},
		"a late failure after a commit": {
			program:   &scriptedInbox{first: `{"id":"ID","verdict":"retry","inbox":{"new":true}}`, after: timeout, confirmation: sawNothing, then: saysDuplicate},
			processes: []time.Duration{hour}, calls: 2, halfDone: true,
		},
		"a late failure without one": {
			program:   &scriptedInbox{first: `{"id":"ID","verdict":"retry"}`, after: timeout, confirmation: sawNothing, then: saysNew},
			processes: []time.Duration{hour}, calls: 2,
		},
		"a success that was rolled back": {
			program: &scriptedInbox{first: `{"id":"ID","verdict":"done","inbox":{"rolled_back":true}}`, then: saysNew}, processes: []time.Duration{hour}, calls: 2,
		},
		"a success with an open transaction, which another call commits": {
			program:   &scriptedInbox{first: `{"id":"ID","verdict":"done","inbox":{"open":true}}`, then: saysDuplicate},
			processes: []time.Duration{hour}, calls: 2, halfDone: true,
		},
		"a transaction that was repeated": {
			program: &scriptedInbox{first: `{"id":"ID","verdict":"done","inbox":{"rolled_back":true,"done_at_commit":true}}`}, processes: []time.Duration{hour}, calls: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := membroker.New()
				b.DeclareQueue("orders")
				m := &broker.Message{ID: map[bool]string{false: "a"}[c.withoutID], Body: []byte("{}")}
				if err := b.Publish(t.Context(), broker.Target{Key: "orders"}, m); err != nil {
					t.Fatal(err)
				}
				for _, d := range c.processes {
					c.program.runProcess(t, b, d)
				}
				parked := b.Messages(membroker.ParkedQueue("orders"))
				isHalfDone := len(parked) == 1 && parked[0].Capture.Reason == broker.ReasonHalfDone
				waiting := len(b.Messages("orders")) + len(b.Messages("orders.hold"))
				c.program.mu.Lock()
				defer c.program.mu.Unlock()
				if c.program.calls != c.calls || isHalfDone != c.halfDone || (len(parked) > 0) != c.halfDone || waiting > 0 {
					t.Errorf("%d calls, %d waiting, and parked %+v", c.program.calls, waiting, parked)
				}
			})
		})
	}
}

func TestProgram_publishes_nothing_about_work_that_was_rolled_back(t *testing.T) {
	resp := decodeResponse([]byte(`{"verdict":"done","inbox":{"rolled_back":true},"publish":[{"queue":"receipts"}]}`))
	_, err := (&call{ctx: t.Context(), message: message()}).outcome(&resp, false, new(Publisher)) // which has no broker
	if _, isPublishing := errors.AsType[typedError](err); verdictOf(err) != "retry" || isPublishing || !strings.Contains(err.Error(), "rolled back") {
		t.Errorf("the outcome is %v", err)
	}
}
