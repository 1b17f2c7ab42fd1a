package telemetry

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// slowDatabase is a database that answers after a time.
type slowDatabase struct {
	takes time.Duration
	asked int
}

func (s *slowDatabase) ask(ctx context.Context) (int, error) {
	s.asked++
	select {
	case <-time.After(s.takes):
		return s.asked, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// TestCachedQuery_waits_briefly: a collection reports a slow database's last answer instead of
// waiting.
func TestCachedQuery_waits_briefly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := &slowDatabase{takes: 3 * time.Second}
		k := &cachedQuery[int]{query: db.ask, group: newQueryGroup()}
		defer k.group.stop()
		get := func(want int, err error, wait time.Duration) {
			t.Helper()
			began := time.Now()
			got, gotErr := k.get(t.Context(), 15*time.Second)
			if got != want || !errors.Is(gotErr, err) || time.Since(began) != wait {
				t.Errorf("%d, %v after %v; want %d, %v after %v", got, gotErr, time.Since(began), want, err, wait)
			}
		}
		get(0, errSlow, collectWait)
		get(0, errSlow, collectWait)
		time.Sleep(3 * time.Second)
		get(1, nil, 0)
		time.Sleep(20 * time.Second)
		get(1, nil, 0) // counting takes it long: it is asked more seldom
		time.Sleep(maxCacheAge / 2)
		get(1, nil, collectWait) // the answer of before, while the next is on its way
		time.Sleep(3 * time.Second)
		get(2, nil, 0)
		if db.asked != 2 {
			t.Errorf("it was asked %d times", db.asked)
		}
		db.takes = time.Hour
		time.Sleep(maxCacheAge / 2)
		get(2, nil, collectWait)
		time.Sleep(queryTimeout)
		get(0, context.DeadlineExceeded, 0) // it hung, and that is an answer
	})
}

// TestCachedQuery_expires where nobody collected for long and the
// database hangs now.
func TestCachedQuery_expires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := &slowDatabase{}
		k := &cachedQuery[int]{query: db.ask, group: newQueryGroup()}
		defer k.group.stop()
		if _, err := k.get(t.Context(), time.Second); err != nil {
			t.Fatal(err)
		}
		db.takes = time.Hour
		time.Sleep(maxCacheAge)
		if _, err := k.get(t.Context(), time.Second); !errors.Is(err, errSlow) {
			t.Errorf("%v", err)
		}
	})
}

// TestCachedQuery_ends_with_its_telemetry: running queries are cancelled, and no new one starts.
func TestCachedQuery_ends_with_its_telemetry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := &slowDatabase{takes: time.Hour}
		k := &cachedQuery[int]{query: db.ask, group: newQueryGroup()}
		_, _ = k.get(t.Context(), time.Second)
		began := time.Now()
		k.group.stop()
		if time.Since(began) > 0 {
			t.Errorf("the end waited %v", time.Since(began))
		}
		time.Sleep(time.Minute)
		if _, err := k.get(t.Context(), time.Second); !errors.Is(err, context.Canceled) || db.asked != 1 {
			t.Errorf("asked %d times: %v", db.asked, err)
		}
	})
}
