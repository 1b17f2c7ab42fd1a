package outbox

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

var errDiskFull = errors.New("the disk is full")

// fullStore fails some of its writes while its disk is full. Its reads go on.
type fullStore struct {
	*memStore
	failing map[string]bool
	full    atomic.Bool
}

func (s *fullStore) fails(call string) bool { return s.full.Load() && s.failing[call] }

func (s *fullStore) Beat(ctx context.Context, self store.Relay) (store.Standing, error) {
	if s.fails("beat") {
		return store.Standing{}, errDiskFull
	}
	return s.memStore.Beat(ctx, self)
}

func (s *fullStore) Claim(ctx context.Context, c store.Claim) ([]store.Row, error) {
	if s.fails("claim") {
		return nil, errDiskFull
	}
	return s.memStore.Claim(ctx, c)
}

func (s *fullStore) Record(ctx context.Context, relay string, outcomes []store.Outcome) (written, busy []string, err error) {
	if s.fails("record") {
		return nil, nil, errDiskFull
	}
	return s.memStore.Record(ctx, relay, outcomes)
}

func (s *fullStore) Prune(ctx context.Context, age time.Duration, limit int, keep func([]store.Row) error) (int, error) {
	if s.fails("prune") {
		return 0, errDiskFull
	}
	return s.memStore.Prune(ctx, age, limit, keep)
}

func TestRelayReportsAFullDiskOnce(t *testing.T) {
	for name, failing := range map[string]map[string]bool{
		"no write fits":      {"beat": true, "claim": true, "record": true, "prune": true},
		"a heartbeat fits":   {"claim": true, "record": true, "prune": true},
		"only outcomes fail": {"record": true},
		"only pruning fails": {"prune": true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newRelayFixture(t)
				rows := &fullStore{memStore: b.rows, failing: failing}
				b.start(slowPolling, func(c *RelayConfig) { c.Outbox = rows })
				advanceTime(5 * time.Second)
				rows.full.Store(true)
				b.add("orders", "a", 3)
				advanceTime(10 * time.Minute)
				if lost, back := b.count(RelayDatabaseLost), b.count(RelayDatabaseBack); lost != 1 || back != 0 {
					t.Errorf("while it is full, the database is lost %d times, and back %d times", lost, back)
				}
				for range 50 {
					advanceTime(100 * time.Millisecond)
					if state := b.relay.Status().State; failing["beat"] && state != RelayDatabase {
						t.Errorf("without a heartbeat, the state is %s", state)
						break
					}
				}
				rows.full.Store(false)
				advanceTime(time.Minute)
				if lost, back := b.count(RelayDatabaseLost), b.count(RelayDatabaseBack); lost != 1 || back != 1 {
					t.Errorf("in the end, the database was lost %d times, and back %d times", lost, back)
				}
				b.wantStates(map[string]int{"orders published": 3})
				b.end()
			})
		})
	}
}
