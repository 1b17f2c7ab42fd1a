package engine_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/brake"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

func firstLetter(m *holdfast.Message) string { return m.ID[:1] }

// callLog lists what handlers have finished, in order.
type callLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *callLog) add(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, line)
}

func (l *callLog) want(tr *fixture, want string) {
	tr.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if got := strings.Join(l.lines, " "); got != want {
		tr.Errorf("finished %q, want %q", got, want)
	}
}

// orderedConfig logs each success. first handles a1.
func orderedConfig(log *callLog, strict bool, first func(*holdfast.Message) error) holdfast.ConsumerConfig {
	return holdfast.ConsumerConfig{OrderBy: firstLetter, StrictOrder: strict, Concurrency: 4, Handler: func(_ context.Context, m *holdfast.Message) (err error) {
		if m.ID == "a1" {
			err = first(m)
		}
		if err == nil {
			log.add(m.ID)
		}
		return err
	}}
}

func TestOrderBy(t *testing.T) {
	t.Parallel()
	once := func(fail func() error) func(*holdfast.Message) error {
		return func(m *holdfast.Message) error {
			if <-time.After(time.Second); m.Redelivered {
				return nil
			}
			return fail()
		}
	}
	failure := errors.New("no")
	for name, c := range map[string]struct {
		first func(*holdfast.Message) error
		want  string
	}{
		"slow":    {once(func() error { return nil }), "b1 a1 a2"},
		"retried": {once(func() error { return failure }), "b1 a1 a2"},
		"held":    {once(func() error { return holdfast.Hold(failure) }), "b1 a1 a2"},
		"parked":  {once(func() error { return holdfast.Park(failure) }), "b1 a2"},
		"goexit":  {once(func() error { runtime.Goexit(); return nil }), "b1 a1 a2"},
		"hanging": {once(func() error { <-time.After(time.Hour); return failure }), "b1 a1 a2"},
	} {
		for _, strict := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/strict=", strict), func(t *testing.T) {
				var log callLog
				cfg := orderedConfig(&log, strict, c.first)
				cfg.Policy.Timeout = time.Minute // the default is longer than a message keeps its place
				withConsumer(t, cfg, func(tr *fixture) {
					tr.publish("a1", "a2", "b1")
					tr.advance(2 * time.Hour)
					log.want(tr, c.want)
				})
			})
		}
	}
}

func TestOrderBy_that_panics_parks_the_message(t *testing.T) {
	t.Parallel()
	for _, strict := range []bool{false, true} {
		var log callLog
		withConsumer(t, orderedConfig(&log, strict, nil), func(tr *fixture) {
			tr.publish("", "b1")
			log.want(tr, "b1")
			if p := tr.parked(); len(p) != 1 || p[0].Capture.Reason != holdfast.ReasonMalformed {
				tr.Errorf("parked: %+v", p)
			}
		})
	}
}

func TestStrictOrder_keeps_the_limits_through_consumer_timeouts(t *testing.T) {
	t.Parallel()
	for reason, c := range map[holdfast.Reason]struct {
		verdict func(error) error
		calls   int
	}{
		holdfast.ReasonExhausted:     {func(err error) error { return holdfast.RetryAfter(err, 20*time.Minute) }, 5},
		holdfast.ReasonLapsExhausted: {holdfast.Hold, 13},
	} {
		var log callLog
		calls := 0
		cfg := orderedConfig(&log, true, func(*holdfast.Message) error { calls++; return c.verdict(fmt.Errorf("call %d", calls)) })
		withConsumerAfter(t, cfg, func(tr *fixture) { tr.redeclare(membroker.WithConsumerTimeout(29 * time.Minute)) }, func(tr *fixture) {
			tr.publish("a1", "a2")
			tr.advance(79 * time.Minute)
			log.want(tr, "")
			tr.advance(time.Hour)
			log.want(tr, "a2")
			p := tr.parked()
			if len(p) != 1 || p[0].Capture.Reason != reason || p[0].Capture.Failures != c.calls || p[0].Capture.FirstError != "call 1" || tr.count(holdfast.EventDetached) == 0 {
				tr.Errorf("after %d calls, parked: %+v", calls, p)
			}
		})
	}
}

func TestStrictOrder_waits_until_the_parked_copy_is_stored(t *testing.T) {
	t.Parallel()
	var log callLog
	withConsumer(t, orderedConfig(&log, true, func(*holdfast.Message) error { return holdfast.Park(nil) }), func(tr *fixture) {
		tr.broker.RefuseCopies(1)
		tr.publish("a1", "a2", "b1")
		log.want(tr, "b1")
		tr.advance(time.Minute)
		log.want(tr, "b1 a2")
	})
}

func TestStrictOrder_waits_out_an_outage(t *testing.T) {
	t.Parallel()
	var log callLog
	var up atomic.Bool
	ready := func(context.Context) error {
		if up.Load() {
			return nil
		}
		return errors.New("down")
	}
	cfg := orderedConfig(&log, true, func(*holdfast.Message) error {
		if up.Load() {
			return nil
		}
		return holdfast.Await(nil, ready)
	})
	cfg.OrderBy = nil // the whole queue
	withConsumer(t, cfg, func(tr *fixture) {
		tr.publish("a1", "b1", "c1")
		tr.advance(3 * time.Hour)
		log.want(tr, "")
		up.Store(true)
		tr.advance(time.Minute)
		log.want(tr, "a1 b1 c1")
	})
}

func TestStrictOrder_goes_on_in_order_after_the_brake(t *testing.T) {
	t.Parallel()
	var log callLog
	var fixed atomic.Bool
	cfg := holdfast.ConsumerConfig{
		OrderBy: firstLetter, StrictOrder: true, Concurrency: 4, Brake: brake.Config{Share: 0.5, Min: 2, Probe: time.Minute},
		Handler: func(_ context.Context, m *holdfast.Message) error {
			if !fixed.Load() {
				return holdfast.Park(errors.New("bug"))
			}
			log.add(m.ID)
			return nil
		},
	}
	withConsumer(t, cfg, func(tr *fixture) {
		tr.publish("a1", "a2", "a3", "a4", "a5")
		tr.advance(90 * time.Second) // one probe
		fixed.Store(true)
		tr.advance(time.Minute)
		log.want(tr, "a3 a4 a5")
	})
}

func TestStrictOrder_warns_of_a_full_prefetch(t *testing.T) {
	t.Parallel()
	var log callLog
	cfg := orderedConfig(&log, true, func(*holdfast.Message) error { return holdfast.Hold(nil) })
	cfg.Prefetch = 4
	withConsumerAfter(t, cfg, func(tr *fixture) { tr.redeclare(membroker.SingleActive) }, func(tr *fixture) {
		tr.publish("a1", "a2", "a3", "b1", "a4", "b2")
		log.want(tr, "b1")
		if n := tr.count(holdfast.EventWarning); n != 1 {
			tr.Errorf("%d warnings", n)
		}
	})
}

func TestStrictOrder_parks_before_the_broker_drops(t *testing.T) {
	t.Parallel()
	var log callLog
	cfg := orderedConfig(&log, true, func(*holdfast.Message) error { return holdfast.Hold(nil) })
	withConsumerAfter(t, cfg, func(tr *fixture) { tr.redeclare(membroker.WithNativeLimit(20)) }, func(tr *fixture) {
		tr.publish("a1", "a2")
		for range 25 {
			tr.broker.Cut()
			tr.advance(time.Minute)
		}
		if n := len(tr.parked()); n != 2 {
			tr.Errorf("%d of 2 are parked", n)
		}
	})
}

func TestStrictOrder_is_refused(t *testing.T) {
	t.Parallel()
	uncounted, limited := membroker.New(membroker.WithoutCounts), membroker.New()
	uncounted.DeclareQueue(queue)
	limited.DeclareQueue(queue, membroker.WithNativeLimit(6))
	for want, b := range map[string]broker.Broker{"quorum queue": uncounted, "allow at least 9": limited} {
		cfg := orderedConfig(nil, true, nil)
		cfg.Queue = queue
		c, err := holdfast.NewConsumer(b, cfg)
		if err == nil {
			err = c.Run(t.Context())
		}
		if !errors.Is(err, broker.ErrUnsupported) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestStrictOrder_parks_only_the_messages_that_crash(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr := &fixture{T: t, broker: membroker.New()}
		tr.broker.DeclareQueue(queue, membroker.SingleActive, membroker.WithNativeLimit(20))
		tr.publish("a1", "b1!", "a2", "b2", "c1!", "c2", "d1")
		for range 10 {
			process := tr.broker.Peer()
			ctx, kill := context.WithTimeout(t.Context(), time.Minute)
			c, err := holdfast.NewConsumer(process, holdfast.ConsumerConfig{
				Queue: queue, OrderBy: firstLetter, StrictOrder: true, Concurrency: 4, Observer: holdfast.Observers(),
				Handler: func(_ context.Context, m *holdfast.Message) error {
					if strings.HasSuffix(m.ID, "!") {
						process.Cut()
						kill()
					}
					<-time.After(time.Second)
					return nil
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			_ = c.Run(ctx)
			kill()
		}
		var parked []string
		for _, m := range tr.parked() {
			parked = append(parked, m.Message.ID)
		}
		if left := tr.broker.Messages(queue); !slices.Equal(parked, []string{"b1!", "c1!"}) || len(left) > 0 {
			t.Errorf("parked %v, and %d are left", parked, len(left))
		}
	})
}

func TestOrderBy_keeps_the_order_through_a_short_outage(t *testing.T) {
	t.Parallel()
	for outage, wantOutages := range map[time.Duration]int{30 * time.Second: 0, 5 * time.Minute: 1} {
		var log callLog
		var up atomic.Bool
		ready := func(context.Context) error {
			if up.Load() {
				return nil
			}
			return errors.New("connection refused")
		}
		withConsumer(t, orderedConfig(&log, false, func(*holdfast.Message) error {
			if up.Load() {
				return nil
			}
			return holdfast.Await(holdfast.Hold(nil), ready)
		}), func(tr *fixture) {
			tr.publish("a1", "a2", "a3")
			tr.advance(outage)
			up.Store(true)
			tr.advance(time.Minute)
			if n, b := tr.count(holdfast.EventOutage), tr.consumer.Books(); n != wantOutages || b.Done != 3 {
				tr.Errorf("%d outages, %+v", n, b)
			}
			if wantOutages == 0 {
				log.want(tr, "a1 a2 a3")
			}
		})
	}
}
