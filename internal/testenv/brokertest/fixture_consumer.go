package brokertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// This file has the helpers that test a driver through a holdfast.Consumer. holdfast.Books is a consumer's counters. A
// parked message is one that was set aside for a person, and its capture is its failure headers.

// errFail is the error of the suite's handlers.
var errFail = errors.New("the suite says no")

// handlerCall is one call of a handler.
type handlerCall struct {
	at      time.Time
	message holdfast.Message
}

func (c handlerCall) body() string { return string(c.message.Body) }

// runner is the part of a consumer that the cases use.
type runner interface {
	Run(ctx context.Context) error
	Books() holdfast.Books
	Health() holdfast.Health
}

// testConsumer is a running consumer that records its handler calls and events.
type testConsumer struct {
	runner
	fixture *fixture
	cancel  context.CancelFunc
	done    chan struct{}
	err     error // of Run, once done is closed

	mu     sync.Mutex
	calls  []handlerCall
	events []holdfast.Event
}

type consumerOption func(*holdfast.ConsumerConfig)

// policy returns the suite's default: a retry after each delay of backoffSchedule, and short holds.
func policy() holdfast.Policy { return holdfast.Policy{Ladder: backoffSchedule, Hold: holdTime} }

// serviceVersion is the version that the consumers of startConsumer report.
const serviceVersion = "v1.43.0"

// startConsumer runs a consumer of the case's queue, with the client b. It is stopped at the end of the case, if not before.
func (s *fixture) startConsumer(b broker.Broker, h holdfast.Handler, options ...consumerOption) *testConsumer {
	s.Helper()
	r := &testConsumer{fixture: s, done: make(chan struct{})}
	cfg := holdfast.ConsumerConfig{Queue: s.queue, Policy: policy(), Observer: r, Handler: r.record(h), Release: serviceVersion}
	for _, o := range options {
		o(&cfg)
	}
	c, err := holdfast.NewConsumer(b, cfg)
	s.must(err)
	r.start(c)
	return r
}

func (r *testConsumer) start(c runner) {
	ctx, cancel := context.WithCancel(context.Background())
	r.runner = c
	r.fixture.parks.addConsumer(c)
	r.cancel = cancel
	go func() {
		defer close(r.done)
		r.err = c.Run(ctx)
	}()
	r.fixture.Cleanup(func() {
		cancel()
		<-r.done
	})
}

func (r *testConsumer) record(h holdfast.Handler) holdfast.Handler {
	return func(ctx context.Context, m *holdfast.Message) error {
		r.recordCall(m)
		return h(ctx, m)
	}
}

func (r *testConsumer) recordCall(m *holdfast.Message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = append(r.calls, handlerCall{at: time.Now(), message: *m})
}

// Observe keeps the event.
func (r *testConsumer) Observe(e holdfast.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, e)
}

func (r *testConsumer) handlerCalls() []handlerCall {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.calls)
}

func (r *testConsumer) eventsOf(kind holdfast.EventKind) []holdfast.Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.events), func(e holdfast.Event) bool { return e.Kind != kind })
}

// awaitCalls waits until the handler was called n times and returns the calls.
func (r *testConsumer) awaitCalls(n int) []handlerCall {
	r.fixture.Helper()
	r.fixture.eventually(fmt.Sprintf("%d calls of the handler", n), func() bool { return len(r.handlerCalls()) >= n })
	return r.handlerCalls()
}

// awaitEvents waits for n events of a kind and returns them.
func (r *testConsumer) awaitEvents(kind holdfast.EventKind, n int) []holdfast.Event {
	r.fixture.Helper()
	r.fixture.eventually(fmt.Sprintf("%d events of kind %s", n, kind), func() bool { return len(r.eventsOf(kind)) >= n })
	return r.eventsOf(kind)
}

// awaitCounters waits until ok accepts the consumer's counters.
func (r *testConsumer) awaitCounters(what string, ok func(holdfast.Books) bool) {
	r.fixture.Helper()
	r.fixture.eventually(what, func() bool { return ok(r.Books()) })
}

func (r *testConsumer) awaitState(state holdfast.State) {
	r.fixture.Helper()
	r.fixture.eventually("state "+string(state), func() bool { return r.Health().State == state })
}

// stop stops the consumer gracefully, checks that its counters add up with nothing in flight, and returns them.
func (r *testConsumer) stop() holdfast.Books {
	r.fixture.Helper()
	r.cancel()
	r.fixture.awaitSignal("the end of Run", r.done)
	if r.err != nil {
		r.fixture.Errorf("Run: %v", r.err)
	}
	counters := r.Books()
	if !counters.Balanced() || counters.InFlight != 0 {
		r.fixture.Errorf("the counters do not close: %+v", counters)
	}
	return counters
}

func succeed(context.Context, *holdfast.Message) error { return nil }

func fail(context.Context, *holdfast.Message) error { return errFail }

// failFirst returns a handler that returns err for the first n calls with each body, and then succeeds.
func failFirst(n int, err error) holdfast.Handler {
	var mu sync.Mutex
	calls := map[string]int{}
	return func(_ context.Context, m *holdfast.Message) error {
		mu.Lock()
		defer mu.Unlock()
		calls[string(m.Body)]++
		if calls[string(m.Body)] <= n {
			return err
		}
		return nil
	}
}

// awaitOneParked returns the only parked message.
func (s *fixture) awaitOneParked() *broker.Stored {
	s.Helper()
	return s.awaitParked(1)[0]
}

// wantReason checks why a message is parked, and that its failure headers are complete.
func (s *fixture) wantReason(m *broker.Stored, reason broker.Reason) {
	s.Helper()
	c := m.Capture
	if c == nil {
		s.Fatalf("%.40q is parked without a valid capture: %v", m.Message.Body, m.CaptureErr)
	}
	if c.Reason != reason {
		s.Errorf("parked as %q, not %q", c.Reason, reason)
	}
	lacksText := c.ID == "" || c.Error == ""
	lacksTime := c.FirstFailedAt.IsZero() || c.FailedAt.IsZero()
	if lacksText || lacksTime || c.Origin.Queue != s.queue {
		s.Errorf("the capture is not whole: %+v", *c)
	}
}
