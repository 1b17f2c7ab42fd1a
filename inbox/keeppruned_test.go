package inbox_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/store"
)

const day = 24 * time.Hour

// TestKeepPruned has three processes, of which one prunes each day.
func TestKeepPruned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newFakeStore()
		db.prune = func(int) int { return 0 }
		begin := time.Now()
		var mu sync.Mutex
		var oldest time.Time
		var down error
		set := func(at time.Time, err error) {
			mu.Lock()
			defer mu.Unlock()
			oldest, down = at, err
		}
		r := inbox.Retention{OldestParked: func(context.Context) (time.Time, bool, error) {
			mu.Lock()
			defer mu.Unlock()
			return oldest, !oldest.IsZero(), down
		}}
		set(begin.Add(-30*day), nil)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		for range 3 {
			running.Go(func() {
				if err := inbox.KeepPruned(ctx, db, consumer, r); err != nil {
					t.Error(err)
				}
			})
		}
		// pruned are the ages that were asked for by the given day, less Keep.
		pruned := func(by int) (ages []time.Duration) {
			time.Sleep(time.Until(begin.Add(time.Duration(by)*day + 2*time.Hour*time.Duration(by))))
			synctest.Wait()
			db.mu.Lock()
			defer db.mu.Unlock()
			for _, age := range db.pruned {
				ages = append(ages, (age - store.Keep).Truncate(day))
			}
			db.pruned = nil
			return ages
		}
		time.Sleep(time.Minute)
		if got := pruned(0); len(got) > 0 {
			t.Errorf("the first day, when nobody knows what was replayed before: %v", got)
		}
		set(time.Time{}, nil) // replayed, and perhaps not consumed yet
		if got := pruned(1); !slices.Equal(got, []time.Duration{31 * day}) {
			t.Errorf("the day after a replay: %v", got)
		}
		if got := pruned(2); !slices.Equal(got, []time.Duration{0}) {
			t.Errorf("when nothing is parked: %v", got)
		}
		set(time.Time{}, errors.New("the broker is down"))
		if got := pruned(3); len(got) > 0 {
			t.Errorf("when nobody knows what is parked: %v", got)
		}
		set(begin.Add(2*day), nil)
		if got := pruned(4); !slices.Equal(got, []time.Duration{day}) && !slices.Equal(got, []time.Duration{day, 2 * day}) {
			t.Errorf("when it is known again: %v", got)
		}
		stop()
		running.Wait()
	})
}

// TestKeepPruned_knows_what_was_set_aside has a message that is given back just before the
// second day, and is not consumed yet.
func TestKeepPruned_knows_what_was_set_aside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newFakeStore()
		db.prune = func(int) int { return 0 }
		db.asides = []store.Aside{{Consumer: consumer, At: time.Now().Add(-30 * day)}}
		ctx, stop := context.WithTimeout(t.Context(), 2*day+3*time.Hour)
		defer stop()
		time.AfterFunc(day-time.Hour, func() {
			db.mu.Lock()
			defer db.mu.Unlock()
			db.asides = nil
		})
		if err := inbox.KeepPruned(ctx, withAsides{fakeStore: db}, consumer, parked(time.Time{}, false, nil)); err != nil {
			t.Error(err)
		}
		var ages []time.Duration
		for _, age := range db.pruned {
			ages = append(ages, (age - store.Keep).Truncate(day))
		}
		if !slices.Equal(ages, []time.Duration{31 * day, 0}) {
			t.Errorf("pruned with ages of %v beyond Keep", ages)
		}
	})
}

func TestKeepPruned_refuses_what_never_works(t *testing.T) {
	if err := inbox.KeepPruned(t.Context(), newFakeStore(), consumer, inbox.Retention{}); !errors.Is(err, store.ErrConfig) {
		t.Errorf("got %v", err)
	}
}
