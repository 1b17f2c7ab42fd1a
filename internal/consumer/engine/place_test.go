package engine_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
)

// orderedSource is one way to ask for an order.
type orderedSource struct {
	name    string
	cfg     holdfast.ConsumerConfig
	grouped func() *groupedBroker // nil for the in-memory broker
	opts    []membroker.Option
	limit   time.Duration // for how long a message keeps its place; 0 for ever
}

func groupedLike(caps broker.Capabilities, streams bool) func() *groupedBroker {
	caps.Delay, caps.Hold, caps.Stamp, caps.Order = true, true, true, broker.OrderKey
	return func() *groupedBroker { return &groupedBroker{caps: caps, streams: streams, maxLease: time.Hour} }
}

func keyOf(m *holdfast.Message) string { return strings.Split(m.ID, "-")[0] }

var (
	byKey       = holdfast.ConsumerConfig{OrderBy: keyOf, Concurrency: 4}
	strictByKey = holdfast.ConsumerConfig{OrderBy: keyOf, Concurrency: 4, StrictOrder: true}
	fourAtOnce  = holdfast.ConsumerConfig{Concurrency: 4}
	fifo        = groupedLike(broker.Capabilities{Attempts: true, Counts: true}, false)
	stopCounts  = []membroker.Option{membroker.WithoutFreeRelease}

	orderedSources = []orderedSource{
		{name: "OrderBy", cfg: byKey, limit: 15 * time.Minute},
		{name: "OrderBy with one handler", cfg: holdfast.ConsumerConfig{OrderBy: keyOf}, limit: 15 * time.Minute},
		{name: "OrderBy where a stop counts", cfg: byKey, opts: stopCounts, limit: 15 * time.Minute},
		{name: "OrderBy on FIFO", cfg: byKey, grouped: fifo, limit: 30 * time.Minute},
		{name: "FIFO", cfg: fourAtOnce, grouped: fifo, limit: 30 * time.Minute},
		{name: "FIFO with one handler", grouped: fifo, limit: 30 * time.Minute},
		{name: "FIFO with a limit", cfg: fourAtOnce, grouped: groupedLike(broker.Capabilities{Attempts: true, Counts: true, NativeLimit: 3}, false), limit: 30 * time.Minute},
		{name: "ordering keys", cfg: fourAtOnce, grouped: groupedLike(broker.Capabilities{FreeRelease: true}, true), limit: 30 * time.Minute},
		{name: "ordering keys with a limit", cfg: fourAtOnce, grouped: groupedLike(broker.Capabilities{Attempts: true, Counts: true, NativeLimit: 5}, true), limit: 30 * time.Minute},
		{name: "StrictOrder", cfg: strictByKey},
		{name: "StrictOrder where a stop counts", cfg: strictByKey, opts: stopCounts},
		{name: "StrictOrder on FIFO", cfg: holdfast.ConsumerConfig{Concurrency: 4, StrictOrder: true}, grouped: fifo},
	}
)

// orderScene judges a consumer by the order in which its handler succeeds. A message is named KEY-NUMBER.
type orderScene struct {
	*fixture
	source  orderedSource
	grouped *groupedBroker
	stop    func()

	handlerMu sync.Mutex
	fail      func(*holdfast.Message) error
	published map[string]int
	succeeded map[string][]int
	calls     map[string]int
}

func eachOrderedSource(t *testing.T, test func(*orderScene)) {
	t.Parallel()
	for _, source := range orderedSources {
		t.Run(source.name, func(t *testing.T) { withOrderScene(t, source, test) })
	}
}

func withOrderScene(t *testing.T, source orderedSource, test func(*orderScene)) {
	synctest.Test(t, func(t *testing.T) {
		s := &orderScene{
			fixture: &fixture{T: t, broker: membroker.New(source.opts...)}, source: source, stop: func() {},
			published: map[string]int{}, succeeded: map[string][]int{}, calls: map[string]int{},
		}
		s.broker.DeclareQueue(queue)
		if source.grouped != nil {
			s.grouped = source.grouped()
		}
		s.failWith(nil)
		defer func() { s.stop() }()
		test(s)
		if s.grouped != nil && len(s.grouped.dropped) > 0 {
			t.Errorf("the broker has dropped %v", s.grouped.dropped)
		}
	})
}

// start stops the consumer, if there is one, and starts a new one.
func (s *orderScene) start() {
	s.stop()
	cfg := s.source.cfg
	cfg.Queue, cfg.Handler, cfg.Observer = queue, s.handle, holdfast.ObserverFunc(s.observe)
	var b broker.Broker = s.broker
	if s.grouped != nil {
		b = s.grouped
	}
	c, err := holdfast.NewConsumer(b, cfg)
	if err != nil {
		s.Fatal(err)
	}
	ctx, cancel := context.WithCancel(s.Context())
	ended := make(chan error)
	s.consumer = c
	go func() { ended <- c.Run(ctx) }()
	s.stop = func() {
		cancel()
		if err, b := <-ended, c.Books(); err != nil || !b.Balanced() || b.InFlight != 0 {
			s.Errorf("stopped with %v and %+v", err, b)
		}
	}
	s.advance(time.Second)
}

func (s *orderScene) handle(_ context.Context, m *holdfast.Message) error {
	time.Sleep(10 * time.Millisecond)
	s.handlerMu.Lock()
	defer s.handlerMu.Unlock()
	s.calls[m.ID]++
	if err := s.fail(m); err != nil {
		return err
	}
	key, number := keyOf(m), 0
	_, _ = fmt.Sscan(m.ID[len(key)+1:], &number)
	s.succeeded[key] = append(s.succeeded[key], number)
	return nil
}

// failWith makes the handler return err for the named messages, or for all if none is named.
func (s *orderScene) failWith(err error, ids ...string) {
	s.handlerMu.Lock()
	defer s.handlerMu.Unlock()
	s.fail = func(m *holdfast.Message) error {
		if len(ids) > 0 && !slices.Contains(ids, m.ID) {
			return nil
		}
		return err
	}
}

// send publishes n further messages of each key.
func (s *orderScene) send(n int, keys ...string) {
	for range n {
		for _, key := range keys {
			s.published[key]++
			if id := fmt.Sprint(key, "-", s.published[key]); s.grouped != nil {
				s.grouped.add(id, key, nil)
			} else {
				s.publish(id)
			}
		}
	}
}

func (s *orderScene) want(key, numbers string) {
	s.Helper()
	s.handlerMu.Lock()
	defer s.handlerMu.Unlock()
	if got := fmt.Sprint(s.succeeded[key]); got != "["+numbers+"]" {
		s.Errorf("key %s has succeeded as %s, want [%s]", key, got, numbers)
	}
}

func (s *orderScene) done(key string) int {
	s.handlerMu.Lock()
	defer s.handlerMu.Unlock()
	return len(s.succeeded[key])
}

func (s *orderScene) callsOf(id string) int {
	s.handlerMu.Lock()
	defer s.handlerMu.Unlock()
	return s.calls[id]
}

func (s *orderScene) wantAllInOrder() {
	s.Helper()
	for key, n := range s.published {
		var numbers []string
		for i := range n {
			numbers = append(numbers, fmt.Sprint(i+1))
		}
		s.want(key, strings.Join(numbers, " "))
	}
	s.wantParked()
	if said := s.passed(); said != "" {
		s.Errorf("it warns: %s", said)
	}
}

func (s *orderScene) wantParked(ids ...string) {
	s.Helper()
	var got []string
	for _, m := range s.parked() {
		got = append(got, m.Message.ID)
	}
	if s.grouped != nil {
		s.grouped.mu.Lock()
		defer s.grouped.mu.Unlock()
		got = s.grouped.parked
	}
	if !slices.Equal(got, ids) {
		s.Errorf("parked %v, want %v", got, ids)
	}
}

// passed returns the warnings about lost places.
func (s *orderScene) passed() (said string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.events {
		if e.Kind == holdfast.EventWarning && strings.Contains(e.Text, "lost its place") {
			said += e.MessageID + ": " + e.Text + "\n"
		}
	}
	return said
}

func (s *orderScene) wantPassed(words ...string) {
	s.Helper()
	for _, word := range words {
		if said := s.passed(); !strings.Contains(said, word) {
			s.Errorf("%q is not in the warnings: %s", word, said)
		}
	}
}

var errBug = errors.New("a bug")

func TestPlace_is_kept_through_a_failure_of_all(t *testing.T) {
	t.Parallel()
	for name, failure := range map[string]error{
		"a bad deploy": errBug,
		"a hold":       holdfast.Hold(errDatabaseDown),
		"a busy one":   holdfast.Busy(errDatabaseDown, 20*time.Second),
	} {
		t.Run(name, func(t *testing.T) {
			eachOrderedSource(t, func(s *orderScene) {
				s.failWith(failure)
				s.start()
				s.send(4, "a", "b", "c", "d", "e", "f")
				s.advance(5 * time.Minute)
				s.send(2, "a", "b", "g")
				s.failWith(nil)
				s.advance(2 * time.Minute) // far less than a hold
				s.wantAllInOrder()
			})
		})
	}
}

func TestPlace_is_kept_through_an_outage_that_halts_the_consumer(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		if s.source.name == "OrderBy where a stop counts" {
			return // prefetched messages go back as copies there
		}
		end := time.Now().Add(5 * time.Minute)
		s.failWith(holdfast.Await(errDatabaseDown, func(context.Context) error {
			return map[bool]error{true: errDatabaseDown}[time.Now().Before(end)]
		}))
		s.start()
		s.send(4, "a", "b")
		s.advance(time.Until(end) - time.Millisecond)
		s.failWith(nil)
		s.advance(2 * time.Minute)
		s.wantAllInOrder()
	})
}

func TestPlace_is_kept_through_a_pause(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		s.failWith(holdfast.Hold(errDatabaseDown), "a-1")
		s.start()
		s.send(3, "a")
		s.advance(time.Minute)
		s.consumer.Pause()
		s.advance(time.Minute)
		s.send(2, "a")
		s.failWith(nil)
		s.advance(time.Minute)
		s.want("a", "")
		s.consumer.Resume()
		s.advance(time.Minute)
		s.wantAllInOrder()
	})
}

func TestPlace_is_kept_through_a_restart(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		s.failWith(errBug)
		s.start()
		s.send(4, "a", "b", "c")
		s.advance(5 * time.Minute)
		if h := s.consumer.Health(); h.Holding != 3 || h.HoldingSince.IsZero() || h.Books.Held != 3 || s.count(holdfast.EventHeld) != 3 {
			s.Errorf("health does not show three holds: %+v", h)
		}
		s.send(1, "a", "b", "c")
		s.stop()
		s.stop = func() {}
		s.failWith(nil)
		s.start()
		s.advance(time.Minute)
		s.wantAllInOrder()
	})
}

func TestPlace_that_a_stop_costs_is_reported(t *testing.T) {
	unordered := orderedSource{cfg: byKey, grouped: func() *groupedBroker {
		return &groupedBroker{caps: broker.Capabilities{Delay: true, Hold: true, Stamp: true, Counts: true}, streams: true, maxLease: time.Hour}
	}}
	withOrderScene(t, unordered, func(s *orderScene) {
		s.failWith(errBug)
		s.start()
		s.send(3, "a")
		s.advance(5 * time.Minute)
		s.stop()
		s.stop = func() {}
		s.wantPassed(`the key "a"`, "the consumer stops")
	})
}

func TestPlace_is_kept_through_lost_connections(t *testing.T) {
	t.Parallel()
	withOrderScene(t, orderedSources[0], func(s *orderScene) {
		s.cutWhileAllFail(2)
		s.wantAllInOrder()
	})
}

func TestPlace_is_given_up_close_to_the_limit_on_crashes(t *testing.T) {
	t.Parallel()
	withOrderScene(t, orderedSources[0], func(s *orderScene) {
		s.cutWhileAllFail(4)
		s.advance(time.Hour)
		s.wantPassed("crashes")
		if s.wantParked(); s.done("a")+s.done("b")+s.done("c") != 30 {
			s.Errorf("done: %v", s.succeeded)
		}
	})
}

func (s *orderScene) cutWhileAllFail(times int) {
	s.failWith(errBug)
	s.start()
	for range times {
		s.send(2, "a", "b", "c")
		s.advance(time.Minute)
		s.broker.Cut()
	}
	s.send(2, "a", "b", "c")
	s.failWith(nil)
	s.advance(5 * time.Minute)
}

func TestPlace_many_restarts_park_and_drop_nothing(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		if s.source.cfg.StrictOrder && s.grouped != nil {
			return // it always waits, and each deploy costs a delivery
		}
		s.failWith(holdfast.Hold(errDatabaseDown))
		s.send(3, "a", "b")
		for range 15 {
			s.start()
			s.advance(time.Minute)
		}
		s.failWith(nil)
		s.advance(time.Hour)
		if s.wantParked(); s.done("a")+s.done("b") != 6 {
			s.Errorf("done: %v", s.succeeded)
		}
	})
}

func TestPlace_one_bad_message_is_parked_and_stops_no_other_key(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		s.failWith(errBug, "a-2")
		s.start()
		s.send(12, "a")
		s.advance(time.Second)
		s.send(40, "b")
		s.advance(time.Minute)
		if s.want("a", "1"); s.done("b") != 40 {
			s.Errorf("%d of the other key are done", s.done("b"))
		}
		s.advance(140 * time.Second)
		s.want("a", "1 3 4 5 6 7 8 9 10 11 12")
		s.wantParked("a-2")
	})
}

func TestPlace_a_wait_that_was_asked_for_is_not_cut_short(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		s.failWith(holdfast.Busy(errDatabaseDown, 9*time.Minute))
		s.start()
		s.send(2, "a")
		s.advance(time.Second)
		s.failWith(holdfast.Hold(errDatabaseDown))
		s.send(1, "b")
		s.advance(time.Second)
		s.failWith(nil)
		s.advance(8 * time.Minute)
		s.want("a", "")
		s.want("b", "1")
		s.advance(5 * time.Minute)
		s.wantAllInOrder()
	})
}

func TestPlace_the_end_of_a_hold_is_reported_once(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		s.failWith(holdfast.Hold(errDatabaseDown))
		s.start()
		s.send(1, "a")
		s.advance(time.Minute) // it runs early several times
		if n := s.count(holdfast.EventHoldEnded); n != 0 {
			s.Errorf("%d holds have ended too soon", n)
		}
		s.failWith(nil)
		s.advance(time.Minute)
		s.wantAllInOrder()
		if held, ended := s.count(holdfast.EventHeld), s.count(holdfast.EventHoldEnded); held != 1 || ended != 1 {
			s.Errorf("%d holds have begun, and %d have ended", held, ended)
		}
	})
}

func TestPlace_is_given_up_well_before_the_brokers_limit(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		s.failWith(holdfast.Hold(errDatabaseDown), "a-1")
		s.start()
		s.send(3, "a")
		if s.source.limit == 0 {
			s.advance(25 * time.Minute)
		} else {
			s.advance(s.source.limit - time.Minute)
			s.want("a", "")
			s.advance(2 * time.Minute)
			s.wantPassed(`a-1: `, `the key "a"`, "keep it open")
		}
		s.failWith(nil)
		s.advance(time.Hour)
		s.want("a", map[bool]string{true: "1 2 3", false: "2 3 1"}[s.source.limit == 0])
	})
}

func TestPlace_is_given_up_by_the_key_that_fills_the_prefetch(t *testing.T) {
	eachOrderedSource(t, func(s *orderScene) {
		if s.source.cfg.StrictOrder || s.grouped != nil && !s.grouped.streams {
			return // the first always waits, and the second gets no messages behind a waiting one
		}
		s.failWith(holdfast.Hold(errDatabaseDown), "a-1", "b-1")
		s.start()
		s.send(2, "a")
		s.advance(time.Second)
		s.send(1200, "b")
		s.send(1, "c")
		s.advance(2 * time.Minute)
		s.want("a", "")
		s.want("c", "1")
		s.wantPassed(`the key "b"`, "fill the prefetch")
		s.failWith(nil)
		s.advance(11 * time.Minute)
		if s.want("a", "1 2"); s.done("b") != 1200 {
			s.Errorf("%d of b are done", s.done("b"))
		}
	})
}

func TestPlace_a_shorter_timeout_of_the_broker_is_learned(t *testing.T) {
	t.Parallel()
	withOrderScene(t, orderedSources[0], func(s *orderScene) {
		s.redeclare(membroker.WithConsumerTimeout(4 * time.Minute))
		s.failWith(holdfast.Hold(errDatabaseDown), "a-1")
		s.start()
		s.send(2, "a")
		s.advance(20 * time.Minute)
		if s.want("a", "2"); s.count(holdfast.EventDetached) != 1 {
			s.Errorf("%d reconnects", s.count(holdfast.EventDetached))
		}
	})
}

func TestPlace_a_single_active_consumer_keeps_nothing_in_a_pause(t *testing.T) {
	t.Parallel()
	withOrderScene(t, orderedSources[0], func(s *orderScene) {
		s.redeclare(membroker.SingleActive)
		s.failWith(holdfast.Hold(errDatabaseDown), "a-1")
		s.start()
		s.send(2, "a", "b")
		s.advance(time.Minute)
		s.want("a", "")
		s.want("b", "1 2")
		s.consumer.Pause()
		s.advance(time.Minute)
		if s.wantPassed("another consumer"); s.consumer.Books().InFlight != 0 {
			s.Errorf("%+v", s.consumer.Books())
		}
	})
}

func TestPlace_is_not_kept_without_an_order(t *testing.T) {
	t.Parallel()
	standard := func() *groupedBroker {
		b := fifo()
		b.caps.Order = broker.OrderNone
		return b
	}
	for _, source := range []orderedSource{
		{name: "no OrderBy"},
		{name: "an empty key", cfg: holdfast.ConsumerConfig{OrderBy: func(*holdfast.Message) string { return "" }}},
		{name: "a standard queue", grouped: standard},
	} {
		t.Run(source.name, func(t *testing.T) {
			withOrderScene(t, source, func(s *orderScene) {
				s.failWith(holdfast.Hold(errDatabaseDown), "a-1")
				s.start()
				s.send(2, "a")
				s.advance(time.Minute)
				s.want("a", "2")
				if h := s.consumer.Health(); h.Books.InFlight != 0 || h.Holding != 0 || s.callsOf("a-1") != 1 || s.passed() != "" {
					s.Errorf("%d calls, %+v, %s", s.callsOf("a-1"), h, s.passed())
				}
			})
		})
	}
}

func TestStrictOrder_counts_survive_deploys(t *testing.T) {
	t.Parallel()
	for _, opts := range [][]membroker.Option{nil, stopCounts} {
		withOrderScene(t, orderedSource{cfg: strictByKey, opts: opts}, func(s *orderScene) {
			s.source.cfg.Policy.Ladder = slices.Repeat([]time.Duration{time.Minute}, 4)
			s.failWith(errBug, "a-1")
			s.send(2, "a")
			for range 40 {
				s.start()
				s.advance(6 * time.Second)
			}
			s.want("a", "2")
			if s.wantParked("a-1"); s.callsOf("a-1") != 5 {
				s.Errorf("%d calls", s.callsOf("a-1"))
			}
		})
	}
}

func TestStrictOrder_parks_a_message_whose_retry_crashes_each_process(t *testing.T) {
	t.Parallel()
	withOrderScene(t, orderedSource{cfg: strictByKey}, func(s *orderScene) {
		s.fail = func(m *holdfast.Message) error {
			if m.ID != "a-1" {
				return nil
			}
			if m.Attempt >= 3 { // its counts are in the crash record by now
				s.consumer.Pause()
				s.broker.Cut()
			}
			return errBug
		}
		s.send(2, "a")
		for range 8 {
			s.start()
			s.advance(time.Minute)
		}
		s.want("a", "2")
		s.wantParked("a-1")
	})
}
