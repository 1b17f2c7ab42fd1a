package outbox

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

// partitionedStore is a store that can be cut off from one relay, as by a network or
// by a process that does not run.
type partitionedStore struct {
	*memStore
	cut atomic.Bool
}

func (s *partitionedStore) err() error {
	if s.cut.Load() {
		return store.ErrUnreachable
	}
	return nil
}

func (s *partitionedStore) Beat(ctx context.Context, self store.Relay) (store.Standing, error) {
	if err := s.err(); err != nil {
		return store.Standing{}, err
	}
	return s.memStore.Beat(ctx, self)
}

func (s *partitionedStore) Take(ctx context.Context, relay string, seen []store.Lease) ([]store.Lease, error) {
	if err := s.err(); err != nil {
		return nil, err
	}
	return s.memStore.Take(ctx, relay, seen)
}

func (s *partitionedStore) Look(ctx context.Context, relay string, held []store.Lease) (store.Found, error) {
	if err := s.err(); err != nil {
		return store.Found{}, err
	}
	return s.memStore.Look(ctx, relay, held)
}

func (s *partitionedStore) Claim(ctx context.Context, c store.Claim) ([]store.Row, error) {
	if err := s.err(); err != nil {
		return nil, err
	}
	return s.memStore.Claim(ctx, c)
}

func (s *partitionedStore) Record(ctx context.Context, relay string, o []store.Outcome) (written, busy []string, err error) {
	if err := s.err(); err != nil {
		return nil, nil, err
	}
	return s.memStore.Record(ctx, relay, o)
}

func (s *partitionedStore) Yield(ctx context.Context, relay string, held []store.Lease, gone bool) error {
	if err := s.err(); err != nil {
		return err
	}
	return s.memStore.Yield(ctx, relay, held, gone)
}

// slowPollStore is a store with slow polls.
type slowPollStore struct{ *memStore }

func (s slowPollStore) Look(ctx context.Context, relay string, held []store.Lease) (store.Found, error) {
	time.Sleep(200 * time.Millisecond)
	return s.memStore.Look(ctx, relay, held)
}

// reportOnceStore reports each partition only once, and its table is locked during the first claim.
type reportOnceStore struct {
	*memStore
	told map[store.Place]bool
	busy atomic.Int32
}

func (s *reportOnceStore) Look(ctx context.Context, relay string, held []store.Lease) (store.Found, error) {
	found, err := s.memStore.Look(ctx, relay, held)
	found.Places = slices.DeleteFunc(found.Places, func(p store.Place) bool {
		defer func() { s.told[p] = true }()
		return s.told[p]
	})
	return found, err
}

func (s *reportOnceStore) Claim(ctx context.Context, c store.Claim) ([]store.Row, error) {
	if s.busy.Add(1) == 1 {
		return nil, store.ErrBusy
	}
	return s.memStore.Claim(ctx, c)
}

// singleRowStore is a database whose claims are cut short by locked rows.
type singleRowStore struct{ store.Outbox }

func (s singleRowStore) Claim(ctx context.Context, c store.Claim) ([]store.Row, error) {
	c.Limit = 1
	rows, err := s.Outbox.Claim(ctx, c)
	for i := range rows {
		rows[i].More = true
	}
	return rows, err
}

// lockedTable is a database in which somebody has locked the table of the rows, and no
// other.
type lockedTable struct {
	*memStore
	locked atomic.Bool
}

func (s *lockedTable) Look(ctx context.Context, relay string, held []store.Lease) (store.Found, error) {
	if s.locked.Load() {
		time.Sleep(5 * time.Second)
		return store.Found{}, store.ErrBusy
	}
	return s.memStore.Look(ctx, relay, held)
}

// secondRelay is another relay on the same rows.
func (b *relayFixture) secondRelay(t *testing.T) *relayFixture {
	return &relayFixture{T: t, rows: b.rows, broker: b.broker}
}

// dyingStore is cut off in the moment in which its relay has claimed something.
type dyingStore struct{ partitionedStore }

func (s *dyingStore) Claim(ctx context.Context, c store.Claim) ([]store.Row, error) {
	rows, err := s.partitionedStore.Claim(ctx, c)
	if len(rows) > 0 {
		s.cut.Store(true)
	}
	if s.cut.Load() {
		return nil, store.ErrUnreachable
	}
	return rows, err
}

func withStore(s store.Outbox) func(*RelayConfig) {
	return func(c *RelayConfig) { c.Outbox = s }
}

var relaysTests = map[string]func(*relayFixture){
	"a_claim_that_met_a_lock_is_made_again": func(b *relayFixture) {
		b.add("orders", "a", 3)
		b.start(withStore(&reportOnceStore{memStore: b.rows, told: map[store.Place]bool{}}))
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 3})
		b.end()
	},
	"a_claim_that_was_cut_short_is_followed_by_another": func(b *relayFixture) {
		b.add("orders", "a", 5)
		b.start(withStore(singleRowStore{&reportOnceStore{memStore: b.rows, told: map[store.Place]bool{}}}))
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 5})
		b.end()
	},
	"a_table_that_is_locked_is_told": func(b *relayFixture) {
		s := &lockedTable{memStore: b.rows}
		b.start(withStore(s))
		advanceTime(time.Second)
		s.locked.Store(true)
		b.add("orders", "a", 3)
		advanceTime(time.Minute)
		if s := b.relay.Status(); s.State != RelayDatabase || !errors.Is(s.Err, store.ErrBusy) || b.count(RelayDatabaseLost) != 1 {
			b.Errorf("state is %s (%v), %d times the database was lost", s.State, s.Err, b.count(RelayDatabaseLost))
		}
		s.locked.Store(false)
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"orders published": 3})
		if s := b.relay.Status(); s.State != RelayIdle || b.count(RelayDatabaseBack) != 1 {
			b.Errorf("state is %s, %d times the database was back", s.State, b.count(RelayDatabaseBack))
		}
		b.end()
	},
	"share_the_lanes_and_keep_order": func(a *relayFixture) {
		a.broker.hang = func(sentMessage) bool { time.Sleep(20 * time.Millisecond); return false }
		keys := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
		for _, key := range keys {
			a.add("orders", key, 300)
		}
		a.start()
		advanceTime(time.Second)
		b, c := a.secondRelay(a.T), a.secondRelay(a.T)
		b.start()
		c.start()
		advanceTime(5 * time.Second)
		for id, n := range a.rows.holders() {
			if n > 22 {
				a.Errorf("relay %q holds %d lanes", id, n)
			}
		}
		b.end()
		advanceTime(time.Minute)
		a.wantStates(map[string]int{"orders published": 2400})
		for _, key := range keys {
			if !slices.Equal(a.broker.bodies("key."+key), numbers(300)) {
				a.Errorf("the order of %s is not kept", key)
			}
		}
		a.end()
		c.end()
	},
	"claim_nothing_past_what_a_dead_one_had_claimed": func(a *relayFixture) {
		a.broker.hang = func(sentMessage) bool { time.Sleep(100 * time.Millisecond); return false }
		keys := numbers(100) // so that a lane that has rows changes hands
		for _, key := range keys {
			a.add("orders", key+".", 80)
		}
		short := func(c *RelayConfig) { c.Lease, c.Batch = 2*time.Second, 64 }
		a.start(withStore(slowPollStore{a.rows}), short)
		advanceTime(time.Second)
		dying := &dyingStore{partitionedStore{memStore: a.rows}}
		b := a.secondRelay(a.T)
		b.start(withStore(dying), short)
		advanceTime(time.Minute)
		a.wantStates(map[string]int{"orders published": 8000})
		for _, key := range keys {
			if !slices.Equal(a.broker.bodies("key."+key+"."), numbers(80)) {
				a.Errorf("the order of %s is not kept", key)
			}
		}
		dying.cut.Store(false)
		a.end()
		b.end()
	},
	"give_channels_to_the_destinations_that_have_rows": func(a *relayFixture) {
		a.broker.hang = func(sentMessage) bool { time.Sleep(500 * time.Millisecond); return false }
		for _, destination := range numbers(20 * maxOpenOutlets) {
			a.add(destination, unordered, 1)
		}
		a.start()
		advanceTime(time.Second)
		b := a.secondRelay(a.T) // half of the rows are its own from now on
		b.start()
		advanceTime(time.Minute)
		for state, n := range a.rows.states() {
			if !strings.HasSuffix(state, " published") {
				a.Errorf("%d are %s", n, state)
				break
			}
		}
		a.end()
		b.end()
	},
	"publish_at_once_beside_many_that_no_queue_takes": func(a *relayFixture) {
		a.broker.answer = func(s sentMessage) error {
			if s.destination == "good" {
				return nil
			}
			return broker.ErrUnrouted
		}
		for _, destination := range numbers(2 * maxOpenOutlets) {
			a.add(destination, unordered, breakerThreshold)
		}
		a.start()
		for i := range 4 {
			advanceTime(3 * time.Second)
			a.add("good", unordered, 1)
			advanceTime(time.Second)
			if n := a.rows.states()["good published"]; n != i+1 {
				a.Errorf("%d of %d are published after a second", n, i+1)
			}
		}
		a.end()
	},
	"take_over_from_a_dead_one_within_lease_and_5_s": func(a *relayFixture) {
		cut := &partitionedStore{memStore: a.rows}
		a.start(withStore(cut))
		b := a.secondRelay(a.T)
		b.start()
		advanceTime(10 * time.Second)
		cut.cut.Store(true)
		start := time.Now()
		for _, key := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
			a.add("orders", key, 10)
		}
		for a.rows.states()["orders published"] < 80 && time.Since(start) < time.Minute {
			advanceTime(100 * time.Millisecond)
		}
		if d := time.Since(start); d > DefaultRelayLease+5*time.Second {
			a.Errorf("all rows were published after %v", d)
		}
		if n := a.rows.holders()[b.relay.Status().ID]; n != store.Lanes {
			a.Errorf("%d lanes are the survivor's, want all", n)
		}
		advanceTime(2 * time.Second)
		if n := a.rows.remembered(); n != 1 {
			a.Errorf("%d relays are remembered, want 1", n)
		}
		cut.cut.Store(false)
		advanceTime(time.Minute)
		if x, y := a.relay.Status().Lanes, b.relay.Status().Lanes; x != 32 || y != 32 {
			a.Errorf("%d and %d lanes, want 32 each", x, y)
		}
		a.end()
		b.end()
	},
	"one_that_was_away_publishes_and_records_nothing_under_a_lost_lease": func(a *relayFixture) {
		a.broker.hang = func(s sentMessage) bool {
			if s.repeat == "" {
				time.Sleep(30 * time.Second) // longer than the lease
			}
			return false
		}
		a.add("orders", "a", 3)
		cut := &partitionedStore{memStore: a.rows}
		a.start(withStore(cut))
		advanceTime(time.Second)
		cut.cut.Store(true)
		b := a.secondRelay(a.T)
		b.start()
		advanceTime(25 * time.Second)
		if n := len(b.broker.log()); n != 4 { // the first by both
			a.Errorf("%d publications by now, want 4", n)
		}
		advanceTime(time.Minute)
		cut.cut.Store(false)
		advanceTime(2 * time.Minute)
		a.wantStates(map[string]int{"orders published": 3})
		if got, want := a.broker.bodies("key.a"), []string{"0", "0", "1", "2"}; !slices.Equal(got, want) {
			a.Errorf("published %v, want %v", got, want)
		}
		if n := a.relay.Status().Books.Fenced; n != 3 {
			a.Errorf("%d outcomes were fenced, want 3: %+v", n, a.relay.Status().Books)
		}
		if n := b.relay.Status().Books.Repeats; n != 3 {
			a.Errorf("%d repeats, want the 3 that the other had claimed", n)
		}
		a.end()
		b.end()
	},
	"are_not_idle_beside_the_lanes_of_one_that_was_killed": func(a *relayFixture) {
		a.rows.relays["killed"] = store.Relay{ID: "killed", Lease: DefaultRelayLease}
		for i := range a.rows.leases {
			a.rows.leases[i].Relay = "killed"
		}
		a.rows.leases[(laneOf("a", "")+1)%store.Lanes].Relay = ""
		a.add("orders", "a", 3)
		a.start(func(c *RelayConfig) { c.Outbox = slowPollStore{a.rows} }) // nor before it has looked at them
		for range 200 {
			advanceTime(100 * time.Millisecond)
			if s := a.relay.Status(); s.State == RelayIdle && s.Books.Published == 0 {
				a.Fatal("the relay is idle, and rows wait that nobody publishes")
			}
		}
		a.wantStates(map[string]int{"orders published": 3})
		if s := a.relay.Status(); s.State != RelayIdle {
			a.Errorf("state is %s, want idle", s.State)
		}
		a.end()
	},
	"one_that_was_away_takes_its_lanes_anew": func(a *relayFixture) {
		cut := &partitionedStore{memStore: a.rows}
		a.start(withStore(cut))
		advanceTime(time.Second)
		tokens := a.rows.token(0)
		cut.cut.Store(true)
		advanceTime(20 * time.Second)
		cut.cut.Store(false)
		a.add("orders", "a", 3)
		advanceTime(5 * time.Second)
		a.wantStates(map[string]int{"orders published": 3})
		if a.count(RelayLapsed) != 1 || a.rows.token(0) == tokens {
			a.Errorf("the lanes were not taken anew: %d events, token %d", a.count(RelayLapsed), a.rows.token(0))
		}
		a.end()
	},
	"fail_at_once_what_a_dead_one_was_to_leave_for_a_human": func(a *relayFixture) {
		a.broker.hang = func(s sentMessage) bool { return s.destination == "money" }
		if err := Add(a.ctx0(), a.rows, Message{Destination: "money", Key: "k", Leave: true}); err != nil {
			a.Fatal(err)
		}
		cut := &partitionedStore{memStore: a.rows}
		a.start(withStore(cut))
		advanceTime(time.Second)
		cut.cut.Store(true)
		b := a.secondRelay(a.T)
		b.start()
		advanceTime(DefaultRelayLease + 5*time.Second)
		a.wantStates(map[string]int{"money failed unknown": 1})
		if n := b.count(RelayFailed); n != 1 || len(a.broker.log()) != 1 {
			a.Errorf("%d events, want 1; %d publications, want 1", n, len(a.broker.log()))
		}
		a.broker.dropConnection(broker.ErrUnreachable)
		cut.cut.Store(false)
		advanceTime(time.Minute)
		a.wantStates(map[string]int{"money failed unknown": 1})
		a.end()
		b.end()
	},
}

func TestRelays(t *testing.T) {
	for name, test := range relaysTests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(newRelayFixture(t)) })
		})
	}
}

// TestRelay_beside_a_longer_lease is the one way in which a lease that differs
// could end too early.
func TestRelay_beside_a_longer_lease(t *testing.T) {
	r := newPeerTracker(store.Relay{ID: "self", Lease: time.Second})
	standing := store.Standing{
		Relays: []store.Relay{{ID: "other", Beat: 1, Lease: time.Minute}},
		Leases: []store.Lease{{Lane: 1, Relay: "vanished", Token: 1}},
	}
	r.observe(standing, 0)
	r.observe(standing, 59*time.Second)
	for id, want := range map[string]bool{"other": false, "vanished": true, "self": false, "unheard": false} {
		if got := r.isDead(id, 59*time.Second); got != want {
			t.Errorf("after 59 s %s is dead: %v, want %v", id, got, want)
		}
	}
	if !r.isDead("other", time.Minute) {
		t.Error("nobody dies")
	}
}

// TestRelay_rejoins_after_it_was_removed covers a relay that was frozen in its first second, and woke between its
// removal and the remover's next heartbeat. It restarts with the heartbeat count that it had before.
func TestRelay_rejoins_after_it_was_removed(t *testing.T) {
	r := newPeerTracker(store.Relay{ID: "self", Lease: time.Second})
	standing := store.Standing{Relays: []store.Relay{{ID: "frozen", Beat: 1, Lease: time.Second}}}
	r.observe(standing, 0)
	r.observe(standing, 2*time.Second)
	if ids := r.removeDead(standing, 2*time.Second); !slices.Equal(ids, []string{"frozen"}) {
		t.Fatalf("%v are to be forgotten", ids)
	}
	r.observe(standing, 2500*time.Millisecond)
	if r.isDead("frozen", 3*time.Second) {
		t.Error("who beats again is held for dead")
	}
}
