package brokertest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// fixture gives one case its own source queue and its own client of the broker. It is the case's testing.T, and the
// other fixture files add helpers to it. A helper named want... checks something, and await... waits for it.
type fixture struct {
	*testing.T
	suite  *suite
	env    *Env // the suite's
	queue  string
	client broker.Broker // under test

	parks parkCounter
}

func newFixture(t *testing.T, shared *suite) *fixture {
	s := &fixture{T: t, suite: shared, env: shared.env}
	s.queue = s.env.NewQueue(t)
	s.client = s.openClient()
	return s
}

// useLongLeases replaces the queue or the client by one whose leases (how long the broker leaves an unsettled message
// with a consumer) outlast the case. A message then comes back only if the driver gives it back. Call it first.
func (s *fixture) useLongLeases() {
	s.Helper()
	if s.env.NewLongLeaseQueue != nil {
		s.queue = s.env.NewLongLeaseQueue(s.T)
	}
	if s.env.OpenLongLease != nil {
		env := *s.env
		env.Open = env.OpenLongLease
		s.env = &env
		s.client = s.openClient()
	}
}

// useSharedQueue lets two consumers receive at the same time. If the broker gives each partition to one consumer, it
// replaces the queue by one with two partitions. Call it first.
func (s *fixture) useSharedQueue() {
	s.Helper()
	if s.env.NewPartitionedQueue != nil {
		s.queue = s.env.NewPartitionedQueue(s.T)
	}
}

// openClient returns a new client, which is closed at the end of the case.
func (s *fixture) openClient() broker.Broker {
	s.Helper()
	b := s.env.Open(s.T)
	s.Cleanup(func() {
		if err := b.Close(); err != nil {
			s.Errorf("closing the broker: %v", err)
		}
	})
	return b
}

// ctx returns a context with the suite's timeout.
func (s *fixture) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), s.env.scaled(waitTimeout))
	s.Cleanup(cancel)
	return ctx
}

// eventually polls ok until it is true, and ends the case when that takes too
// long. It is the only way to wait for what gives no signal.
func (s *fixture) eventually(what string, ok func() bool) {
	s.Helper()
	s.eventuallyWithin(s.env.scaled(waitTimeout), what, ok)
}

func (s *fixture) eventuallyWithin(d time.Duration, what string, ok func() bool) {
	s.Helper()
	deadline := time.Now().Add(d)
	for !ok() {
		if time.Now().After(deadline) {
			s.Fatalf("not within %v: %s", d, what)
		}
		time.Sleep(pollEvery)
	}
}

// never ends the case if happened becomes true within quietPeriod.
func (s *fixture) never(what string, happened func() bool) {
	s.Helper()
	for end := time.Now().Add(quietPeriod); time.Now().Before(end); time.Sleep(pollEvery) {
		if happened() {
			s.Fatalf("it happened: %s", what)
		}
	}
}

// awaitSignal waits for signal, and ends the case after the suite's timeout.
func (s *fixture) awaitSignal(what string, signal <-chan struct{}) {
	s.Helper()
	select {
	case <-signal:
	case <-time.After(s.env.scaled(waitTimeout)):
		s.Fatalf("not within %v: %s", s.env.scaled(waitTimeout), what)
	}
}

// must ends the case on an error.
func (s *fixture) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatalf("%v", err)
	}
}

// publish publishes a message for each body.
func (s *fixture) publish(bodies ...string) {
	s.Helper()
	for _, body := range bodies {
		s.env.Publish(s.T, s.queue, &broker.Message{Body: []byte(body), ID: newID(body)})
	}
}

var ids atomic.Int64

func newID(prefix string) string { return fmt.Sprintf("%.20s-%d", prefix, ids.Add(1)) }

// numbered returns n bodies: prefix-000, prefix-001 and so on.
func numbered(prefix string, n int) []string {
	bodies := make([]string, n)
	for i := range bodies {
		bodies[i] = fmt.Sprintf("%s-%03d", prefix, i)
	}
	return bodies
}

// captureAtAttempt returns valid failure headers for a message of queue, with the given attempt.
func captureAtAttempt(queue string, attempt int) *broker.Capture {
	now := time.Now().UTC().Truncate(time.Millisecond)
	return &broker.Capture{
		ID: newID("capture"), Attempt: attempt, Error: "of the suite", FirstFailedAt: now, FailedAt: now,
		Origin: broker.Origin{Key: queue, Queue: queue}, Host: "brokertest",
	}
}
