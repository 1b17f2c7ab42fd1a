package engine_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
)

// highLatencyBroker is a broker that takes a while for each answer. What it was told to copy it has done at once.
type highLatencyBroker struct {
	broker.Broker
	returning atomic.Int32 // messages whose copies are there, and the originals too, for all that we know
}

const distance = 10 * time.Millisecond

type highLatencySession struct {
	broker.Session
	b *highLatencyBroker
}

type highLatencyDelivery struct {
	broker.Delivery
	b *highLatencyBroker
}

func (b *highLatencyBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	s, err := b.Broker.Open(ctx, sub)
	return highLatencySession{s, b}, err
}

func (s highLatencySession) Consume(ctx context.Context, prefetch int) error {
	<-time.After(distance)
	return s.Session.Consume(ctx, prefetch)
}

func (s highLatencySession) Pause(ctx context.Context) error {
	<-time.After(distance)
	return s.Session.Pause(ctx)
}

func (s highLatencySession) Receive(ctx context.Context) (broker.Delivery, error) {
	d, err := s.Session.Receive(ctx)
	return highLatencyDelivery{d, s.b}, err
}

func (d highLatencyDelivery) Settle(s broker.Settlement, done func(error)) {
	if s.Fate != broker.FateRelease {
		d.Delivery.Settle(s, done)
		return
	}
	d.b.returning.Add(1)
	d.Delivery.Settle(s, func(err error) {
		time.AfterFunc(distance, func() {
			d.b.returning.Add(-1)
			done(err)
		})
	})
}

// TestCrashCountsAreStampedBeforeHandlersRun: where the broker keeps no count, each of its messages takes a copy before it may run. None
// runs while there may be two of it, whoever has it: if it ended the process, there would be.
func TestCrashCountsAreStampedBeforeHandlersRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New(membroker.WithoutCounts, membroker.WithoutFreeRelease)}
		tr.broker.DeclareQueue(queue)
		tr.publish(bodies(1000)...)
		tr.crashAll(1)
		b := &highLatencyBroker{Broker: tr.broker}
		var ran, beside atomic.Int32
		cfg := holdfast.ConsumerConfig{Prefetch: 1000, Handler: func(context.Context, *holdfast.Message) error {
			ran.Add(1)
			beside.Add(b.returning.Load())
			return nil
		}}
		stop, ended := startConsumer(t, b, cfg)
		stopOther, otherEnded := startConsumer(t, b, cfg)
		tr.advance(time.Second)
		if ran.Load() != 1000 || beside.Load() > 0 {
			t.Errorf("%d ran within a second, beside %d that were there twice", ran.Load(), beside.Load())
		}
		stop()
		stopOther()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if err := <-otherEnded; err != nil {
			t.Error(err)
		}
		_ = tr.broker.Close()
	})
}

// deliverAtFullPrefetch lets ten messages come together to a consumer that takes its whole prefetch. Each has had lost deliveries
// that ended without a settlement, on a broker whose counter is the attempt. The first is "head".
func deliverAtFullPrefetch(t *testing.T, lost int, wrap func(broker.Broker) broker.Broker, handler holdfast.Handler) (parked int) {
	const prefetch = 10
	tr := &fixture{T: t, broker: membroker.New(membroker.WithAttempts)}
	defer tr.broker.Close()
	tr.broker.DeclareQueue(queue)
	tr.publish(append([]string{"head"}, bodies(prefetch-1)...)...)
	tr.crashAll(lost - 1)
	dead, err := tr.broker.Open(t.Context(), broker.Subscription{Queue: queue})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(dead.Consume(t.Context(), prefetch), dead.Pause(t.Context())); err != nil {
		t.Fatal(err)
	}
	stop, ended := startConsumer(t, wrap(tr.broker), holdfast.ConsumerConfig{Prefetch: prefetch, Handler: handler})
	tr.publish(bodies(2 * prefetch)...)
	tr.advance(time.Minute)
	if err := dead.Close(t.Context()); err != nil {
		t.Error(err)
	}
	tr.advance(time.Minute)
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	return len(tr.parked())
}

// If the head ended the process before the broker had heard of the others, they would come back with it after the lease.
func TestNeighboursAreBackBeforeAKillerRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, ran := &highLatencyBroker{}, false
		wrap := func(inner broker.Broker) broker.Broker { b.Broker = inner; return b }
		deliverAtFullPrefetch(t, (holdfast.Policy{}).Attempts(), wrap, func(_ context.Context, m *holdfast.Message) error {
			if m.ID == "head" {
				ran = true
				if n := b.returning.Load(); n > 0 {
					t.Errorf("it runs while %d are still on their way back", n)
				}
			}
			return nil
		})
		if !ran {
			t.Error("it did not run")
		}
	})
}

// oneGroupBroker is a broker whose messages all have one ordering key. So a pause gives back those that are not read yet.
type oneGroupBroker struct{ broker.Broker }

type oneGroupSession struct{ broker.Session }

func (b oneGroupBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	s, err := b.Broker.Open(ctx, sub)
	return oneGroupSession{s}, err
}

func (s oneGroupSession) Pause(ctx context.Context) error {
	if err := s.Session.Pause(ctx); err != nil {
		return err
	}
	for {
		d, err := s.Receive(ctx)
		if err != nil {
			return nil
		}
		d.Settle(broker.Settlement{Fate: broker.FateRelease}, func(error) {})
	}
}

func TestAModeSwitchSpendsNoLastDeliveryOfAGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		wrap := func(inner broker.Broker) broker.Broker { return oneGroupBroker{inner} }
		if n := deliverAtFullPrefetch(t, len(defaults.Backoff())+defaults.Crashes-1, wrap, func(context.Context, *holdfast.Message) error { return nil }); n > 0 {
			t.Errorf("%d are parked, and none has failed", n)
		}
	})
}
