package slots

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// The bubble also fails if a goroutine is left.
func TestGoroutines_run_beside_a_function_that_hangs_or_exits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running sync.WaitGroup
		var calls atomic.Int64
		count := func() { calls.Add(1) }
		done := make(chan struct{})
		g := NewGoroutines(&running, done)
		for _, f := range []func(){count, runtime.Goexit, count, func() { <-done }, count} {
			g.Go(f)
			synctest.Wait()
		}
		if calls.Load() != 3 {
			t.Errorf("%d of 3 functions have run", calls.Load())
		}
		close(done)
		g.Go(count)
		running.Wait()
		if calls.Load() != 4 {
			t.Error("a function after the end has not run")
		}
	})
}
