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
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

// leakCheckBroker is a broker that counts the sessions which were not closed.
type leakCheckBroker struct {
	broker.Broker
	open, most, all atomic.Int32
}

type leakCheckSession struct {
	broker.Session
	b *leakCheckBroker
}

func (w *leakCheckBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	s, err := w.Broker.Open(ctx, sub)
	if err != nil {
		return nil, err
	}
	w.all.Add(1)
	w.most.Store(max(w.most.Load(), w.open.Add(1)))
	return leakCheckSession{s, w}, nil
}

func (s leakCheckSession) Close(ctx context.Context) error {
	defer s.b.open.Add(-1)
	return s.Session.Close(ctx)
}

// TestTheOldSessionIsClosedFirst, also one whose connection was lost: two of them would
// have twice as many messages as a consumer may.
func TestTheOldSessionIsClosedFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New()}
		tr.broker.DeclareQueue(queue)
		w := &leakCheckBroker{Broker: tr.broker}
		stop, ended := startConsumer(t, w, holdfast.ConsumerConfig{Handler: func(context.Context, *holdfast.Message) error { return nil }})
		for range 3 {
			tr.broker.Cut()
			tr.advance(time.Minute)
		}
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if w.all.Load() != 4 || w.most.Load() != 1 || w.open.Load() != 0 {
			t.Errorf("of %d sessions %d were open at once, and %d stayed", w.all.Load(), w.most.Load(), w.open.Load())
		}
		_ = tr.broker.Close()
	})
}

// hangingProbeBroker is a broker that answers no probe.
type hangingProbeBroker struct{ broker.Broker }

type hangingProbeSession struct{ broker.Session }

func (m hangingProbeBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	s, err := m.Broker.Open(ctx, sub)
	return hangingProbeSession{s}, err
}

func (hangingProbeSession) Probe(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestAProbeWithoutAnAnswerSaysSo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New()}
		tr.broker.DeclareQueue(queue)
		var why error
		stop, ended := startConsumer(t, hangingProbeBroker{tr.broker}, holdfast.ConsumerConfig{
			Handler: func(context.Context, *holdfast.Message) error { return nil },
			Observer: holdfast.ObserverFunc(func(e holdfast.Event) {
				if e.Kind == holdfast.EventDetached {
					why = e.Err
				}
			}),
		})
		tr.advance(30 * time.Second)
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if !errors.Is(why, broker.ErrUnreachable) || !strings.Contains(why.Error(), "did not answer") {
			t.Errorf("detached with %v", why)
		}
		_ = tr.broker.Close()
	})
}

// slowPauseBroker is a broker that takes longer than usual to stop sending, as one does whose requests for
// messages wait long.
type slowPauseBroker struct{ broker.Broker }

type slowPauseSession struct{ broker.Session }

const grace = 20 * time.Second

func (u slowPauseBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	s, err := u.Broker.Open(ctx, sub)
	return slowPauseSession{s}, err
}

func (s slowPauseSession) Pause(ctx context.Context) error {
	select {
	case <-time.After(grace - 2*time.Second):
		return s.Session.Pause(ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TestAPauseThatTakesLongCutsNoHandler: who runs has the grace period, whatever else a stop waits for.
func TestAPauseThatTakesLongCutsNoHandler(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New()}
		tr.broker.DeclareQueue(queue)
		var cut, done atomic.Bool
		stop, ended := startConsumer(t, slowPauseBroker{tr.broker}, holdfast.ConsumerConfig{Grace: grace, Handler: func(ctx context.Context, _ *holdfast.Message) error {
			select {
			case <-time.After(grace - 5*time.Second):
			case <-ctx.Done():
				cut.Store(true)
			}
			return nil
		}, Observer: holdfast.ObserverFunc(func(e holdfast.Event) {
			if e.Kind == holdfast.EventDone {
				done.Store(true)
			}
		})})
		tr.publish("a")
		tr.advance(time.Second)
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if cut.Load() || !done.Load() {
			t.Errorf("the handler was cut: %t, and its message is done: %t", cut.Load(), done.Load())
		}
		_ = tr.broker.Close()
	})
}

// slowReceiveBroker is a broker whose sessions are heard late: by then a consumer that is to stop has paused them.
type slowReceiveBroker struct {
	broker.Broker
	begun atomic.Int32
}

type slowReceiveSession struct {
	broker.Session
	b *slowReceiveBroker
}

func (b *slowReceiveBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	s, err := b.Broker.Open(ctx, sub)
	return slowReceiveSession{s, b}, err
}

func (s slowReceiveSession) Consume(ctx context.Context, prefetch int) error {
	s.b.begun.Add(1)
	return s.Session.Consume(ctx, prefetch)
}

func (s slowReceiveSession) Receive(ctx context.Context) (broker.Delivery, error) {
	d, err := s.Session.Receive(ctx)
	if ctx.Err() == nil {
		return d, err
	}
	time.Sleep(time.Millisecond)
	return s.Session.Receive(ctx)
}

// TestAStopDoesNotRestartTheFlow when it finds that the flow has stopped already.
func TestAStopDoesNotRestartTheFlow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := membroker.New()
		b.DeclareQueue(queue)
		drowsy := &slowReceiveBroker{Broker: b}
		stop, ended := startConsumer(t, drowsy, holdfast.ConsumerConfig{Handler: func(context.Context, *holdfast.Message) error { return nil }})
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if n := drowsy.begun.Load(); n != 1 {
			t.Errorf("it began to consume %d times", n)
		}
		_ = b.Close()
	})
}

// TestAPauseThatHangsLeavesTimeToClose: the second of the two seconds beyond the grace period is the driver's.
func TestAPauseThatHangsLeavesTimeToClose(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New()}
		tr.broker.DeclareQueue(queue)
		free := make(chan struct{})
		stop, ended := startConsumer(t, slowPauseBroker{tr.broker}, holdfast.ConsumerConfig{Grace: time.Second, Handler: func(context.Context, *holdfast.Message) error {
			<-free
			return nil
		}})
		tr.publish("a")
		tr.advance(time.Second)
		began := time.Now()
		stop()
		if err := <-ended; err == nil {
			t.Error("Run does not say that a handler still runs")
		}
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the stop took %v", took)
		}
		close(free)
		_ = tr.broker.Close()
	})
}

// cancelSensitiveBroker is a broker that takes a second to start or stop the flow. If the caller does not wait for that, the session
// ends, as it does on RabbitMQ.
type cancelSensitiveBroker struct{ *membroker.Broker }

type cancelSensitiveSession struct {
	broker.Session
	b cancelSensitiveBroker
}

func (b cancelSensitiveBroker) Open(ctx context.Context, sub broker.Subscription) (broker.Session, error) {
	s, err := b.Broker.Open(ctx, sub)
	return cancelSensitiveSession{s, b}, err
}

func (b cancelSensitiveBroker) answer(ctx context.Context) {
	select {
	case <-time.After(time.Second):
	case <-ctx.Done():
		b.Cut()
	}
}

func (s cancelSensitiveSession) Consume(ctx context.Context, prefetch int) error {
	s.b.answer(ctx)
	return s.Session.Consume(ctx, prefetch)
}

func (s cancelSensitiveSession) Pause(ctx context.Context) error {
	s.b.answer(ctx)
	return s.Session.Pause(ctx)
}

func TestAStopDuringAChangeOfPrefetchCutsNoHandler(t *testing.T) {
	t.Parallel()
	for name, after := range map[string]time.Duration{"Pause": 1500 * time.Millisecond, "Consume": 2500 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				tr := &fixture{T: t, broker: membroker.New()}
				tr.broker.DeclareQueue(queue)
				tr.publish("slow", "b", "c")
				handle := func(ctx context.Context, m *holdfast.Message) error {
					if m.ID == "slow" {
						time.Sleep(grace / 2)
					}
					if ctx.Err() != nil {
						t.Errorf("the handler of %q was cut", m.ID)
					}
					return nil
				}
				stop, ended := startConsumer(t, cancelSensitiveBroker{tr.broker}, holdfast.ConsumerConfig{Concurrency: 2, Prefetch: 3, Grace: grace, Handler: handle})
				tr.advance(after)
				stop()
				if err := <-ended; err != nil {
					t.Error(err)
				}
				tr.advance(grace)
				_ = tr.broker.Close()
			})
		})
	}
}
