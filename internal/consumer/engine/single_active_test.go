package engine_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

// consumerPair are two consumers of a queue that serves one at a time.
type consumerPair struct {
	running [2]atomic.Int32
	both    atomic.Int32 // handlers that ran beside one of the other consumer
	ill     atomic.Int32 // how many handlers will fail
	calls   atomic.Int32
	begun   [2]atomic.Int32
}

func (p *consumerPair) handler(i int) holdfast.Handler {
	return func(context.Context, *holdfast.Message) error {
		if p.ill.Add(-1) >= 0 {
			return holdfast.Park(errors.New("ill"))
		}
		p.begun[i].Add(1)
		p.running[i].Add(1)
		defer p.running[i].Add(-1)
		if p.running[1-i].Load() > 0 {
			p.both.Add(1)
		}
		time.Sleep(time.Second + time.Duration(p.calls.Add(1)%3)*100*time.Millisecond)
		return nil
	}
}

func (p *consumerPair) want(tr *fixture) {
	tr.Helper()
	if n := p.both.Load(); n > 0 {
		tr.Errorf("%d handlers ran beside one of the other consumer", n)
	}
}

// other runs the second one during f.
func (p *consumerPair) other(tr *fixture, cfg holdfast.ConsumerConfig, f func()) {
	tr.Helper()
	cfg.Handler = p.handler(1)
	stop, ended := startConsumer(tr.T, tr.broker.Peer(), cfg)
	f()
	stop()
	if err := <-ended; err != nil {
		tr.Error(err)
	}
}

// TestSingleActivePauseWaitsForHandlers lets the next one begin once none of its handlers runs, and begins none after that.
func TestSingleActivePauseWaitsForHandlers(t *testing.T) {
	t.Parallel()
	for concurrency := range 3 {
		var p consumerPair
		cfg := holdfast.ConsumerConfig{Concurrency: concurrency + 1}
		mine := cfg
		mine.Handler = p.handler(0)
		withConsumerAfter(t, mine, func(tr *fixture) { tr.redeclare(membroker.SingleActive) }, func(tr *fixture) {
			p.other(tr, cfg, func() {
				tr.publish(bodies(50)...)
				tr.advance(2500 * time.Millisecond)
				before := p.begun[0].Load()
				tr.consumer.Pause()
				tr.advance(time.Minute)
				if before == 0 || p.begun[0].Load() != before || p.begun[1].Load() != 50-before {
					tr.Errorf("the first ran %d before its pause and %d in all, the second %d", before, p.begun[0].Load(), p.begun[1].Load())
				}
			})
			p.want(tr)
		})
	}
}

// TestSingleActiveBrakeProbe runs beside nobody else's message.
func TestSingleActiveBrakeProbe(t *testing.T) {
	t.Parallel()
	var p consumerPair
	p.ill.Store(7)
	cfg := holdfast.ConsumerConfig{Brake: brake.Config{Share: 0.5, Min: 7, Probe: time.Minute}, Handler: p.handler(0)}
	withConsumerAfter(t, cfg, func(tr *fixture) { tr.redeclare(membroker.SingleActive) }, func(tr *fixture) {
		tr.publish(bodies(7)...)
		p.other(tr, holdfast.ConsumerConfig{}, func() { tr.advance(2 * time.Minute) }) // it empties the queue
		if tr.consumer.Health().Braked == "" {
			tr.Fatal("the brake is not on")
		}
		p.other(tr, holdfast.ConsumerConfig{}, func() {
			tr.publish(bodies(10)...)
			tr.advance(time.Minute)
		})
		if tr.consumer.Health().Braked != "" {
			tr.Error("there was no probe")
		}
		p.want(tr)
	})
}

// slowAckBroker is a broker that hears of a settlement after a while, and sends the next message then.
type slowAckBroker struct{ broker.Broker }

const leisure = 90 * time.Millisecond

type slowAckSession struct{ broker.Session }

type slowAckDelivery struct{ broker.Delivery }

func (b slowAckBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	s, err := b.Broker.Open(ctx, sub)
	return slowAckSession{s}, err
}

func (s slowAckSession) Pause(ctx context.Context) error {
	time.Sleep(leisure)
	return s.Session.Pause(ctx)
}

func (s slowAckSession) Receive(ctx context.Context) (broker.Delivery, error) {
	d, err := s.Session.Receive(ctx)
	return slowAckDelivery{d}, err
}

func (d slowAckDelivery) Settle(s broker.Settlement, done func(error)) {
	time.AfterFunc(leisure, func() { d.Delivery.Settle(s, done) })
}

// TestSingleActivePrefetchRenewal: it makes room beside messages whose copies wait, and the next one begins then.
func TestSingleActivePrefetchRenewal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New()}
		tr.broker.DeclareQueue(queue, membroker.SingleActive)
		tr.broker.RefuseCopies(1000)
		var p consumerPair
		p.ill.Store(2)
		stop, ended := startConsumer(t, slowAckBroker{tr.broker}, holdfast.ConsumerConfig{Concurrency: 3, Handler: p.handler(0)})
		p.other(tr, holdfast.ConsumerConfig{}, func() {
			tr.publish(bodies(100)...)
			tr.advance(10 * time.Minute)
		})
		p.want(tr)
		tr.broker.RefuseCopies(0)
		tr.advance(time.Minute)
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		_ = tr.broker.Close()
	})
}

// slowCopiesBroker is a [leisurely] broker that takes long to confirm a copy. The original counts as settled when its
// acknowledgement is sent.
type slowCopiesBroker struct {
	broker.Broker
	takes time.Duration
}

type slowCopiesSession struct {
	broker.Session
	takes time.Duration
}

type slowCopiesDelivery struct {
	broker.Delivery
	takes time.Duration
}

func (b slowCopiesBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	s, err := slowAckBroker{b.Broker}.Open(ctx, sub)
	return slowCopiesSession{s, b.takes}, err
}

func (s slowCopiesSession) Receive(ctx context.Context) (broker.Delivery, error) {
	d, err := s.Session.Receive(ctx)
	return slowCopiesDelivery{d, s.takes}, err
}

// Close reaches the broker behind the settlements that were sent.
func (s slowCopiesSession) Close(ctx context.Context) error {
	time.Sleep(2 * leisure)
	return s.Session.Close(ctx)
}

func (d slowCopiesDelivery) Settle(s broker.Settlement, done func(error)) {
	if s.Capture == nil {
		d.Delivery.Settle(s, done)
		return
	}
	time.AfterFunc(d.takes, func() {
		d.Delivery.Settle(s, func(error) {})
		done(nil)
	})
}

// TestSingleActiveLateConfirm: a copy that is confirmed just before the consumer makes room lets the broker send
// one more message.
func TestSingleActiveLateConfirm(t *testing.T) {
	t.Parallel()
	for takes := 1025 * time.Millisecond; takes < 3*time.Second; takes += 50 * time.Millisecond {
		t.Run(takes.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				tr := &fixture{T: t, broker: membroker.New()}
				tr.broker.DeclareQueue(queue, membroker.SingleActive)
				var p consumerPair
				p.ill.Store(1)
				stop, ended := startConsumer(t, slowCopiesBroker{tr.broker, takes}, holdfast.ConsumerConfig{Handler: p.handler(0)})
				p.other(tr, holdfast.ConsumerConfig{}, func() {
					tr.publish(bodies(5)...)
					tr.advance(time.Minute)
				})
				p.want(tr)
				stop()
				if err := <-ended; err != nil {
					t.Error(err)
				}
				_ = tr.broker.Close()
			})
		})
	}
}

// TestSingleActiveLateConfirmAtStop: the message that follows it must run here. If it went back, the next consumer
// would overtake it.
func TestSingleActiveLateConfirmAtStop(t *testing.T) {
	t.Parallel()
	for takes := 25 * time.Millisecond; takes < 500*time.Millisecond; takes += 50 * time.Millisecond {
		t.Run(takes.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				tr := &fixture{T: t, broker: membroker.New()}
				tr.broker.DeclareQueue(queue, membroker.SingleActive)
				tr.publish(bodies(3)...)
				cfg := holdfast.ConsumerConfig{Handler: func(_ context.Context, m *holdfast.Message) error {
					if m.Redelivered {
						t.Errorf("message %s went back", m.ID)
					}
					return holdfast.Park(errors.New("ill"))
				}}
				for _, b := range []broker.Broker{slowCopiesBroker{tr.broker, takes}, tr.broker.Peer()} {
					stop, ended := startConsumer(t, b, cfg)
					synctest.Wait()
					stop()
					if err := <-ended; err != nil {
						t.Error(err)
					}
				}
				_ = tr.broker.Close()
			})
		})
	}
}

func TestSingleActiveWarnsOfAnIgnoredPrefetch(t *testing.T) {
	for name, c := range map[string]struct {
		cfg   holdfast.ConsumerConfig
		warns bool
	}{
		"set":     {holdfast.ConsumerConfig{Prefetch: 100}, true},
		"default": {holdfast.ConsumerConfig{}, false},
		"one":     {holdfast.ConsumerConfig{Prefetch: 1}, false},
		"strict":  {holdfast.ConsumerConfig{Prefetch: 100, StrictOrder: true}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := membroker.New()
				defer b.Close()
				b.DeclareQueue(queue, membroker.SingleActive)
				var warned atomic.Bool
				c.cfg.Queue = queue
				c.cfg.Handler = func(context.Context, *holdfast.Message) error { return nil }
				c.cfg.Observer = holdfast.ObserverFunc(func(e holdfast.Event) {
					if e.Kind == holdfast.EventWarning && strings.Contains(e.Text, "is ignored") && strings.Contains(e.Text, "StrictOrder") {
						warned.Store(true)
					}
				})
				ctx, stop := context.WithTimeout(t.Context(), time.Minute)
				defer stop()
				if err := holdfast.Consume(ctx, b, c.cfg); err != nil {
					t.Fatal(err)
				}
				if warned.Load() != c.warns {
					t.Errorf("warned: %v", warned.Load())
				}
			})
		})
	}
}
