package consumecmd

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/sidecar"
)

const (
	// parentPoll is how often the sidecar checks that its parent process is still there.
	parentPoll = time.Second

	// maxAttachWait is how long a program's start waits for its queues, if the broker neither answers nor refuses.
	maxAttachWait = 5 * time.Second

	// After the program has crashed, the sidecar takes up to crashStopTime to settle the messages that the program was
	// not working on. They count as settled once no message has arrived for crashQuietTime, and only the program's
	// unanswered messages are in flight.
	crashStopTime  = 3 * time.Second
	crashQuietTime = 300 * time.Millisecond
)

// programWatcher starts the exchange with the parent program, and ends the sidecar when that program ends.
type programWatcher struct {
	*parentProgram
	consumers consumers
	grace     time.Duration // --grace
	logger    *slog.Logger
	stop      func()         // begins the consumers' graceful stop
	exit      func(code int) // ends this process at once
}

// start works in the background. Call end when the consumers have stopped.
func (w programWatcher) start() (end func()) {
	cmdutil.CatchSIGPIPE() // never undone, because the reader of our stderr may die with the program
	ctx, cancel := context.WithCancel(context.Background())
	w.ReportStarted()
	if len(w.consumers.list) == 0 { // a program that only publishes has no queue to wait for
		w.ReportAttached()
	}
	cfg := sidecar.ProgramConfig{Publisher: w.publisher, Replier: w.replier, Stop: w.stop, Health: w.consumers.programHealth}
	if log, isTerminal := w.logger.Handler().(terminalLog); isTerminal {
		cfg.ShowsFailure = log.decideWhoPrintsTraces
	}
	graceOver := make(chan struct{})
	cfg.GraceOver = graceOver
	go func() {
		select {
		case <-w.stopping:
		case <-ctx.Done(): // the consumers have ended by themselves
		}
		time.AfterFunc(w.grace, func() { close(graceOver) })
	}()
	finishExchange := w.Start(cfg)
	attachTimer := time.AfterFunc(maxAttachWait, func() { w.reportAway(errors.New("not all queues are attached yet")) })
	var watching sync.WaitGroup
	watching.Go(func() { w.watch(ctx) })
	return func() {
		cancel()
		attachTimer.Stop()
		watching.Wait()
		if n := finishExchange(); n > 0 {
			w.logger.Error("holdfast: the program may not have heard of its last parked messages; holdfast parked lists them", "messages", n)
		}
		w.End(context.Canceled)
	}
}

func (w programWatcher) watch(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.Ended():
			w.endAfterProgram()
			return
		case <-time.After(parentPoll):
			// The end of stdin is not enough: a process that the program has forked may keep it open.
			if os.Getppid() != w.parentPID {
				w.End(sidecar.ErrProgramEnded)
			}
		}
	}
}

// endAfterProgram ends the sidecar after its program has ended. It begins an ordinary stop, which returns the waiting
// messages to the broker.
//
// If the program has left messages unanswered, one of them may have crashed it. They must stay unsettled, so that each
// counts a crash, and the consumer gives up on it after too many. At the end of the grace period, the stop would return
// them without that count. So the process exits before then.
func (w programWatcher) endAfterProgram() {
	unanswered, why := w.Unanswered()
	if unanswered == 0 {
		w.stop()
		return
	}
	w.logger.Error("holdfast: the program has left messages without a verdict; each counts a crash", "messages", unanswered, "error", why)
	if w.grace > 0 {
		w.stop()
		w.awaitOthersSettled(unanswered, time.After(min(w.grace/2, crashStopTime)))
	}
	if errors.Is(why, sidecar.ErrProgramStuck) {
		w.killProgram()
	}
	w.exit(1)
}

// awaitOthersSettled waits until only the unanswered messages are in flight and no new ones arrive, or until timeout
// fires.
func (w programWatcher) awaitOthersSettled(unanswered int, timeout <-chan time.Time) {
	for {
		before := w.consumers.counters()
		select {
		case <-timeout:
			return
		case <-time.After(crashQuietTime):
		}
		var inFlight, newlyReceived int64
		for i, now := range w.consumers.counters() {
			inFlight += now.InFlight
			newlyReceived += now.Received - before[i].Received
		}
		if newlyReceived == 0 && inFlight <= int64(unanswered) {
			return
		}
	}
}

// killProgram kills the parent process, but only if that is the program itself, and not a shell or a wrapper in
// between.
func (w programWatcher) killProgram() {
	if w.statedPID != strconv.Itoa(os.Getppid()) {
		return
	}
	process, err := os.FindProcess(w.parentPID)
	if err == nil {
		err = process.Kill()
	}
	if err != nil {
		w.logger.Error("holdfast: the program cannot be killed", "error", err)
	}
}
