package outbox

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/store"
)

// slowPolls is a store whose polls take the given times, in turn.
type slowPolls struct {
	*memStore
	millis []int
	polls  atomic.Int64
}

func (s *slowPolls) Look(ctx context.Context, relay string, held []store.Lease) (store.Found, error) {
	wait.Sleep(ctx, time.Duration(s.millis[int(s.polls.Add(1))%len(s.millis)])*time.Millisecond)
	return s.memStore.Look(ctx, relay, held)
}

func TestRelayPollsLessOftenOnlyWhileTheDatabaseIsSlow(t *testing.T) {
	for name, c := range map[string]struct {
		millis      []int
		least, most int64 // polls in 10 s
	}{
		"a distant database":     {[]int{20}, 195, 201},
		"a slow poll at times":   {[]int{2, 2, 2, 2, 2, 2, 2, 2, 2, 50}, 195, 201},
		"every other poll slow":  {[]int{2, 100}, 30, 42},
		"an overloaded database": {[]int{500}, 6, 8},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newRelayFixture(t)
			rows := &slowPolls{memStore: b.rows, millis: c.millis}
			b.start(func(c *RelayConfig) { c.Outbox = rows })
			advanceTime(10 * time.Second)
			b.end()
			if n := rows.polls.Load(); n < c.least || n > c.most {
				t.Errorf("%s: %d polls, want %d to %d", name, n, c.least, c.most)
			}
		})
	}
}
