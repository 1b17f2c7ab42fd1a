//go:build slow

package rabbitmq_test

import (
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/internal/driver/prefetch"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// beforeTag is like before, for the next method that names one of these consumers.
func (m *methodCounter) beforeTag(f func(), tags ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	once := sync.OnceFunc(f)
	m.tagHooks = map[string]func(){}
	for _, tag := range tags {
		m.tagHooks[tag] = once
	}
}

// take returns what was counted since the last time.
func (m *methodCounter) take() map[string]int {
	m.mu.Lock()
	defer m.mu.Unlock()
	calls := m.calls
	m.calls = map[string]int{}
	return calls
}

// TestCalls enumerates what one delivery asks of the broker, first and again. Nothing is added for the count: the
// delivery brings it.
func TestCalls(t *testing.T) {
	each(t, func(t *testing.T, r testenv.RabbitMQ) {
		for kind, args := range map[string]amqp.Table{"quorum": quorum, "classic": nil} {
			t.Run(kind, func(t *testing.T) {
				p := newFixture(t, r)
				p.declareWith("orders", args)
				m, through := p.metered()
				b := p.open(func(c *rabbitmq.Config) { c.URL = through })
				s := p.session(b, broker.Subscription{Queue: "orders", Rungs: []time.Duration{time.Minute}, Hold: time.Hour})
				p.consume(s, 1)
				ack := map[string]int{"basic.nack": 1, "basic.ack": 1} // one for each of its two deliveries
				copied := map[string]int{"basic.nack": 1, "basic.publish": 1, "basic.ack": 1}
				for _, c := range []struct {
					fate broker.Fate
					want map[string]int
				}{
					{broker.FateDone, ack},
					{broker.FateDiscard, ack},
					{broker.FateDelay, copied},
					{broker.FatePark, copied},
					{broker.FateHold, copied},
				} {
					p.wantCalls(m, s, c.fate, c.want)
				}
			})
		}
	})
}

// wantCalls compares the calls for a message that is released once with want. A session opens its
// publishing channel with the first copy and may still be starting. Such calls happen once, whereas
// the cost of a delivery shows every time.
func (p *fixture) wantCalls(m *methodCounter, s broker.Session, fate broker.Fate, want map[string]int) {
	p.Helper()
	var got map[string]int
	for range 3 {
		p.callsSinceLast(m, s)
		p.releaseThenSettle(s, fate)
		if got = p.callsSinceLast(m, s); maps.Equal(got, want) {
			return
		}
	}
	p.Errorf("a delivery of fate %v asks %v, not %v", fate, got, want)
}

// releaseThenSettle lets a message be given back once, so that it comes with a count, and meet its fate then.
func (p *fixture) releaseThenSettle(s broker.Session, fate broker.Fate) {
	p.Helper()
	p.publish(defaultExchange, "orders", amqp.Publishing{Body: []byte(fate.String())})
	p.mustSettle(p.receive(s), broker.Settlement{Fate: broker.FateRelease})
	d := p.receive(s)
	set := broker.Settlement{Fate: fate, Capture: capture(d)}
	switch fate {
	case broker.FateDelay:
		set.Delay = time.Minute
	case broker.FatePark:
		set.Capture.Reason = broker.ReasonVerdict
	}
	p.mustSettle(d, set)
}

// callsSinceLast returns what was sent since the last time. The answer to a probe comes after all that
// was written before on the connection that consumes; of what is published elsewhere the confirm has
// come.
func (p *fixture) callsSinceLast(m *methodCounter, s broker.Session) map[string]int {
	p.Helper()
	if err := s.Probe(p.Context()); err != nil {
		p.Fatal(err)
	}
	calls := m.take()
	// The probe inspects the source, the unrouted queue, and the two exchanges behind the delay queues.
	for asked, n := range map[string]int{"queue.declare": 2, "exchange.declare": 2} {
		if calls[asked] -= n; calls[asked] == 0 {
			delete(calls, asked)
		}
	}
	return calls
}

// TestAConsumerThatWaitsInLineLeavesAtOnce: during any request before the cancel it could become the active one. The
// message that it got then would run after those of the next consumer, or beside them.
func TestAConsumerThatWaitsInLineLeavesAtOnce(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, r testenv.RabbitMQ) {
		p := newFixture(t, r)
		p.declareWith("orders", amqp.Table{"x-queue-type": "quorum", "x-single-active-consumer": true})
		p.consume(p.session(p.open(), broker.Subscription{Queue: "orders"}), 1)
		m, through := p.metered()
		s := p.session(p.open(func(c *rabbitmq.Config) { c.URL = through }), broker.Subscription{Queue: "orders"})
		p.consume(s, 1)
		m.take()
		if err := s.Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := m.take(); got["basic.cancel"] != 1 {
			t.Errorf("the pause asks %v, not for one cancel", got)
		}
	})
}

func TestIdleSessionsOpenNoChannelAndShareTheirChecks(t *testing.T) {
	t.Parallel()
	const queues, rounds = 4, 3
	each(t, func(t *testing.T, r testenv.RabbitMQ) {
		p := newFixture(t, r)
		m, through := p.metered()
		b := p.open(func(c *rabbitmq.Config) { c.URL = through })
		var sessions []broker.Session
		for i := range queues {
			p.declareWith(fmt.Sprint("orders", i), quorum)
			sessions = append(sessions, p.session(b, broker.Subscription{Queue: fmt.Sprint("orders", i)}))
			p.consume(sessions[i], 5)
		}
		probeAll := func() map[string]int {
			for i := range rounds * queues {
				if err := p.probe(sessions[i%queues]); err != nil {
					t.Fatal(err)
				}
			}
			return m.take()
		}
		probeAll()
		got := probeAll()
		const own, shared = queues * rounds, rounds + 1 // each queue has its return exchange, and all have one for unrouted copies
		if got["channel.open"] > 0 || got["basic.cancel"] != queues || got["exchange.declare"] > own+shared {
			t.Errorf("%d rounds of probes ask %v", rounds, got)
		}
	})
}

func TestLargeBodiesAreCountedWhenTheyArrive(t *testing.T) {
	t.Parallel()
	eachSource(t, func(p *fixture, _ string) {
		s := p.session(p.open(), broker.Subscription{Queue: "orders"})
		for _, size := range []int{10, prefetch.LargeBody, 20, 1 << 20, 30} {
			p.publish(defaultExchange, "orders", amqp.Publishing{Body: make([]byte, size)})
		}
		p.consume(s, 5)
		var count, bytes int64
		testenv.Eventually(p, waitTimeout, "both are counted before a Receive", func() bool {
			more, size := s.(prefetch.ArrivalCounter).ArrivedBodies()
			count += more
			bytes += size
			return count == 2 && bytes == prefetch.LargeBody+1<<20
		})
	})
}
