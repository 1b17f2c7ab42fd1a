package engine_test

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

func withUnstarted(t *testing.T, cfg holdfast.ConsumerConfig, f func(*fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New()}
		defer tr.broker.Close()
		tr.broker.DeclareQueue(queue, membroker.SingleActive)
		cfg.Queue = cmp.Or(cfg.Queue, queue)
		cfg.Observer = holdfast.Observers()
		cfg.Handler = func(context.Context, *holdfast.Message) error {
			time.Sleep(5 * time.Second)
			return nil
		}
		var err error
		if tr.consumer, err = holdfast.NewConsumer(tr.broker, cfg); err != nil {
			t.Fatal(err)
		}
		f(tr)
	})
}

func (tr *fixture) startWithinAMinute() error {
	ctx, cancel := context.WithTimeout(tr.Context(), time.Minute)
	defer cancel()
	return tr.consumer.Start(ctx)
}

func TestStart_waits_for_the_broker_and_outlives_its_context(t *testing.T) {
	t.Parallel()
	for _, strict := range []bool{false, true} {
		withUnstarted(t, holdfast.ConsumerConfig{StrictOrder: strict}, func(tr *fixture) {
			tr.broker.Stop()
			time.AfterFunc(10*time.Second, tr.broker.Start)
			if err := tr.startWithinAMinute(); err != nil || !tr.consumer.Health().Ready() {
				tr.Fatalf("Start: %v, with %+v", err, tr.consumer.Health())
			}
			if tr.startWithinAMinute() == nil || tr.consumer.Run(tr.Context()) == nil {
				tr.Error("it started twice")
			}
			tr.publish("a")
			hurried, cancel := context.WithTimeout(tr.Context(), time.Second)
			defer cancel()
			if err := tr.consumer.Stop(hurried); !errors.Is(err, context.DeadlineExceeded) {
				tr.Errorf("Stop beside a running handler: %v", err)
			}
			if err := tr.consumer.Stop(tr.Context()); err != nil || tr.consumer.Books().Done != 1 {
				tr.Errorf("Stop: %v, with %+v", err, tr.consumer.Books())
			}
		})
	}
}

func TestStart_returns_for_a_paused_consumer(t *testing.T) {
	t.Parallel()
	for _, strict := range []bool{false, true} {
		withUnstarted(t, holdfast.ConsumerConfig{StrictOrder: strict}, func(tr *fixture) {
			tr.consumer.Pause()
			if err := errors.Join(tr.startWithinAMinute(), tr.consumer.Stop(tr.Context())); err != nil {
				tr.Error(err)
			}
		})
	}
}

func TestStart_fails_for_a_missing_queue(t *testing.T) {
	t.Parallel()
	withUnstarted(t, holdfast.ConsumerConfig{Queue: "typo"}, func(tr *fixture) {
		if err := tr.consumer.Stop(tr.Context()); err != nil {
			tr.Errorf("Stop before the start: %v", err)
		}
		if err := tr.startWithinAMinute(); !errors.Is(err, broker.ErrMissing) {
			tr.Errorf("Start: %v", err)
		}
	})
}

func TestStart_says_why_its_time_ran_out(t *testing.T) {
	t.Parallel()
	withUnstarted(t, holdfast.ConsumerConfig{}, func(tr *fixture) {
		tr.broker.Stop()
		err := tr.startWithinAMinute()
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), broker.ErrUnreachable.Error()) {
			tr.Errorf("Start: %v", err)
		}
		if state := tr.consumer.Health().State; state != holdfast.StateStopped {
			tr.Errorf("the consumer is %s", state)
		}
	})
}
