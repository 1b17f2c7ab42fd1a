package brokertest

import (
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
)

// These cases check a consumer's counters, [holdfast.Books]. They balance if each received message is counted either
// under one outcome or as in flight. The handler mixedVerdicts parks a tenth of the messages, discards a tenth, and
// fails another tenth at their first attempt.

var counterCases = []testCase{
	{name: "balance_at_every_moment_under_load", run: countersUnderLoad},
	{name: "balance_at_every_moment_through_cuts", run: countersThroughCuts},
}

// watchCounters checks the counters thousands of times a second until stop. A busy loop would take a core
// from the code under test.
func (r *testConsumer) watchCounters() (stop func()) {
	quit := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(100 * time.Microsecond)
		defer ticker.Stop()
		for {
			select {
			case <-quit:
				return
			case <-ticker.C:
			}
			if b := r.Books(); !b.Balanced() || b.InFlight < 0 {
				r.fixture.Errorf("the counters do not balance: %+v", b)
				return
			}
		}
	})
	return sync.OnceFunc(func() {
		close(quit)
		wg.Wait()
	})
}

// countersUnderLoad checks that the counters always balance, and end at exactly the expected numbers.
func countersUnderLoad(s *fixture) {
	const n = 200
	consumer := s.startConsumer(s.client, mixedVerdicts, func(c *holdfast.ConsumerConfig) { c.Concurrency = 4 })
	stop := consumer.watchCounters()
	defer stop()
	s.publish(numbered("m", n)...)
	s.awaitAllSettled(n, consumer)
	stop()
	b := consumer.stop()
	const tenth = n / 10
	want := holdfast.Books{Received: n, Done: 7 * tenth, Parked: tenth, Discarded: tenth}
	// The last tenth fails once. It is done at its retry, or parked if there can be none.
	if s.env.Capabilities.Delay {
		want.Delayed = tenth
		want.Received += tenth
		want.Done += tenth
	} else {
		want.Parked += tenth
	}
	// Any number of messages may have been given back, and received again.
	want.Received += b.Released
	b.Released = 0
	if b != want {
		s.Errorf("the counters say\n %+v, not\n %+v", b, want)
	}
	s.wantEndWithParked(int(want.Parked))
}

// countersThroughCuts checks that the counters always balance while the client's connections are dropped twice.
func countersThroughCuts(s *fixture) {
	const n = 200
	s.publish(numbered("m", n)...)
	consumer := s.startConsumer(s.client, mixedVerdicts, func(c *holdfast.ConsumerConfig) {
		c.Concurrency = 4
		c.Policy.Crashes = 100 // a cut counts as a crash, and must park no message
	})
	stop := consumer.watchCounters()
	defer stop()
	for i := range 2 {
		settled := int64((i + 1) * n / 5) // a further fifth before each cut
		consumer.awaitCounters("it goes on", func(b holdfast.Books) bool { return b.Done+b.Parked+b.Discarded >= settled })
		s.env.Cut(s.T, s.client)
		consumer.awaitEvents(holdfast.EventAttached, i+2) // the first attachment, and one after each cut
	}
	s.awaitAllSettled(n, consumer)
	consumer.stop()
	s.wantNoneLost(n, consumer)
}
