package engine_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/health"
)

// eachPause runs f with a consumer that succeeds, on every kind of broker.
func eachPause(t *testing.T, f func(*fixture)) {
	t.Helper()
	for name, opts := range brokerKinds {
		for _, concurrency := range []int{1, 8} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				slow := func(context.Context, *holdfast.Message) error { time.Sleep(time.Second); return nil }
				withConsumer(t, holdfast.ConsumerConfig{Concurrency: concurrency, Prefetch: 20, Handler: slow}, f, opts...)
			})
		}
	}
}

func TestPause(t *testing.T) {
	t.Parallel()
	eachPause(t, func(tr *fixture) {
		tr.publish(bodies(100)...)
		tr.consumer.Pause()
		tr.advance(10 * time.Second)
		b := tr.consumer.Books()
		if b.Done == 0 || b.Done > 20 || b.InFlight != 0 || len(tr.broker.Messages(queue)) != 100-int(b.Done) {
			tr.Errorf("%d in the queue, books %+v", len(tr.broker.Messages(queue)), b)
		}
		h := tr.consumer.Health()
		if h.State != holdfast.StateAttached || h.Ready() || h.PausedSince.IsZero() || tr.consumer.Check().Reason != health.Paused {
			tr.Errorf("health: %+v", h)
		}
	})
}

// TestNoHandlerBeginsInAPause: the next message is already waiting for a slot.
func TestNoHandlerBeginsInAPause(t *testing.T) {
	t.Parallel()
	slow := func(context.Context, *holdfast.Message) error { time.Sleep(time.Second); return nil }
	withConsumer(t, holdfast.ConsumerConfig{Concurrency: 2, Prefetch: 10, Handler: slow}, func(tr *fixture) {
		tr.publish(bodies(100)...)
		tr.advance(20500 * time.Millisecond)
		before := tr.consumer.Books().Done
		tr.consumer.Pause()
		tr.advance(time.Minute)
		if n := tr.consumer.Books().Done - before; n != 2 {
			tr.Errorf("%d handlers ended in the pause, want the 2 that were running", n)
		}
	})
}

func TestResume(t *testing.T) {
	t.Parallel()
	eachPause(t, func(tr *fixture) {
		tr.publish(bodies(100)...)
		tr.consumer.Pause()
		tr.consumer.Pause()
		tr.advance(10 * time.Second)
		done := tr.consumer.Books().Done
		tr.broker.Cut()
		tr.advance(time.Hour)
		if now := tr.consumer.Books(); now.Done != done {
			tr.Errorf("a new session has ended the pause: %+v", now)
		}
		if !tr.consumer.Resume() || tr.consumer.Resume() {
			tr.Error("it was not paused, or is still")
		}
		tr.advance(5 * time.Minute)
		if b := tr.consumer.Books(); b.Done != 100 || !tr.consumer.Health().Ready() {
			tr.Errorf("after the pause: %+v, %+v", b, tr.consumer.Health())
		}
		if paused, resumed := tr.count(holdfast.EventPaused), tr.count(holdfast.EventResumed); paused != 1 || resumed != 1 {
			tr.Errorf("told of %d pauses and %d ends", paused, resumed)
		}
	})
}

func TestAPauseBeforeTheStart(t *testing.T) {
	t.Parallel()
	pause := func(tr *fixture) { tr.consumer.Pause() }
	withConsumerAfter(t, holdfast.ConsumerConfig{Handler: func(context.Context, *holdfast.Message) error { return nil }}, pause, func(tr *fixture) {
		tr.publish("one", "two")
		if b := tr.consumer.Books(); b.Done != 0 {
			tr.Errorf("books: %+v", b)
		}
		tr.consumer.Resume()
		tr.advance(time.Second)
		if b := tr.consumer.Books(); b.Done != 2 {
			tr.Errorf("after the pause: %+v", b)
		}
	})
}

// A brake lets a message in now and then. A person who has paused the consumer wants none.
func TestAPauseHoldsBackTheProbesOfABrake(t *testing.T) {
	t.Parallel()
	probing := half
	probing.Probe = time.Minute
	eachBrake(t, probing, func(tr *fixture, s *failingHandler) {
		tr.publish(bodies(50)...)
		tr.consumer.Pause()
		calls := s.calls.Load()
		tr.advance(time.Hour)
		if n := s.calls.Load() - calls; n != 0 {
			tr.Errorf("%d probes", n)
		}
		s.well.Store(true)
		tr.consumer.Resume()
		tr.advance(time.Minute)
		if b := tr.consumer.Books(); b.Done != 46 || tr.consumer.Health().Braked != "" {
			tr.Errorf("after the pause: %+v", b)
		}
	})
}

func TestAnOutageDuringAPause(t *testing.T) {
	t.Parallel()
	var up atomic.Bool
	handle := func(context.Context, *holdfast.Message) error {
		if time.Sleep(time.Second); !up.Load() {
			return holdfast.Await(errors.New("no database"), func(context.Context) error {
				if !up.Load() {
					return errors.New("still none")
				}
				return nil
			})
		}
		return nil
	}
	withConsumer(t, holdfast.ConsumerConfig{Handler: handle}, func(tr *fixture) {
		tr.publish("one", "two")
		tr.consumer.Pause()
		tr.advance(time.Minute)
		if tr.consumer.Resume(); tr.consumer.Health().OutageSince.IsZero() {
			tr.Error("the end of the pause has ended the outage")
		}
		tr.advance(time.Minute)
		up.Store(true)
		tr.advance(time.Minute)
		if b := tr.consumer.Books(); b.Done != 2 {
			tr.Errorf("after both: %+v", b)
		}
	})
}

// TestAPauseWhileASuspectWaits: the innocents that go before it are a whole prefetch.
func TestAPauseWhileASuspectWaits(t *testing.T) {
	t.Parallel()
	var other *membroker.Broker
	before := func(tr *fixture) {
		tr.publish("suspect")
		tr.crashAll(2)
		other = tr.broker.Peer()
		s, err := other.Open(tr.Context(), broker.Subscription{Queue: queue})
		if err == nil {
			err = s.Consume(tr.Context(), 1)
		}
		if err != nil {
			tr.Fatal(err)
		}
	}
	slow := func(context.Context, *holdfast.Message) error { time.Sleep(2 * time.Second); return nil }
	withConsumerAfter(t, holdfast.ConsumerConfig{Handler: slow}, before, func(tr *fixture) {
		tr.publish(bodies(500)...)
		tr.advance(250 * time.Second) // it has a whole prefetch by now
		other.Cut()
		for tr.count(holdfast.EventIsolated) == 0 {
			tr.advance(time.Second)
		}
		done := tr.consumer.Books().Done
		tr.consumer.Pause()
		tr.advance(time.Hour)
		if b := tr.consumer.Books(); b.Done > done+1 || b.InFlight > 0 {
			tr.Errorf("%d were begun in the pause: %+v", b.Done-done-1, b)
		}
	})
}

// TestAPauseKeepsTheOrderOfASingleActiveConsumer: it ends with the message that is on its way, as a stop does.
func TestAPauseKeepsTheOrderOfASingleActiveConsumer(t *testing.T) {
	t.Parallel()
	for name, opts := range brokerKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var ran []string
			handle := func(_ context.Context, m *holdfast.Message) error {
				time.Sleep(time.Second)
				ran = append(ran, m.ID)
				return nil
			}
			single := func(tr *fixture) {
				tr.broker.DeleteQueue(queue)
				tr.broker.DeclareQueue(queue, membroker.SingleActive)
				tr.publish(bodies(20)...)
				tr.consumer.Pause()
			}
			withConsumerAfter(t, holdfast.ConsumerConfig{Handler: handle}, single, func(tr *fixture) {
				tr.broker.Cut()
				tr.advance(time.Minute)
				if len(ran) > 0 {
					tr.Errorf("%q ran in the pause", ran)
				}
				for range 5 {
					tr.consumer.Resume()
					tr.advance(2500 * time.Millisecond)
					tr.consumer.Pause()
					tr.advance(2500 * time.Millisecond)
				}
				tr.consumer.Resume()
				tr.advance(time.Minute)
				if !slices.Equal(ran, bodies(20)) {
					tr.Errorf("the order was %q", ran)
				}
			}, opts...)
		})
	}
}

// TestAResumeWaitsForNoHandler of a queue that serves one consumer at a time.
func TestAResumeWaitsForNoHandler(t *testing.T) {
	t.Parallel()
	handle := func(_ context.Context, m *holdfast.Message) error {
		if m.ID == "slow" {
			time.Sleep(20 * time.Minute)
		}
		return nil
	}
	single := func(tr *fixture) {
		tr.broker.DeleteQueue(queue)
		tr.broker.DeclareQueue(queue, membroker.SingleActive)
	}
	withConsumerAfter(t, holdfast.ConsumerConfig{Concurrency: 2, Handler: handle}, single, func(tr *fixture) {
		tr.publish("slow")
		tr.consumer.Pause()
		tr.publish("one", "two")
		tr.advance(time.Second)
		tr.consumer.Resume()
		tr.advance(time.Second)
		if b := tr.consumer.Books(); b.Done != 2 {
			tr.Errorf("a second after the pause: %+v", b)
		}
		tr.advance(time.Hour)
	})
}

// expiringBroker is a broker that deletes a queue which nobody has consumed for a minute.
type expiringBroker struct {
	broker.Broker
	last time.Time // that somebody began to consume it
	away time.Duration
}

type expiringSession struct {
	broker.Session
	b *expiringBroker
}

func (b *expiringBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	s, err := b.Broker.Open(ctx, sub)
	return expiringSession{s, b}, err
}

func (s expiringSession) Capabilities() broker.Capabilities {
	caps := s.Session.Capabilities()
	caps.Expires = time.Minute
	return caps
}

func (s expiringSession) Consume(ctx context.Context, prefetch int) error {
	s.b.consumed()
	return s.Session.Consume(ctx, prefetch)
}

func (b *expiringBroker) consumed() {
	if !b.last.IsZero() {
		b.away = max(b.away, time.Since(b.last))
	}
	b.last = time.Now()
}

// TestAPauseOfAQueueThatExpires, while the copies of what went back wait for the end of an alarm.
func TestAPauseOfAQueueThatExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New(membroker.WithoutFreeRelease)}
		tr.broker.DeclareQueue(queue)
		b := &expiringBroker{Broker: tr.broker}
		c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{Queue: queue, Concurrency: 4, Handler: func(context.Context, *holdfast.Message) error {
			time.Sleep(time.Second)
			return nil
		}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- c.Run(ctx) }()
		tr.publish(bodies(100)...)
		tr.broker.Block("no memory")
		c.Pause()
		tr.advance(time.Hour)
		if b.consumed(); b.away >= time.Minute {
			t.Errorf("nobody consumed the queue for %v", b.away)
		}
		tr.broker.Unblock()
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		_ = tr.broker.Close()
	})
}

// A message that waits in rounds comes by the consumer after each of them. Here it is pending, behind a slow one.
func TestALongRetryAfterSurvivesInterruptions(t *testing.T) {
	t.Parallel()
	for name, opts := range crashCountingBrokers {
		for how, interrupt := range map[string]func(*fixture){
			"pauses":           func(tr *fixture) { tr.consumer.Pause() },
			"lost connections": func(tr *fixture) { tr.broker.Cut() },
		} {
			t.Run(name+", "+how, func(t *testing.T) {
				t.Parallel()
				var calls atomic.Int32
				handler := func(_ context.Context, m *holdfast.Message) error {
					if m.ID == "slow" {
						time.Sleep(2 * time.Minute)
					}
					if m.ID == "waits" && calls.Add(1) == 1 {
						return holdfast.RetryAfter(errors.New("not yet"), 2*time.Hour)
					}
					return nil
				}
				cfg := holdfast.ConsumerConfig{Prefetch: 3, Policy: holdfast.Policy{Ladder: []time.Duration{time.Minute}}, Handler: handler}
				withConsumer(t, cfg, func(tr *fixture) {
					tr.publish("waits")
					for range 6 {
						tr.publish(append(bodies(10), "slow")...)
						tr.advance(90 * time.Second)
						interrupt(tr)
						tr.advance(5 * time.Minute)
						tr.consumer.Resume()
					}
					if calls.Load() != 1 {
						tr.Error("it ran before its time")
					}
					tr.advance(2 * time.Hour)
					if calls.Load() != 2 || len(tr.parked()) != 0 {
						tr.Errorf("%d calls, books %+v", calls.Load(), tr.consumer.Books())
					}
				}, opts...)
			})
		}
	}
}
