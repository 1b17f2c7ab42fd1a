package cmdutil

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// duplicateSignalWindow is how soon a signal may follow the first and still mean the same stop:
// timeout(1) signals its command, and then the whole process group. No person is that fast.
const duplicateSignalWindow = 100 * time.Millisecond

// stopSignals delivers the signals that ask the process to stop. From the first one on, a closed pipe does
// not kill it: Ctrl-C also ends the tee(1) that takes its log.
func stopSignals() <-chan os.Signal {
	caught, signals := make(chan os.Signal, 2), make(chan os.Signal)
	signal.Notify(caught, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // Notify would undo nohup(1)
		signal.Notify(caught, syscall.SIGHUP)
	}
	go func() {
		s := <-caught
		CatchSIGPIPE()
		for ; ; s = <-caught {
			signals <- s
		}
	}()
	return signals
}

// withSignals ends ctx at the first signal, and the process at the second. While an editor has the
// terminal, the interrupt key is the editor's: the terminal sends it to both. A hangup never counts
// as the second signal, because a terminal that closes may send several.
func withSignals(ctx context.Context, env Env) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if env.Signals == nil {
		return ctx, cancel
	}
	go func() {
		var stopped time.Time
		for s := range env.Signals {
			over := ctx.Err() != nil // also without a signal: what is left is the last output
			switch {
			case env.ignoresSignals != nil && env.ignoresSignals.Load():
			case over && s != syscall.SIGHUP && time.Since(stopped) > duplicateSignalWindow:
				env.Exit(128 + signalNumber(s))
				return
			case !over && (s != os.Interrupt || !env.editing.Load()):
				stopped = time.Now()
				cancel()
			}
		}
	}()
	return ctx, cancel
}

// IgnoreSignals is for a command whose parent decides when it stops. Ctrl-C and systemd signal both.
func (e Env) IgnoreSignals() { e.ignoresSignals.Store(true) }

// CatchSIGPIPE makes a write to a closed pipe fail, where it would kill the process, until end is
// called. A command that feeds head(1) must still requeue its unacknowledged messages.
// Otherwise their order changes, and a quorum queue counts a delivery against its limit.
func CatchSIGPIPE() (end func()) {
	unread := make(chan os.Signal, 1)
	signal.Notify(unread, syscall.SIGPIPE) // an editor would inherit signal.Ignore
	return func() { signal.Stop(unread) }
}

func signalNumber(s os.Signal) int {
	if n, ok := s.(syscall.Signal); ok {
		return int(n)
	}
	return int(syscall.SIGINT)
}
