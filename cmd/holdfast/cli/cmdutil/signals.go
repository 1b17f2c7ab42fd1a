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

// stopSignals delivers the signals that ask the process to stop.
//
// From the first signal on, it also catches SIGPIPE. If the log goes to tee(1), Ctrl-C ends that too, and the next log
// line would kill this process in the middle of its shutdown.
func stopSignals() <-chan os.Signal {
	caught := make(chan os.Signal, 2) // room for the signal that cancels the command, and the one that ends the process
	forwarded := make(chan os.Signal)
	signal.Notify(caught, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // under nohup(1), Notify would make a hangup count again
		signal.Notify(caught, syscall.SIGHUP)
	}
	go func() {
		first := <-caught
		CatchSIGPIPE() // for the rest of the process's life
		forwarded <- first
		for s := range caught {
			forwarded <- s
		}
	}()
	return forwarded
}

// withSignals returns a context that the first stop signal cancels. A second signal ends the process at once.
func withSignals(ctx context.Context, env Env) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if env.Signals == nil {
		return ctx, cancel
	}
	go func() {
		var stoppedAt time.Time
		for s := range env.Signals {
			isStopping := ctx.Err() != nil // also true if the context has ended without a signal
			if env.ignoresSignals != nil && env.ignoresSignals.Load() {
				continue
			}
			if isStopping {
				// A hangup never counts as the second signal, because a terminal that closes may send several.
				if s != syscall.SIGHUP && time.Since(stoppedAt) > duplicateSignalWindow {
					env.Exit(128 + signalNumber(s)) // as a shell reports death by a signal
					return
				}
				continue
			}
			if s == os.Interrupt && env.editing.Load() {
				continue // the terminal sends the interrupt key to both, but it is meant for the editor
			}
			stoppedAt = time.Now()
			cancel()
		}
	}()
	return ctx, cancel
}

// IgnoreSignals makes the command ignore stop signals from now on. A command calls it if its parent process decides
// when it stops, because Ctrl-C and systemd signal the parent and the child at once.
func (e Env) IgnoreSignals() { e.ignoresSignals.Store(true) }

// CatchSIGPIPE makes a write to a closed pipe return an error, instead of killing the process, until end is called. A
// command whose output goes to head(1) must still requeue its unacknowledged messages. Otherwise their order changes,
// and a quorum queue counts a delivery against its limit.
func CatchSIGPIPE() (end func()) {
	neverRead := make(chan os.Signal, 1)
	signal.Notify(neverRead, syscall.SIGPIPE) // not signal.Ignore, which a child such as an editor would inherit
	return func() { signal.Stop(neverRead) }
}

func signalNumber(s os.Signal) int {
	if n, ok := s.(syscall.Signal); ok {
		return int(n)
	}
	return int(syscall.SIGINT)
}
