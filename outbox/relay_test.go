package outbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/health"
	"github.com/holdfast-mq/holdfast/store"
)

// relayFixture is a relay with a fake store and broker, in a synctest bubble.
type relayFixture struct {
	*testing.T
	rows   *memStore
	broker *fakeBroker
	relay  *Relay
	ctx    context.Context
	stop   context.CancelFunc
	ended  chan error

	mu     sync.Mutex
	events []RelayEvent
}

func newRelayFixture(t *testing.T) *relayFixture {
	return &relayFixture{T: t, rows: newMemStore(), broker: newFakeBroker()}
}

func (b *relayFixture) config() RelayConfig {
	return RelayConfig{
		Outbox: b.rows, Broker: b.broker, Name: "relay", Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
		Observe: func(e RelayEvent) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.events = append(b.events, e)
		},
	}
}

func (b *relayFixture) start(change ...func(*RelayConfig)) {
	cfg := b.config()
	for _, c := range change {
		c(&cfg)
	}
	r, err := NewRelay(cfg)
	if err != nil {
		b.Fatal(err)
	}
	b.relay = r
	b.ctx, b.stop = context.WithCancel(context.Background())
	b.ended = make(chan error, 1)
	ended, ctx := b.ended, b.ctx
	go func() { ended <- r.Run(ctx) }()
}

// slowPolling keeps long tests cheap.
func slowPolling(c *RelayConfig) { c.Poll = time.Second }

func (b *relayFixture) end() {
	b.Helper()
	b.stop()
	if err := <-b.ended; err != nil {
		b.Errorf("Run returned %v", err)
	}
	n := b.relay.Status().Books
	if n.InFlight != 0 {
		b.Errorf("rows are in flight after the end: %+v", n)
	}
}

// unordered is the ordering key of rows that may be sent in any order.
const unordered = ""

// add writes n rows to destination with the given ordering key.
func (b *relayFixture) add(destination, ordering string, n int, change ...func(*Message)) {
	b.Helper()
	for i := range n {
		m := Message{Destination: destination, Key: "key." + ordering, OrderingKey: ordering, Payload: []byte(strconv.Itoa(i))}
		for _, c := range change {
			c(&m)
		}
		if err := Add(b.ctx0(), b.rows, m); err != nil {
			b.Fatal(err)
		}
	}
}

func (b *relayFixture) ctx0() context.Context { return context.Background() }

func (b *relayFixture) count(kind RelayEventKind) (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.events {
		if e.Kind == kind {
			n++
		}
	}
	return n
}

// advanceTime advances the bubble's clock by d, and waits until its goroutines are idle.
func advanceTime(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (b *relayFixture) wantStates(want map[string]int) {
	b.Helper()
	if got := b.rows.states(); fmt.Sprint(got) != fmt.Sprint(want) {
		b.Errorf("rows are %v, want %v", got, want)
	}
}

// wantWaiting asks for rows that no relay has claimed, of a destination that has been in a
// state for about a minute.
func (b *relayFixture) wantWaiting(destination, state string, rows int) {
	b.Helper()
	for _, d := range b.relay.Status().Destinations {
		since := time.Since(d.Since)
		if d.Destination == destination && string(d.State) == state && d.Waiting.Rows == rows && since > 50*time.Second && since < 2*time.Minute {
			return
		}
	}
	b.Errorf("no %d rows wait for %s, which is %s: %+v", rows, destination, state, b.relay.Status().Destinations)
}

func numbers(n int) (texts []string) {
	for i := range n {
		texts = append(texts, strconv.Itoa(i))
	}
	return texts
}

// losesOutcomes lets the database come back with a claim, but without its outcomes.
func (b *relayFixture) losesOutcomes(outage error, younger time.Duration) {
	b.rows.server = time.Now()
	b.add("orders", "a", 3)
	b.start()
	advanceTime(2 * time.Second)
	b.wantStates(map[string]int{"orders published": 3})
	b.rows.failWith(outage)
	advanceTime(2 * time.Second)
	b.rows.mu.Lock()
	for _, r := range b.rows.rows {
		r.State = store.Publishing
	}
	b.rows.open[b.rows.rows[0].Lane] = slices.Clone(b.rows.rows)
	b.rows.server, b.rows.down = b.rows.server.Add(younger), nil
	b.rows.mu.Unlock()
	advanceTime(5 * time.Second)
	b.wantStates(map[string]int{"orders published": 3})
	b.end()
}

var relayTests = map[string]func(*relayFixture){
	"settles_rows_whose_outcomes_a_failover_lost": func(b *relayFixture) { b.losesOutcomes(nil, time.Second) },
	"settles_rows_whose_outcomes_a_crash_lost":    func(b *relayFixture) { b.losesOutcomes(store.ErrUnreachable, 0) },
	"publishes_in_order_per_key": func(b *relayFixture) {
		for _, key := range []string{"a", "b", "c"} {
			b.add("orders", key, 700)
		}
		b.add("orders", unordered, 1000)
		b.start()
		advanceTime(20 * time.Second)
		b.wantStates(map[string]int{"orders published": 3100})
		for _, key := range []string{"a", "b", "c"} {
			if !slices.Equal(b.broker.bodies("key."+key), numbers(700)) {
				b.Errorf("the order of %s is not kept", key)
			}
		}
		b.end()
	},
	"says_that_the_broker_refuses_it_before_there_is_a_row": func(b *relayFixture) {
		door := &loginBroker{fakeBroker: b.broker, login: broker.ErrCredentials}
		b.start(func(c *RelayConfig) { c.Broker = door })
		advanceTime(time.Minute)
		if s := b.relay.Status(); s.State != RelayBroker || !errors.Is(s.Err, broker.ErrCredentials) || b.count(RelayClosed) != 1 {
			b.Errorf("%s: %v, told %d times", s.State, s.Err, b.count(RelayClosed))
		}
		b.broker.script(func() { door.login = nil })
		advanceTime(time.Minute)
		if s := b.relay.Status(); s.State != RelayIdle || b.count(RelayOpened) != 1 {
			b.Errorf("%s: %v, told %d times", s.State, s.Err, b.count(RelayOpened))
		}
		b.broker.script(func() { b.broker.open = func(string) error { return broker.ErrUnreachable } })
		b.add("orders", "a", 1)
		advanceTime(time.Minute)
		if s := b.relay.Status(); s.State != RelayBroker || !errors.Is(s.Err, broker.ErrUnreachable) {
			b.Errorf("with a row: %s: %v", s.State, s.Err)
		}
		b.end()
	},
	"says_that_the_broker_is_gone_while_an_outlet_has_not_noticed": func(b *relayFixture) {
		door := &loginBroker{fakeBroker: b.broker}
		b.add("orders", "a", 1)
		b.start(func(c *RelayConfig) { c.Broker = door })
		advanceTime(time.Minute)
		b.broker.script(func() { door.login = broker.ErrUnreachable })
		advanceTime(time.Minute)
		if s := b.relay.Status(); s.State != RelayBroker || !errors.Is(s.Err, broker.ErrUnreachable) || b.count(RelayClosed) != 1 {
			b.Errorf("%s: %v, told %d times", s.State, s.Err, b.count(RelayClosed))
		}
		b.broker.script(func() { door.login = nil })
		advanceTime(time.Minute)
		if s := b.relay.Status(); s.State != RelayIdle {
			b.Errorf("when it is back: %s: %v", s.State, s.Err)
		}
		b.end()
	},
	"publishes_what_comes_later": func(b *relayFixture) {
		b.start()
		advanceTime(time.Minute)
		if s := b.relay.Status(); s.State != RelayIdle {
			b.Errorf("state is %s, want idle", s.State)
		}
		b.add("orders", "a", 3)
		advanceTime(100 * time.Millisecond)
		b.wantStates(map[string]int{"orders published": 3})
		b.end()
	},
	"goes_back_with_those_behind_after_an_unknown_outcome_and_marks_the_repetition": func(b *relayFixture) {
		b.add("orders", "a", 5)
		b.start()
		once := true
		b.broker.script(func() {
			b.broker.answer = func(s sentMessage) error {
				if s.body == "2" && once {
					once = false
					return broker.ErrUnknown
				}
				return nil
			}
		})
		advanceTime(5 * time.Second)
		b.wantStates(map[string]int{"orders published": 5})
		if got, want := b.broker.bodies("key.a"), []string{"0", "1", "2", "2", "3", "4"}; !slices.Equal(got, want) {
			b.Errorf("published %v, want %v", got, want)
		}
		for i, s := range b.broker.log() {
			if marked := s.repeat == "1"; marked != (i == 3) {
				b.Errorf("publication %d has the mark %q", i, s.repeat)
			}
		}
		b.end()
	},
	"fails_an_unknown_outcome_that_is_left_for_a_human_and_keeps_those_behind": func(b *relayFixture) {
		b.add("orders", "a", 3, func(m *Message) { m.Leave = true })
		b.broker.answer = func(s sentMessage) error {
			if s.body == "1" {
				return broker.ErrUnknown
			}
			return nil
		}
		b.start()
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 1, "orders failed unknown": 1, "orders pending": 1})
		if n := len(b.broker.log()); n != 2 {
			b.Errorf("%d publications, want 2", n)
		}
		if r := b.rows.row(1); !strings.HasSuffix(r.Error, store.Doubt) || b.count(RelayFailed) != 1 {
			b.Errorf("%d events, want 1; the row's error is %q", b.count(RelayFailed), r.Error)
		}
		b.end()
	},
	"a_row_that_no_queue_takes_waits_with_its_key_and_fails_in_the_end": func(b *relayFixture) {
		b.add("orders", "a", 3)
		b.add("orders", "b", 3)
		b.broker.answer = func(s sentMessage) error {
			if s.body == "0" && s.key == "key.a" {
				return fmt.Errorf("nobody is bound: %w", broker.ErrUnrouted)
			}
			return nil
		}
		b.start(func(c *RelayConfig) { c.Default = Route{Refusals: 5, Overtake: true} })
		advanceTime(3 * time.Second)
		b.wantStates(map[string]int{"orders pending": 2, "orders pending unrouted": 1, "orders published": 3})
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 5, "orders failed unrouted": 1})
		if r := b.rows.row(0); r.Error != "refused 5 times: nobody is bound: broker: no queue took the message" {
			b.Errorf("the row's error is %q", r.Error)
		}
		b.end()
	},
	"what_waits_for_a_binding_goes_out_in_order_when_it_is_there": func(b *relayFixture) {
		b.add("orders", "a", 100)
		b.add("orders", "b", 100)
		b.broker.answer = func(sentMessage) error { return broker.ErrUnrouted }
		b.start()
		advanceTime(20 * time.Second)
		if n := len(b.broker.log()); n > 40 {
			b.Errorf("%d publications of two keys that nobody takes, want a few", n)
		}
		b.broker.script(func() { b.broker.answer, b.broker.sent = nil, nil })
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 200})
		for _, key := range []string{"a", "b"} {
			if !slices.Equal(b.broker.bodies("key."+key), numbers(100)) {
				b.Errorf("the order of %s is not kept", key)
			}
		}
		b.end()
	},
	"a_failed_row_stops_its_key": func(b *relayFixture) {
		b.add("orders", "a", 3)
		b.broker.answer = func(s sentMessage) error {
			if s.body == "1" {
				return broker.ErrConfig
			}
			return nil
		}
		b.start()
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 1, "orders failed invalid": 1, "orders pending": 1})
		b.end()
	},
	"a_destination_that_takes_nothing_stops_no_other": func(b *relayFixture) {
		b.add("bad", unordered, 2000)
		b.add("good", unordered, 100)
		b.broker.answer = func(s sentMessage) error {
			if s.destination == "bad" {
				return broker.ErrUnrouted
			}
			return nil
		}
		b.start(slowPolling)
		advanceTime(time.Second)
		if n := b.rows.states()["good published"]; n != 100 {
			b.Errorf("%d good rows are published, want 100", n)
		}
		advanceTime(10 * time.Second)
		if b.count(RelayTripped) == 0 || len(b.broker.log()) > 3000 {
			b.Errorf("%d events of the breaker, %d publications", b.count(RelayTripped), len(b.broker.log()))
		}
		b.broker.script(func() { b.broker.answer = nil })
		advanceTime(10 * time.Minute)
		b.wantStates(map[string]int{"good published": 100, "bad published": 2000})
		b.end()
	},
	"a_key_that_no_queue_takes_starves_no_other_of_its_exchange": func(b *relayFixture) {
		b.add("orders", unordered, 5000, func(m *Message) { m.Key = "bad" })
		b.broker.answer = func(s sentMessage) error {
			if s.key == "bad" {
				return broker.ErrUnrouted
			}
			return nil
		}
		b.start()
		for i := range 20 {
			advanceTime(2 * time.Second)
			b.add("orders", unordered, 1)
			advanceTime(time.Second)
			if n := b.rows.states()["orders published"]; n != i+1 {
				b.Errorf("%d of %d are published after a second", n, i+1)
			}
		}
		b.end()
	},
	"a_destination_whose_confirms_do_not_come_stops_no_other": func(b *relayFixture) {
		b.broker.hang = func(s sentMessage) bool { return s.destination == "bad" }
		b.add("bad", unordered, 2000)
		b.start()
		advanceTime(time.Second)
		b.add("good", unordered, 100)
		advanceTime(time.Second)
		if n := b.rows.states()["good published"]; n != 100 {
			b.Errorf("%d good rows are published, want 100", n)
		}
		b.end()
	},
	"locked_rows_are_recorded_when_they_are_free_and_stop_nobody": func(b *relayFixture) {
		b.add("orders", "a", 3)
		b.add("orders", unordered, 1000)
		b.rows.locked = map[string]bool{b.rows.row(0).ID: true, b.rows.row(500).ID: true}
		b.start()
		advanceTime(10 * time.Second)
		b.wantStates(map[string]int{"orders published": 1001, "orders publishing": 2})
		if s := b.relay.Status(); s.State != RelayIdle || b.count(RelayDatabaseLost) != 0 {
			b.Errorf("state is %s, %d times the database was lost", s.State, b.count(RelayDatabaseLost))
		}
		b.rows.mu.Lock()
		b.rows.locked = nil
		b.rows.mu.Unlock()
		advanceTime(2 * time.Second)
		b.wantStates(map[string]int{"orders published": 1003})
		b.end()
	},
	"more_destinations_than_a_connection_has_channels_take_turns": func(b *relayFixture) {
		for i := range 500 {
			b.add(fmt.Sprint("d", i), unordered, 1)
		}
		b.broker.open = func(string) error {
			if len(b.broker.live) >= maxOpenOutlets {
				return errors.New("channel id space exhausted")
			}
			return nil
		}
		b.start()
		advanceTime(time.Minute)
		if n := len(b.broker.log()); n != 500 || b.count(RelayClosed) != 0 {
			b.Errorf("%d rows are published, want 500; %d destinations were closed", n, b.count(RelayClosed))
		}
		b.add("d0", unordered, 1)
		advanceTime(time.Second)
		if n := len(b.broker.log()); n != 501 {
			b.Errorf("%d rows are published, want 501: %+v", n, b.relay.Status().Destinations[0])
		}
		b.end()
	},
	"does_not_claim_what_it_may_not_write": func(b *relayFixture) {
		b.add("foreign", unordered, 10)
		b.add("own", unordered, 10)
		b.broker.open = func(d string) error {
			if d == "foreign" {
				return broker.ErrPermission
			}
			return nil
		}
		b.start()
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"foreign pending": 10, "own published": 10})
		if b.relay.Status().Books.Claimed != 10 {
			b.Errorf("claimed %d rows, want 10", b.relay.Status().Books.Claimed)
		}
		if b.count(RelayForbidden) != 1 {
			b.Errorf("%d events, want 1", b.count(RelayForbidden))
		}
		b.broker.script(func() { b.broker.open = nil })
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"foreign published": 10, "own published": 10})
		b.end()
	},
	"rows_wait_for_a_missing_destination_and_flush_in_order": func(b *relayFixture) {
		b.broker.open = func(string) error { return broker.ErrMissing }
		b.start()
		advanceTime(time.Second)
		b.add("later", "a", 10)
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"later pending": 10})
		b.wantWaiting("later", "missing", 10)
		b.broker.script(func() { b.broker.open = nil })
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"later published": 10})
		if !slices.Equal(b.broker.bodies("key.a"), numbers(10)) {
			b.Error("the order is not kept")
		}
		b.end()
	},
	"a_missing_destination_is_reported_only_while_rows_wait_for_it": func(b *relayFixture) {
		want := func(state DestinationState) {
			b.Helper()
			if d := b.relay.Status().Destinations[0]; d.State != state || (d.Err != nil) != (state == DestinationMissing) {
				b.Errorf("the destination is %+v, want %s", d, state)
			}
		}
		b.broker.open = func(string) error { return broker.ErrMissing }
		b.add("typo", "a", 3)
		b.start(slowPolling)
		advanceTime(time.Minute)
		want(DestinationMissing)
		b.rows.mu.Lock()
		b.rows.rows, b.rows.open = nil, [store.Lanes][]*memRow{}
		b.rows.mu.Unlock()
		advanceTime(time.Minute)
		want(DestinationIdle)
		b.add("typo", "a", 1)
		advanceTime(time.Minute)
		want(DestinationMissing)
		b.broker.script(func() { b.broker.open = nil })
		advanceTime(time.Minute)
		want(DestinationOpen)
		b.wantStates(map[string]int{"typo published": 1})
		b.end()
	},
	"a_broker_that_is_down_at_the_start_is_retried_for_ever": func(b *relayFixture) {
		b.add("orders", "a", 10)
		b.broker.open = func(string) error { return broker.ErrUnreachable }
		b.start(slowPolling)
		advanceTime(2 * time.Hour)
		b.wantStates(map[string]int{"orders pending": 10})
		if n := b.broker.opened["orders"]; n > 1000 || n < 200 {
			b.Errorf("%d tries in 2 hours", n)
		}
		b.broker.script(func() { b.broker.open = nil })
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 10})
		b.end()
	},
	"an_outage_loses_nothing_and_spends_nothing": func(b *relayFixture) {
		b.add("orders", "a", 50) // before its next poll
		b.start(slowPolling)
		advanceTime(time.Second)
		b.broker.script(func() { b.broker.open = func(string) error { return broker.ErrUnreachable } })
		b.broker.dropConnection(broker.ErrUnreachable)
		b.add("orders", "a", 50)
		advanceTime(10 * time.Minute)
		b.wantStates(map[string]int{"orders published": 50, "orders pending": 50})
		b.broker.script(func() { b.broker.open = nil })
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 100})
		if r := b.rows.row(60); r.Refusals != 0 || r.Unknowns != 0 {
			b.Errorf("the outage was charged: %+v", r)
		}
		b.end()
	},
	"a_refused_row_is_tried_again_and_fails_after_its_budget": func(b *relayFixture) {
		b.add("full", "a", 2)
		b.broker.answer = func(s sentMessage) error {
			if s.body == "0" {
				return broker.ErrRefused
			}
			return nil
		}
		b.start(func(c *RelayConfig) { c.Default.Refusals = 4 })
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"full failed refused": 1, "full pending": 1})
		if got, want := b.broker.bodies("key.a"), []string{"0", "0", "0", "0"}; !slices.Equal(got, want) {
			b.Errorf("published %v, want %v", got, want)
		}
		b.end()
	},
	"a_block_is_told_and_nothing_is_claimed_meanwhile": func(b *relayFixture) {
		b.start()
		b.add("orders", unordered, 1)
		advanceTime(time.Second)
		b.broker.notifyAll(broker.Notice{Kind: broker.NoticeBlocked, Text: "low on memory"})
		b.add("orders", unordered, 10)
		advanceTime(time.Minute)
		s := b.relay.Status()
		if s.State != RelayHeldUp || s.Err == nil || s.Err.Error() != "low on memory" || s.Lanes != store.Lanes {
			b.Errorf("status is %+v", s)
		}
		b.wantStates(map[string]int{"orders published": 1, "orders pending": 10})
		b.wantWaiting("orders", "blocked", 10)
		b.broker.notifyAll(broker.Notice{Kind: broker.NoticeUnblocked})
		advanceTime(time.Second)
		b.wantStates(map[string]int{"orders published": 11})
		b.end()
	},
	"a_block_ends_although_an_outlet_was_closed_during_it": func(b *relayFixture) {
		for i := range maxOpenOutlets {
			b.add("to"+strconv.Itoa(i), unordered, 1)
		}
		b.start(slowPolling)
		advanceTime(2 * time.Second)
		b.broker.notifyAll(broker.Notice{Kind: broker.NoticeBlocked, Text: "low on memory"})
		b.add("late", unordered, 1) // takes the place of another outlet
		advanceTime(2 * time.Second)
		b.broker.notifyAll(broker.Notice{Kind: broker.NoticeUnblocked})
		advanceTime(2 * time.Second)
		if s := b.relay.Status(); s.State != RelayIdle || s.Books.Published != maxOpenOutlets+1 {
			b.Errorf("%s, with %+v", s.State, s.Books)
		}
		b.end()
	},
	"a_block_ends_when_its_outlets_report_that_at_once": func(b *relayFixture) {
		b.add("orders", unordered, 1)
		b.add("invoices", unordered, 1)
		b.start(slowPolling)
		advanceTime(2 * time.Second)
		for round := range 5000 {
			b.broker.notifyAll(broker.Notice{Kind: broker.NoticeBlocked, Text: "low on memory"})
			var all sync.WaitGroup
			for _, o := range b.broker.outlets() { // as after the loss of a blocked connection
				all.Go(func() { o.notify(broker.Notice{Kind: broker.NoticeUnblocked}) })
			}
			if all.Wait(); b.relay.blocked.isBlocked() {
				b.Errorf("still blocked in round %d", round)
				break
			}
		}
		b.end()
	},
	"destinations_that_confirm_nothing_stop_no_other": func(b *relayFixture) {
		b.broker.hang = func(s sentMessage) bool { return s.destination != "good" }
		for i := range maxBatches/DefaultRelayParallel + 1 {
			b.add("stuck"+strconv.Itoa(i), unordered, 200)
		}
		b.start(slowPolling)
		advanceTime(2 * time.Second)
		b.add("good", unordered, 100)
		advanceTime(2 * time.Second)
		if n := b.rows.states()["good published"]; n != 100 {
			b.Errorf("%d good rows are published, want 100", n)
		}
		b.end()
	},
	"a_destination_is_open_again_when_its_refused_rows_have_failed": func(b *relayFixture) {
		b.add("orders", unordered, 20)
		b.broker.answer = func(sentMessage) error { return broker.ErrUnrouted }
		b.start(func(c *RelayConfig) { c.Poll, c.Default.Refusals = time.Second, 8 })
		advanceTime(time.Minute)
		if d := b.relay.Status().Destinations[0]; d.State != DestinationTripped {
			b.Errorf("while they wait: %+v", d)
		}
		advanceTime(5 * time.Minute)
		b.wantStates(map[string]int{"orders failed unrouted": 20})
		if d := b.relay.Status().Destinations[0]; d.State != DestinationOpen || b.count(RelayMended) != 1 {
			b.Errorf("%+v, told %d times", d, b.count(RelayMended))
		}
		b.end()
	},
	"one_slow_count_does_not_end_the_counting": func(b *relayFixture) {
		b.add("orders", unordered, 20)
		b.broker.answer = func(sentMessage) error { return broker.ErrUnrouted }
		b.start(func(c *RelayConfig) { c.Poll, c.Default.Refusals = time.Second, 8 })
		advanceTime(time.Minute)
		b.rows.slow.Store(int64(5 * time.Second)) // as behind a lock on the table
		advanceTime(5 * time.Minute)
		b.wantStates(map[string]int{"orders failed unrouted": 20})
		if d := b.relay.Status().Destinations[0]; d.State != DestinationOpen || d.Waiting.Rows != 0 {
			b.Errorf("%+v", d)
		}
		b.end()
	},
	"a_relay_that_may_not_prune_has_not_lost_its_database": func(b *relayFixture) {
		b.rows.prune = store.ErrRefused
		b.start(slowPolling)
		advanceTime(3 * pruneInterval)
		if unpruned, lost := b.count(RelayUnpruned), b.count(RelayDatabaseLost); unpruned != 1 || lost != 0 {
			b.Errorf("unpruned %d times, lost %d times", unpruned, lost)
		}
		b.end()
	},
	"a_block_gives_back_what_is_not_under_way": func(b *relayFixture) {
		b.broker.hang = func(s sentMessage) bool { return s.body == "2" }
		b.add("orders", unordered, 10) // first, so that one in the lane of the key is claimed with it
		b.add("orders", "a", 10)
		b.start()
		advanceTime(time.Second)
		b.broker.notifyAll(broker.Notice{Kind: broker.NoticeBlocked, Text: "low on disk"})
		advanceTime(time.Second)
		b.wantStates(map[string]int{"orders published": 11, "orders publishing": 2, "orders pending": 7})
		b.broker.script(func() { b.broker.hang = nil })
		b.broker.dropConnection(broker.ErrUnreachable)
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 20})
		if got, want := b.broker.bodies("key.a"), append([]string{"0", "1", "2"}, numbers(10)[2:]...); !slices.Equal(got, want) {
			b.Errorf("published %v, want %v", got, want)
		}
		b.end()
	},
	"removes_what_was_published_long_ago_and_tells_what_is_closed": func(b *relayFixture) {
		b.broker.open = func(string) error { return broker.ErrMissing }
		b.add("gone", unordered, 1)
		b.start(slowPolling)
		advanceTime(150 * time.Second)
		if len(b.rows.pruned) != 2 || b.rows.pruned[0] != DefaultRelayKeep {
			b.Errorf("pruned %v", b.rows.pruned)
		}
		b.rows.mu.Lock()
		closed := b.rows.standing().Relays[0].Closed
		b.rows.mu.Unlock()
		if len(closed) != 1 || closed[0].State != "missing" || time.Since(closed[0].Since) < 2*time.Minute {
			b.Errorf("closed is %+v", closed)
		}
		b.end()
	},
	"prunes_again_after_the_database_has_refused_it": func(b *relayFixture) {
		b.start(slowPolling)
		advanceTime(pruneInterval - time.Second)
		b.rows.failWith(store.ErrRefused)
		advanceTime(2 * time.Second)
		b.rows.failWith(nil)
		advanceTime(time.Hour + 2*pruneInterval)
		b.end()
		if len(b.rows.pruned) == 0 {
			b.Error("it never pruned again")
		}
	},
	"a_row_that_has_expired_is_not_published": func(b *relayFixture) {
		b.add("orders", "a", 1, func(m *Message) { m.Expires = time.Now().Add(-time.Second) })
		b.add("orders", "a", 1, func(m *Message) { m.Expires, m.ReplyTo, m.CorrelationID = time.Now().Add(time.Hour), "answers", "c-1" })
		b.start()
		advanceTime(time.Second)
		b.wantStates(map[string]int{"orders failed expired": 1, "orders published": 1})
		if m := b.broker.log()[0].message; m.ReplyTo != "answers" || m.CorrelationID != "c-1" || m.Expires.IsZero() {
			b.Errorf("the message is %+v", m)
		}
		b.end()
	},
	"a_dual_publication_repeats_only_what_is_missing": func(b *relayFixture) {
		b.start()
		lost := true
		b.broker.script(func() {
			b.broker.answer = func(s sentMessage) error {
				if s.key == "old" && lost {
					lost = false
					return broker.ErrUnknown
				}
				return nil
			}
		})
		err := Add(b.ctx0(), b.rows, Message{Destination: "orders", Key: "new", AlsoKeys: []string{"old"}})
		if err != nil {
			b.Fatal(err)
		}
		advanceTime(time.Second)
		b.wantStates(map[string]int{"orders published": 1})
		if n, o := len(b.broker.bodies("new")), len(b.broker.bodies("old")); n != 1 || o != 2 {
			b.Errorf("published %d times under the new key and %d under the old one, want 1 and 2", n, o)
		}
		b.end()
	},
	"a_failed_key_is_repeated_in_any_order_of_results": func(b *relayFixture) {
		keys := []string{"first", "second", "third"}
		b.broker.answer = func(s sentMessage) error {
			time.Sleep(time.Duration(slices.Index(keys, s.key)) * time.Millisecond) // on the fake clock
			if s.key == s.body && s.repeat == "" {
				return broker.ErrUnknown
			}
			return nil
		}
		for _, failing := range keys {
			if err := Add(b.ctx0(), b.rows, Message{Destination: "orders", Key: keys[0], AlsoKeys: keys[1:], Payload: []byte(failing)}); err != nil {
				b.Fatal(err)
			}
		}
		b.start()
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 3})
		for _, key := range keys {
			if sent := b.broker.bodies(key); len(sent) != 4 {
				b.Errorf("the key %s got %v, want three messages and one repeat", key, sent)
			}
		}
		b.end()
	},
	"a_database_outage_longer_than_the_lease_keeps_what_is_known": func(b *relayFixture) {
		b.broker.hang = func(s sentMessage) bool { time.Sleep(time.Second); return false }
		b.add("orders", "a", 1)
		b.start()
		advanceTime(500 * time.Millisecond)
		b.rows.failWith(store.ErrUnreachable)
		advanceTime(10 * time.Minute)
		if s := b.relay.Status(); s.State != RelayDatabase {
			b.Errorf("state is %s", s.State)
		}
		b.rows.failWith(nil)
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 1})
		if n := len(b.broker.log()); n != 1 {
			b.Errorf("published %d times, want once", n)
		}
		b.end()
	},
	"a_claim_without_an_answer_is_claimed_again": func(b *relayFixture) {
		b.add("orders", "a", 3)
		b.rows.losing = true
		b.start()
		advanceTime(time.Second)
		b.rows.mu.Lock()
		b.rows.losing = false
		b.rows.mu.Unlock()
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 3})
		b.end()
	},
	"a_claim_whose_commit_has_no_answer_leaves_no_row_in_doubt": func(b *relayFixture) {
		b.add("orders", "a", 3, func(m *Message) { m.Leave = true })
		b.rows.unsure = 1
		b.start()
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 3})
		if n := b.relay.Status().Books; n.Returned != 3 || n.Repeats != 0 || len(b.broker.log()) != 3 {
			b.Errorf("books are %+v, want the rows given back, and then published once", n)
		}
		b.end()
	},
	"large_payloads_are_claimed_a_few_at_a_time": func(b *relayFixture) {
		b.add("orders", unordered, 40, func(m *Message) { m.Payload = make([]byte, 3<<20) })
		b.start(func(c *RelayConfig) { c.Poll = time.Minute })
		advanceTime(30 * time.Second)
		b.wantStates(map[string]int{"orders published": 40})
		if most := b.rows.heaviest(); most > 11<<20 {
			b.Errorf("one claim has %d bytes of payloads", most)
		}
		b.end()
	},
	"a_lane_of_large_payloads_keeps_no_other_waiting": func(b *relayFixture) {
		large, small := "a", "b"
		if laneOf(large, "") > laneOf(small, "") {
			large, small = small, large
		}
		payload := make([]byte, 1<<20)
		b.add("orders", large, 200, func(m *Message) { m.Payload = payload })
		b.add("orders", small, 1)
		b.start()
		advanceTime(30 * time.Second)
		b.wantStates(map[string]int{"orders published": 201})
		if n := slices.IndexFunc(b.broker.log(), func(s sentMessage) bool { return s.key == "key."+small }); n > 20 {
			b.Errorf("%d rows of another lane went first", n)
		}
		b.end()
	},
	"gives_its_lanes_back_at_once_and_records_what_was_under_way": func(b *relayFixture) {
		b.broker.hang = func(s sentMessage) bool { time.Sleep(3 * time.Second); return false }
		b.add("orders", "a", 3)
		b.start()
		advanceTime(time.Second)
		b.stop()
		advanceTime(100 * time.Millisecond)
		if n := b.rows.holders()[""]; n != store.Lanes-1 {
			b.Errorf("%d lanes are free while one is being finished, want %d", n, store.Lanes-1)
		}
		b.end()
		b.wantStates(map[string]int{"orders published": 1, "orders pending": 2})
		if b.rows.remembered() != 0 || b.rows.holders()[""] != store.Lanes {
			b.Error("the relay has left something behind")
		}
	},
	"its_end_is_bounded_by_the_grace": func(b *relayFixture) {
		b.broker.hang = func(sentMessage) bool { return true }
		b.add("orders", "a", 3)
		b.start()
		advanceTime(time.Second)
		start := time.Now()
		b.end()
		if d := time.Since(start); d != DefaultRelayGrace {
			b.Errorf("the end took %v, want %v", d, DefaultRelayGrace)
		}
		b.wantStates(map[string]int{"orders pending unknown": 1, "orders pending": 2})
	},
	"a_schema_that_is_not_there_is_an_error": func(b *relayFixture) {
		b.rows.check = store.ErrSchema
		b.start()
		if err := <-b.ended; !errors.Is(err, store.ErrSchema) {
			b.Errorf("Run returned %v", err)
		}
		if c := b.relay.Check(); c.Reason != health.Failed || c.State != string(RelayEnded) {
			b.Errorf("its health is %+v", c)
		}
		b.stop()
	},
	"a_database_that_is_down_at_the_start_is_retried_for_ever": func(b *relayFixture) {
		b.rows.down = store.ErrUnreachable
		b.start(slowPolling)
		advanceTime(time.Hour)
		b.rows.failWith(nil)
		b.add("orders", "a", 3)
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 3})
		b.end()
	},
}

func TestRelay(t *testing.T) {
	for name, test := range relayTests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(newRelayFixture(t)) })
		})
	}
}

// Producers in other languages can write such a row.
func TestRelay_failsARowWhoseDestinationIsTooLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newRelayFixture(t)
		b.broker.open = func(string) error { return broker.ErrConfig }
		m := Message{Destination: strings.Repeat("x", maxName+1), Key: "key"}
		if err := b.rows.AddOutbox(b.ctx0(), []store.Entry{m.entry()}); err != nil {
			t.Fatal(err)
		}
		b.start()
		advanceTime(2 * time.Second)
		b.wantStates(map[string]int{m.Destination + " failed invalid": 1})
		b.end()
	})
}
