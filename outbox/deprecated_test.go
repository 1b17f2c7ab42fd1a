package outbox

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

func leaveAllButOrders(c *RelayConfig) {
	c.Default.Unknown = LeaveUnknown
	c.Routes = map[string]Route{"money": {Refusals: 3}, "orders": {Unknown: Republish}}
}

func TestARouteLeavesARowWithoutAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newRelayFixture(t)
		b.broker.hang = func(sentMessage) bool { return true }
		b.add("money", "a", 1)
		b.add("orders", "b", 1)
		b.start(leaveAllButOrders)
		advanceTime(time.Second)
		b.broker.script(func() { b.broker.hang = func(sentMessage) bool { return false } })
		b.broker.dropConnection(broker.ErrUnknown)
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"money failed unknown": 1, "orders published": 1})
		if b.count(RelayLeft) != 1 || b.count(RelayFailed) != 1 {
			t.Errorf("%d left and %d failed, want one of each", b.count(RelayLeft), b.count(RelayFailed))
		}
		b.end()
	})
}

func TestARouteLeavesTheRowOfADeadRelayThatHadNoRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newRelayFixture(t)
		b.add("money", "a", 2)
		b.rows.rows[0].State = store.Publishing
		b.start(leaveAllButOrders)
		advanceTime(time.Minute)
		b.wantStates(map[string]int{"money failed unknown": 1, "money published": 1})
		if sent, unknowns := len(b.broker.log()), b.rows.row(0).Unknowns; sent != 1 || unknowns != 1 {
			t.Errorf("%d publications and %d unknowns, want one of each", sent, unknowns)
		}
		b.end()
	})
}

func TestDeprecatedSettingsAreChecked(t *testing.T) {
	typo := map[string]Route{"money": {Unknown: "laeve"}}
	if _, err := NewRelay(RelayConfig{Routes: typo}); err == nil || !strings.Contains(err.Error(), "laeve") {
		t.Errorf("the relay says %v", err)
	}
	rows := newMemStore()
	for _, c := range []ReaperConfig{{}, {Outbox: rows, Routes: typo}, {Outbox: rows, Interval: 1}, {Outbox: rows, Batch: -1}} {
		if _, err := NewReaper(c); !errors.Is(err, store.ErrConfig) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestMinPollAndMaxPollSetPoll(t *testing.T) {
	for want, c := range map[time.Duration]RelayConfig{
		time.Second:      {MinPoll: time.Second},
		time.Millisecond: {MaxPoll: time.Millisecond},
		DefaultRelayPoll: {MaxPoll: time.Minute},
		time.Minute:      {Poll: time.Minute, MinPoll: time.Second, MaxPoll: time.Second},
	} {
		if got := c.withDefaults().Poll; got != want {
			t.Errorf("Poll is %v, want %v", got, want)
		}
	}
}

// listedStore adds List to a memStore.
type listedStore struct{ *memStore }

func (s listedStore) List(_ context.Context, f store.Filter) (rows []store.Row, _ error) {
	for i := int(f.After); i < len(s.rows); i++ {
		if row := s.row(i); row.State == f.State {
			row.Seq++ // a memStore begins with 0
			rows = append(rows, row)
		}
	}
	return rows, nil
}

func TestTheReaperWarnsAndChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newRelayFixture(t)
		b.add("money", unordered, 1)
		b.add("orders", unordered, 2)
		for _, row := range b.rows.rows {
			row.State, row.PublishingSince = store.Publishing, time.Now()
		}
		b.rows.relays["r"] = store.Relay{ID: "r", SeenAt: time.Now(), Lease: 20 * time.Minute}
		events := make(chan ReaperEvent, 10)
		r, err := NewReaper(ReaperConfig{
			Outbox: listedStore{b.rows}, Routes: map[string]Route{"money": {Unknown: LeaveUnknown}}, Logger: slog.New(slog.DiscardHandler),
			Observe: func(e ReaperEvent) { events <- e; panic("of the observer") },
		})
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = r.Run(t.Context()) }()
		scan := func(want map[ReaperEventKind]int) {
			t.Helper()
			advanceTime(DefaultReaperInterval)
			got := map[ReaperEventKind]int{}
			for len(events) > 0 {
				e := <-events
				got[e.Kind] += e.Count
			}
			if !maps.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		scan(map[ReaperEventKind]int{ReaperScanned: 0})
		scan(map[ReaperEventKind]int{ReaperScanned: 0, ReaperStuck: 1, ReaperWaiting: 2})
		scan(map[ReaperEventKind]int{ReaperScanned: 0, ReaperStuck: 1, ReaperNoRelay: 2})
		b.rows.failWith(store.ErrUnreachable)
		scan(map[ReaperEventKind]int{ReaperScanFailed: 0})
		if s := r.Status(); s.Scans != 3 || s.ScanErrors != 1 || s.Stuck != 3 {
			t.Errorf("%+v", s)
		}
		b.wantStates(map[string]int{"money publishing": 1, "orders publishing": 2})
	})
}

func TestARouteLeavesARowThatWouldGoBackUnsent(t *testing.T) {
	b := newRelayFixture(t)
	relay, err := NewRelay(b.config())
	if err != nil {
		t.Fatal(err)
	}
	defer relay.publishers.close()
	out := make(chan store.Outcome, 1)
	claimed := &batch{relay: relay, route: Route{Unknown: LeaveUnknown}, outcomes: out}
	claimed.enqueueRows([]store.Row{{Entry: store.Entry{Keys: []string{"k"}}, Class: store.ClassUnknown}})
	claimed.returnUnsent(errStopping)
	if o := <-out; o.State != store.Failed || o.Class != store.ClassUnknown {
		t.Errorf("%+v", o)
	}
}
