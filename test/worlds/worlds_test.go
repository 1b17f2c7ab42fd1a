package worlds

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of TestMany")
	count     = flag.Uint64("worlds", 100, "how many seeds TestMany plays, each with and without a health check")
	chosen    = flag.String("world", "", "a seed or a world in JSON, for TestSample to play in place of its own")
	trace     = flag.Bool("trace", false, "log each event")
)

// withAndWithoutCheck returns the world with a health check, and its twin without.
func (w world) withAndWithoutCheck() [2]world {
	without := w
	without.Check = noCheck
	if w.Check == noCheck {
		w.Check = truthfulCheck
	}
	return [2]world{w, without}
}

// sampleSeeds keep each promise by a wide margin, so the scheduler cannot fail them.
var sampleSeeds = []uint64{7002, 7012, 7040, 7044, 7048, 7054, 7059, 7060, 7064, 7073, 7077, 7080, 7083, 7089, 7090, 7108, 7197, 7225, 7242, 7250, 7258}

func TestSample(t *testing.T) {
	if *chosen != "" {
		wantAllPromises(t, parseWorld(t, *chosen))
		return
	}
	for _, seed := range sampleSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			for _, w := range generate(seed).withAndWithoutCheck() {
				wantAllPromises(t, w)
			}
		})
	}
}

func parseWorld(t *testing.T, text string) (w world) {
	if seed, err := strconv.ParseUint(text, 10, 64); err == nil {
		return generate(seed)
	}
	if err := json.Unmarshal([]byte(text), &w); err != nil {
		t.Fatal(err)
	}
	return w
}

func wantAllPromises(t *testing.T, w world) {
	t.Helper()
	o := w.play(t)
	t.Logf("%v\n%+v", w, o)
	if broken := o.brokenPromises(w); len(broken) > 0 {
		t.Errorf("it breaks %v. The first is also broken with: -world '%v'", broken, w.shrinkFor(t, broken[0]))
	}
}

// share counts worlds of one kind.
type share struct{ worlds, keepAll int }

// scoreboard may be used concurrently.
type scoreboard struct {
	mu     sync.Mutex
	shares map[string]share
}

func (s *scoreboard) add(kind string, keepsAll bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := s.shares[kind]
	sum.worlds++
	if keepsAll {
		sum.keepAll++
	}
	s.shares[kind] = sum
}

const (
	onDefaultsWithCheck = "defaults, truthful check"
	withOwnBackoff      = "own backoff, exhausted=hold"
	checkDoesNoHarm     = "pairs in which the check breaks no further promise"
)

func (w world) kind() string {
	switch {
	case w.Backoff != nil:
		return withOwnBackoff
	case w.Brake:
		return "own brake"
	case w.Check == noCheck:
		return "defaults, no check"
	}
	return "defaults, " + string(w.Check) + " check"
}

// leastPercent is some points below what is measured, for the chance in a hundred seeds.
var leastPercent = map[string]int{onDefaultsWithCheck: 62, withOwnBackoff: 70, checkDoesNoHarm: 94}

// TestMany allows no loss. For the other promises, it guards the share of worlds that keep them all.
func TestMany(t *testing.T) {
	board := scoreboard{shares: map[string]share{}}
	t.Run("seed", func(t *testing.T) {
		for seed := *firstSeed; seed < *firstSeed+*count; seed++ {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				board.playPair(t, generate(seed))
			})
		}
	})
	for _, kind := range slices.Sorted(maps.Keys(board.shares)) {
		sum := board.shares[kind]
		percent := 100 * sum.keepAll / sum.worlds
		t.Logf("%s: %d of %d (%d %%)", kind, sum.keepAll, sum.worlds, percent)
		if percent < leastPercent[kind] {
			t.Errorf("%s: want at least %d %%", kind, leastPercent[kind])
		}
	}
}

func (s *scoreboard) playPair(t *testing.T, generated world) {
	var broken [2][]string
	for i, w := range generated.withAndWithoutCheck() {
		o := w.play(t)
		broken[i] = o.brokenPromises(w)
		t.Logf("breaks %v: %v %+v", broken[i], w, o)
		if o.Lost > 0 {
			t.Errorf("%d messages are lost. So are some with: -world '%v'", o.Lost, w.shrinkFor(t, "lost"))
		}
		s.add(w.kind(), len(broken[i]) == 0)
	}
	harms := slices.ContainsFunc(broken[0], func(promise string) bool { return !slices.Contains(broken[1], promise) })
	s.add(checkDoesNoHarm, !harms)
}
