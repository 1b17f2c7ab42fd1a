package engine_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/health"
)

// failingHandler is a handler that parks every message while it lasts, each with an
// error of its own text.
type failingHandler struct {
	well  atomic.Bool
	calls atomic.Int64
	other atomic.Bool // fail for another cause
}

func (s *failingHandler) handle(_ context.Context, m *holdfast.Message) error {
	n := s.calls.Add(1)
	switch {
	case s.well.Load():
		return nil
	case s.other.Load():
		return holdfast.Park(fmt.Errorf("the price is negative: %d", n))
	default:
		return holdfast.Park(fmt.Errorf("no customer %d for %q", n, m.Body))
	}
}

var half = brake.Config{Share: 0.5, Min: 5}

func bodies(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf("body %d", i))
	}
	return all
}

// brokerKinds are brokers that count a release differently.
var brokerKinds = map[string][]membroker.Option{
	"free release":  nil,
	"counts":        {membroker.WithoutFreeRelease},
	"no counts":     {membroker.WithoutCounts, membroker.WithoutFreeRelease},
	"counts itself": {membroker.WithAttempts},
}

// eachBrake runs f with a failing consumer on every kind of broker, one handler at a
// time and several.
func eachBrake(t *testing.T, when brake.Config, f func(*fixture, *failingHandler)) {
	t.Helper()
	for name, opts := range brokerKinds {
		for _, concurrency := range []int{1, 8} {
			t.Run(fmt.Sprintf("%s, %d at once", name, concurrency), func(t *testing.T) {
				t.Parallel()
				var s failingHandler
				cfg := holdfast.ConsumerConfig{Brake: when, Concurrency: concurrency, Prefetch: 20, Handler: s.handle}
				withConsumer(t, cfg, func(tr *fixture) { f(tr, &s) }, opts...)
			})
		}
	}
}

func TestTheBrakeKeepsTheQueueFromParking(t *testing.T) {
	t.Parallel()
	eachBrake(t, half, func(tr *fixture, s *failingHandler) {
		tr.publish(bodies(100)...)
		tr.advance(time.Hour)
		tr.wantBraked(s)
		s.well.Store(true)
		if !tr.consumer.Resume() || tr.consumer.Resume() {
			tr.Error("the brake was not on, or is on still")
		}
		tr.advance(time.Minute)
		if b := tr.consumer.Books(); b.Done != 96 || b.Parked != 4 || b.InFlight != 0 {
			tr.Errorf("books: %+v", b)
		}
		if h := tr.consumer.Health(); !h.Ready() || h.Braked != "" || !h.BrakedSince.IsZero() {
			tr.Errorf("health afterwards: %+v", h)
		}
		if braked, un := tr.count(holdfast.EventBraked), tr.count(holdfast.EventUnbraked); braked != 1 || un != 1 {
			tr.Errorf("%d braked, %d unbraked", braked, un)
		}
	})
}

// wantBraked checks the state of 100 messages after a brake with Min 5 has tripped.
func (tr *fixture) wantBraked(s *failingHandler) {
	tr.Helper()
	h := tr.consumer.Health()
	if h.State != holdfast.StateAttached || h.Ready() || h.Braked == "" || h.BrakedSince.IsZero() {
		tr.Errorf("health: %+v", h)
	}
	if p := len(tr.parked()); p != 4 {
		tr.Errorf("%d parked, want 4: the fifth trips the brake", p)
	}
	if n := len(tr.broker.Messages(queue)); n != 96 {
		tr.Errorf("%d in the queue, want 96", n)
	}
	if calls := s.calls.Load(); calls > 5+8 {
		tr.Errorf("%d calls of the handler", calls)
	}
}

func TestTheBrakeProbes(t *testing.T) {
	t.Parallel()
	probing := half
	probing.Probe = time.Minute
	eachBrake(t, probing, func(tr *fixture, s *failingHandler) {
		tr.publish(bodies(100)...)
		if tr.consumer.Health().Braked == "" {
			tr.Fatal("the brake is not on")
		}
		tr.advance(3*time.Minute + time.Second)
		if p := len(tr.parked()); p != 4+3 {
			tr.Errorf("%d parked after three probes, want 7", p)
		}
		s.other.Store(true)
		tr.advance(time.Minute)
		if p := len(tr.parked()); p != 8 || tr.consumer.Health().Braked == "" {
			tr.Errorf("%d parked after a probe of another cause, want 8; health %+v", p, tr.consumer.Health())
		}
		s.well.Store(true)
		tr.advance(2 * time.Minute)
		if b := tr.consumer.Books(); b.Done != 92 || b.Parked != 8 {
			tr.Errorf("books: %+v", b)
		}
		if braked, un := tr.count(holdfast.EventBraked), tr.count(holdfast.EventUnbraked); braked != 1 || un != 1 {
			tr.Errorf("%d braked, %d unbraked", braked, un)
		}
	})
}

// TestTheBrakeProbesWhileCopiesWait: a full parked queue delays the copies, but not the probes.
func TestTheBrakeProbesWhileCopiesWait(t *testing.T) {
	t.Parallel()
	var s failingHandler
	probing := brake.Config{Share: 0.5, Min: 7, Probe: time.Minute} // 6 of the 8 that run wait for room
	withConsumer(t, holdfast.ConsumerConfig{Brake: probing, Concurrency: 8, Handler: s.handle}, func(tr *fixture) {
		tr.broker.RefuseCopies(1_000_000)
		tr.publish(bodies(100)...)
		if h := tr.consumer.Health(); h.Braked == "" || h.Stuck != 6 {
			tr.Fatalf("health: %+v", h)
		}
		s.well.Store(true)
		tr.advance(2 * time.Minute)
		if h := tr.consumer.Health(); h.Braked != "" || h.Books.Done != 94 {
			tr.Errorf("two minutes after the cause was mended: %+v", h)
		}
		tr.broker.RefuseCopies(0)
		tr.advance(time.Minute)
	})
}

func TestTheBrakeStaysOnOverANewSession(t *testing.T) {
	t.Parallel()
	eachBrake(t, half, func(tr *fixture, s *failingHandler) {
		tr.publish(bodies(50)...)
		calls := s.calls.Load()
		tr.broker.Cut()
		tr.advance(time.Minute)
		if h := tr.consumer.Health(); h.State != holdfast.StateAttached || h.Braked == "" {
			tr.Errorf("health: %+v", h)
		}
		if s.calls.Load() != calls || len(tr.parked()) != 4 {
			tr.Errorf("%d calls more, %d parked", s.calls.Load()-calls, len(tr.parked()))
		}
		s.well.Store(true)
		tr.consumer.Resume()
		tr.advance(time.Minute)
		if b := tr.consumer.Books(); b.Done != 46 {
			tr.Errorf("books: %+v", b)
		}
	})
}

func TestTheBrakeProbesAnEmptyQueue(t *testing.T) {
	t.Parallel()
	probing := half
	probing.Probe = time.Minute
	eachBrake(t, probing, func(tr *fixture, s *failingHandler) {
		tr.publish(bodies(5)...)
		tr.advance(time.Hour) // the one that was withheld is parked by the first probe
		if p := len(tr.parked()); p != 5 || tr.consumer.Health().Braked == "" {
			tr.Errorf("%d parked, %+v", p, tr.consumer.Health())
		}
		tr.consumer.Resume()
		s.well.Store(true)
		tr.publish("one", "two", "three")
		if b := tr.consumer.Books(); b.Done != 3 {
			tr.Errorf("books: %+v", b)
		}
	})
}

// TestTheBrakeIgnoresRareFailures: a mostly healthy consumer keeps running.
func TestTheBrakeIgnoresRareFailures(t *testing.T) {
	t.Parallel()
	var n atomic.Int64
	cfg := holdfast.ConsumerConfig{Brake: half, Concurrency: 4, Handler: func(context.Context, *holdfast.Message) error {
		if n.Add(1)%3 == 0 {
			return holdfast.Park(errors.New("bad"))
		}
		return nil
	}}
	withConsumer(t, cfg, func(tr *fixture) {
		tr.publish(bodies(300)...)
		if b := tr.consumer.Books(); b.Done != 200 || b.Parked != 100 {
			tr.Errorf("books: %+v", b)
		}
	})
}

// TestTheBrakeCountsExhaustedRetries: retries on the way there are no final fates.
func TestTheBrakeCountsExhaustedRetries(t *testing.T) {
	t.Parallel()
	cfg := holdfast.ConsumerConfig{Brake: half, Policy: shortPolicy(), Handler: func(context.Context, *holdfast.Message) error { return errors.New("down") }}
	withConsumer(t, cfg, func(tr *fixture) {
		tr.publish(bodies(40)...)
		tr.advance(time.Minute)
		if b := tr.consumer.Books(); b.Delayed < 5 || b.Parked != 4 || tr.consumer.Health().Braked == "" {
			tr.Errorf("books: %+v", b)
		}
	})
}

func TestAConsumerWithoutABrake(t *testing.T) {
	t.Parallel()
	var s failingHandler
	withConsumer(t, holdfast.ConsumerConfig{Handler: s.handle}, func(tr *fixture) {
		tr.publish(bodies(100)...)
		if len(tr.parked()) != 100 || tr.consumer.Resume() {
			tr.Errorf("books: %+v", tr.consumer.Books())
		}
	})
}

// TestAConsumerThatTheBrokerForgotIsNotReadyForLong: the link is gone and nothing
// says so; the next probe finds it.
func TestAConsumerThatTheBrokerForgotIsNotReadyForLong(t *testing.T) {
	t.Parallel()
	withConsumer(t, holdfast.ConsumerConfig{Handler: func(context.Context, *holdfast.Message) error { return nil }}, func(tr *fixture) {
		ask := func() int {
			w := httptest.NewRecorder()
			health.Readiness(tr.consumer).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/ready", nil))
			return w.Code
		}
		tr.advance(time.Minute)
		tr.broker.DropConsumers(queue)
		tr.publish("one", "two")
		tr.broker.RefuseClients(broker.ErrPermission)
		tr.advance(20 * time.Second)
		if code := ask(); code != http.StatusServiceUnavailable {
			tr.Errorf("ready: %d", code)
		}
		tr.advance(time.Hour)
		w := httptest.NewRecorder()
		health.Liveness(tr.consumer).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/live", nil))
		if w.Code != http.StatusOK {
			tr.Errorf("not alive after an hour without its broker: %s", w.Body)
		}
		tr.broker.RefuseClients(nil)
		tr.advance(time.Minute)
		if code := ask(); code != http.StatusOK || tr.consumer.Books().Done != 2 {
			tr.Errorf("ready afterwards: %d, books %+v", code, tr.consumer.Books())
		}
	})
}

func TestTheBrakeTripsWhateverTheErrorsSay(t *testing.T) {
	t.Parallel()
	for _, names := range []int64{3, 100} {
		var s failingHandler
		cfg := holdfast.ConsumerConfig{Brake: half, Concurrency: 8, Handler: func(context.Context, *holdfast.Message) error {
			n := s.calls.Add(1) % names
			return holdfast.Park(fmt.Errorf("tenant z%c%c is suspended", 'g'+n/10, 'g'+n%10))
		}}
		withConsumer(t, cfg, func(tr *fixture) {
			tr.publish(bodies(100)...)
			tr.wantBraked(&s)
		})
	}
}

func TestTheBrakeNamesTheMostFrequentCause(t *testing.T) {
	t.Parallel()
	withConsumer(t, holdfast.ConsumerConfig{Brake: half, Handler: failWith(holdfast.Park)}, func(tr *fixture) {
		tr.publish(append(bodies(4), "another error")...)
		if h := tr.consumer.Health(); h.Braked != broker.Fingerprint("body 1") {
			tr.Errorf("health: %+v", h)
		}
	})
}
