package engine_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// callTime is how long the service of a fleet takes.
const callTime = 15 * time.Millisecond

// The sidecar's errors for 429, 503 and a timeout, and the verdict outage.
var (
	errThrottled   = holdfast.Busy(errors.New("HTTP 429"), time.Second)
	errUnavailable = holdfast.Busy(handlercall.WithHint(errors.New("HTTP 503"), handlercall.Unavailable), 0)
	errNoAnswer    = holdfast.Retry(handlercall.WithHint(errors.New("no answer"), handlercall.Timeout))
	errOutage      = holdfast.Hold(handlercall.WithHint(errDatabaseDown, handlercall.Outage))
)

// fleet is replicas of one consumer, in front of a service that keeps its own record.
type fleet struct {
	replicas int
	config   holdfast.ConsumerConfig
	rate     float64
	healthy  func(now time.Duration) error
	options  []membroker.Option
	answer   func(now time.Duration, m *holdfast.Message) error // errNoAnswer makes the call hang first

	*fixture
	consumers []*holdfast.Consumer
	began     time.Time
	published int

	serviceMu sync.Mutex
	record    serviceRecord
}

type serviceRecord struct {
	done, failed int
	late         int // done after a later one
	charged      int // done after it has spent an attempt or a lap
	highest      int
	lastDone     time.Duration
}

func (f *fleet) run(t *testing.T, test func()) {
	synctest.Test(t, func(t *testing.T) {
		f.fixture = &fixture{T: t, broker: membroker.New(f.options...)}
		defer f.broker.Close()
		f.broker.DeclareQueue(queue)
		f.began = time.Now()
		f.config.Queue = queue
		if f.config.Batch.Handler == nil {
			f.config.Handler = f.handle
		}
		f.config.Observer = holdfast.ObserverFunc(func(e holdfast.Event) {
			if e.Kind == holdfast.EventCondition {
				f.observe(e)
			}
		})
		f.config.Rate = f.rate
		if f.healthy != nil {
			f.config.HealthCheck = func(context.Context) error { return f.healthy(time.Since(f.began)) }
		}
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		f.cancel = cancel
		for range max(f.replicas, 1) {
			c, err := holdfast.NewConsumer(f.broker, f.config)
			if err != nil {
				t.Fatal(err)
			}
			f.consumer = c
			f.consumers = append(f.consumers, c)
			running.Go(func() { _ = c.Run(ctx) })
		}
		synctest.Wait()
		test()
	})
}

func (f *fleet) handle(ctx context.Context, m *holdfast.Message) error {
	time.Sleep(callTime)
	err := f.serve(m)
	if errors.Is(err, errNoAnswer) {
		<-ctx.Done()
	}
	return err
}

func (f *fleet) serve(m *holdfast.Message) error {
	f.serviceMu.Lock()
	defer f.serviceMu.Unlock()
	r := &f.record
	if err := f.answer(time.Since(f.began), m); err != nil {
		r.failed++
		return err
	}
	number, _ := strconv.Atoi(m.ID)
	if number < r.highest {
		r.late++
	}
	if m.Attempt > 1 || m.Lap > 0 {
		r.charged++
	}
	r.done++
	r.highest = max(r.highest, number)
	r.lastDone = time.Since(f.began)
	return nil
}

// noTenant is for tests in which it does not matter whose messages they are.
const noTenant = ""

func (f *fleet) send(n int, tenant string) {
	for range n {
		f.published++
		m := &broker.Message{ID: strconv.Itoa(f.published), Type: tenant}
		if err := f.broker.Publish(f.Context(), broker.Target{Queue: queue}, m); err != nil {
			f.Fatal(err)
		}
	}
}

// wantDone lets time pass, and checks that n messages are done and none is parked.
func (f *fleet) wantDone(n int, after time.Duration) serviceRecord {
	f.Helper()
	f.advance(after)
	f.serviceMu.Lock()
	defer f.serviceMu.Unlock()
	f.Logf("%+v, the last after %v, with %d copies", f.record, f.record.lastDone, f.copies())
	if f.record.done != n || len(f.parked()) > 0 {
		f.Errorf("%d are done, want %d; %d are parked", f.record.done, n, len(f.parked()))
	}
	return f.record
}

func (f *fleet) copies() (n int) {
	for _, c := range f.consumers {
		n += int(c.Books().Delayed + c.Books().Held)
	}
	return n
}

// wantConditions checks all that have been reported. The last must be the current one.
func (f *fleet) wantConditions(want ...string) {
	f.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	var reported []string
	for _, e := range f.events {
		reported = append(reported, e.Condition)
	}
	if h := f.consumer.Health(); !slices.Equal(reported, want) || h.Condition != want[len(want)-1] || !f.consumer.Check().Reason.Ready() {
		f.Errorf("reported %v, want %v: %+v", reported, want, h)
	}
}

type serviceAnswer = func(time.Duration, *holdfast.Message) error

func takesPerSecond(limit int) serviceAnswer {
	calls := map[time.Duration]int{}
	return func(now time.Duration, _ *holdfast.Message) error {
		calls[now/time.Second]++
		if calls[now/time.Second] > limit {
			return errThrottled
		}
		return nil
	}
}

func failsUntil(end time.Duration, err error) serviceAnswer {
	return func(now time.Duration, _ *holdfast.Message) error {
		if now > 0 && now < end {
			return err
		}
		return nil
	}
}

func failsForTenant(err error) serviceAnswer {
	return func(_ time.Duration, m *holdfast.Message) error {
		if m.Type == "sick" {
			return err
		}
		return nil
	}
}

func unhealthyUntil(end time.Duration) func(time.Duration) error {
	return func(now time.Duration) error { return failsUntil(end, errDatabaseDown)(now, nil) }
}
