package engine_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

// TestAKillerParksNothingOfOtherQueues: their consumers are in the process that it ends each time, and have slow messages.
func TestAKillerParksNothingOfOtherQueues(t *testing.T) {
	t.Parallel()
	eachCrashCounter(t, func(t *testing.T, with dispatcherOption, opts []membroker.Option) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			home := membroker.New(opts...)
			defer home.Close()
			queues := []string{"killer"}
			for i := range 5 {
				queues = append(queues, fmt.Sprint("innocent ", i))
			}
			for _, q := range queues {
				home.DeclareQueue(q)
				if err := home.Publish(t.Context(), broker.Target{Queue: q}, &broker.Message{ID: q}); err != nil {
					t.Fatal(err)
				}
			}
			for range 8 {
				runProcess(t, home.Peer(), queues, with)
			}
			for _, q := range queues {
				want := 0
				if q == "killer" {
					want = 1
				}
				if n := len(home.Messages(q + ".parked")); n != want {
					t.Errorf("%s: %d are parked", q, n)
				}
				if n := len(home.Messages(q)); n != 0 {
					t.Errorf("%s: %d wait", q, n)
				}
			}
		})
	})
}

// runProcess consumes queues for a minute, unless the message "killer" ends the process.
func runProcess(t *testing.T, b *membroker.Broker, queues []string, with dispatcherOption) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dead := make(chan struct{})
	var all sync.WaitGroup
	for _, q := range queues {
		c, err := holdfast.NewConsumer(b, with(holdfast.ConsumerConfig{Queue: q, Handler: func(_ context.Context, m *holdfast.Message) error {
			if m.ID == "killer" {
				b.Cut()
				b.Close()
				close(dead)
				cancel()
			}
			select {
			case <-dead:
			case <-time.After(300 * time.Millisecond):
			}
			return nil
		}}))
		if err != nil {
			t.Fatal(err)
		}
		all.Go(func() { _ = c.Run(ctx) }) // it may have died
	}
	all.Wait()
}

// TestStrictIsolationIsBounded: where the broker gives a message up after few deliveries, two lost connections leave each consumer with
// nothing but messages that two more crashes would park.
func TestStrictIsolationIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New()}
		tr.redeclare(membroker.WithNativeLimit(4))
		tr.publish(bodies(50)...)
		tr.crashAll(2)
		crowd := overlapRecorder{takes: time.Second}
		first, ended := startConsumer(t, tr.broker, holdfast.ConsumerConfig{Concurrency: 10, Handler: crowd.handle})
		second, otherEnded := startConsumer(t, tr.broker, holdfast.ConsumerConfig{Concurrency: 10, Handler: crowd.handle})
		tr.advance(40 * time.Second)
		if n := len(tr.broker.Messages(queue)); n > 0 || len(tr.parked()) > 0 {
			t.Errorf("%d wait still, and %d are parked", n, len(tr.parked()))
		}
		first()
		second()
		if err := errors.Join(<-ended, <-otherEnded); err != nil {
			t.Error(err)
		}
		_ = tr.broker.Close()
	})
}

// On a broker that leases its messages, those of a dead process come back together when their leases end. By then
// the next process takes its whole prefetch again.
func TestACrashLoopParksNoNeighboursOnALeaseBroker(t *testing.T) {
	t.Parallel()
	for name, ladder := range map[string][]time.Duration{"default": nil, "no retry": holdfast.NoRetry} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				const prefetch = 10
				home := membroker.New(membroker.WithAttempts)
				defer home.Close()
				home.DeclareQueue(queue)
				tr := &fixture{T: t, broker: home}
				tr.publish(slices.Concat(bodies(2*prefetch), []string{"killer"})...)
				endLeases := func() {}
				for range 12 {
					tr.publish(bodies(3 * prefetch)...)
					next := runLeasingProcess(t, home.Peer(), holdfast.ConsumerConfig{Prefetch: prefetch, Policy: holdfast.Policy{Ladder: ladder}})
					endLeases()
					tr.advance(time.Minute)
					endLeases = next
				}
				endLeases()
				if parked := tr.parked(); len(parked) != 1 || parked[0].Message.ID != "killer" {
					t.Errorf("%d are parked, want only the killer", len(parked))
				}
				if n := len(home.Messages(queue)); n != 0 {
					t.Errorf("%d wait", n)
				}
			})
		})
	}
}

// runLeasingProcess starts a process that does nothing more once it has begun the message "killer". It keeps its
// unacknowledged messages until endLeases is called.
func runLeasingProcess(t *testing.T, b *membroker.Broker, cfg holdfast.ConsumerConfig) (endLeases func()) {
	ctx, cancel := context.WithCancel(t.Context())
	cfg.Queue = queue
	cfg.Handler = func(_ context.Context, m *holdfast.Message) error {
		if m.ID == "killer" {
			<-ctx.Done()
		}
		return nil
	}
	c, err := holdfast.NewConsumer(b, cfg)
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(ctx) })
	synctest.Wait()
	return func() {
		_ = b.Close()
		cancel()
		running.Wait()
	}
}
