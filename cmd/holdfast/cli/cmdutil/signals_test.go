package cmdutil

import (
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// TestHangups_never_end_the_process_at_once: the shell sends one, and the kernel another when the shell has gone.
func TestHangups_never_end_the_process_at_once(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal)
		defer close(signals)
		exit := func(code int) { t.Errorf("ended at once with code %d", code) }
		ctx, cancel := withSignals(t.Context(), Env{Signals: signals, Exit: exit, editing: new(atomic.Bool)})
		defer cancel()
		signals <- syscall.SIGHUP
		<-ctx.Done()
		time.Sleep(2 * duplicateSignalWindow) // of the test's own clock
		signals <- syscall.SIGHUP
		synctest.Wait()
	})
}

// TestSignals_that_come_together_are_one: timeout(1) sends two, and the stop is still a
// graceful one.
func TestSignals_that_come_together_are_one(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals, codes := make(chan os.Signal), make(chan int, 1)
		ctx, cancel := withSignals(t.Context(), Env{Signals: signals, Exit: func(code int) { codes <- code }, editing: new(atomic.Bool)})
		defer cancel()
		signals <- syscall.SIGTERM
		signals <- syscall.SIGTERM
		synctest.Wait()
		if ctx.Err() == nil || len(codes) > 0 {
			t.Fatalf("told to stop: %v; ended at once: %v", ctx.Err() != nil, len(codes) > 0)
		}
		time.Sleep(2 * duplicateSignalWindow) // of the test's own clock
		signals <- syscall.SIGTERM
		if code := <-codes; code != 143 {
			t.Errorf("exit code %d, want 143", code)
		}
	})
}
