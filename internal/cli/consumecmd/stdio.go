package consumecmd

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/sidecar"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

const (
	// parentPoll is how often the sidecar checks that its parent process is still there.
	parentPoll = time.Second

	// awayAfter is how long a program's start waits for its queues, if the broker neither answers nor refuses.
	awayAfter = 5 * time.Second

	// After the program has crashed, the sidecar takes up to crashStopTime to settle the messages that the program was
	// not working on. It takes them for settled once no message has arrived for crashQuietTime, and only the unanswered
	// ones are in flight.
	crashStopTime  = 3 * time.Second
	crashQuietTime = 300 * time.Millisecond
)

// parentProgram is the process that has started the sidecar with --stdio, usually through the package for Python or
// Node. [sidecar.Program] exchanges the lines with it. This type adds its settings, and tells it how the start is
// going.
type parentProgram struct {
	*sidecar.Program
	parent        int             // our parent's process id at the start
	stopping      <-chan struct{} // closed when the consumers are told to stop
	awaitedEvents atomic.Int64    // how many events must still come before the start is complete; see awaitEvent
	awayOnce      sync.Once
	publisher     *sidecar.Publisher
	replier       *sidecar.Replier

	// These come from the program's first line.
	statedPID      string // its process id, which differs from parent if a shell or wrapper is in between
	protocol       string // "1", "2" or empty
	hasHealthCheck bool   // it can run a health check for the sidecar
	wantsParked    bool   // it wants a line for each parked message
}

// addFields adds the settings that only a program has.
func (p *parentProgram) addFields(fields settings.Fields) {
	fields["pid"] = func(v settings.Value) { p.statedPID = v.NumberText() }
	fields["health_check"] = func(v settings.Value) { p.hasHealthCheck = v.Bool() }
	fields["parked"] = func(v settings.Value) { p.wantsParked = v.Bool() }
	fields["protocol"] = func(v settings.Value) {
		p.protocol = v.NumberText()
		if p.protocol != "1" && p.protocol != "2" {
			v.Fail("must be 1 or 2: is the package newer than this binary?")
		}
	}
}

// hasProtocol2 reports whether there is a program, and it speaks the current protocol. p may be nil.
func (p *parentProgram) hasProtocol2() bool { return p != nil && p.protocol == "2" }

// refusedInput returns an error if the sidecar has stopped reading because the program wrote too long a line. The
// command must then fail, or its end would look like a normal stop. p may be nil.
func (p *parentProgram) refusedInput() error {
	if p == nil {
		return nil
	}
	if _, why := p.Unanswered(); errors.Is(why, sidecar.ErrLineTooLong) {
		return why
	}
	return nil
}

// reportAway tells the program once that its start should not wait for the broker. It does nothing once the start is
// complete.
func (p *parentProgram) reportAway(why error) {
	if p.hasProtocol2() && p.awaitedEvents.Load() > 0 {
		p.awayOnce.Do(func() { p.ReportAway(why) })
	}
}

// errOnlyMasked ends a sidecar that has done all that its program wanted.
var errOnlyMasked = errors.New("the program has only asked to mask a text")

// connectProgram connects to the program over stdin and stdout, and returns its settings. From then on, the command's
// other output goes to stderr.
func connectProgram(r *cmdutil.Runtime) (*parentProgram, []byte, error) {
	parent := os.Getppid()
	program, firstLine, err := sidecar.NewProgram(r.Stdin, r.Stdout)
	r.Stdout = r.Stderr
	if err == nil && program.AnswerMask(firstLine) {
		return nil, nil, errOnlyMasked
	}
	return &parentProgram{Program: program, parent: parent}, firstLine, err
}

// eventObserver calls its function for some kinds of event.
type eventObserver struct {
	kinds []holdfast.EventKind
	call  func()
}

func (o eventObserver) Observe(e holdfast.Event) {
	if slices.Contains(o.kinds, e.Kind) {
		o.call()
	}
}

// observeQueue adds a queue to those that the program's start waits for, and returns the observer for its consumer. The
// start waits until the consumer is attached. With --serve-required it also waits for serve's first answer, which
// pauses or resumes the consumer.
func (p *parentProgram) observeQueue(serveRequired bool) holdfast.Observer {
	attached := holdfast.Observers(p.awaitEvent(holdfast.EventAttached), holdfast.ObserverFunc(func(e holdfast.Event) {
		if e.Kind == holdfast.EventDetached {
			p.reportAway(e.Err)
		}
	}))
	if !serveRequired {
		return attached
	}
	return holdfast.Observers(attached, p.awaitEvent(holdfast.EventPaused, holdfast.EventResumed))
}

// awaitEvent returns an observer that must see an event of one of these kinds before the start is complete. When the
// last such observer has seen its event, the program is told.
func (p *parentProgram) awaitEvent(kinds ...holdfast.EventKind) holdfast.Observer {
	p.awaitedEvents.Add(1)
	return eventObserver{kinds: kinds, call: sync.OnceFunc(func() {
		if p.awaitedEvents.Add(-1) == 0 {
			p.ReportAttached()
		}
	})}
}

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
	if w.hasProtocol2() {
		w.ReportStarted()
	}
	if len(w.consumers.list) == 0 {
		w.ReportAttached()
	}
	cfg := sidecar.ProgramConfig{AnswersEveryCall: w.hasProtocol2(), Publisher: w.publisher, Replier: w.replier, Stop: w.stop, Health: w.consumers.programHealth}
	if log, isTerminal := w.logger.Handler().(terminalLog); isTerminal {
		cfg.ShowsFailure = log.showsFailure
	}
	finish := w.Start(cfg)
	away := time.AfterFunc(awayAfter, func() { w.reportAway(errors.New("not all queues are attached yet")) })
	var watching sync.WaitGroup
	watching.Go(func() { w.watch(ctx) })
	return func() {
		cancel()
		away.Stop()
		watching.Wait()
		finish()
		w.End(context.Canceled)
	}
}

func (w programWatcher) watch(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.Ended():
			w.followProgram()
			return
		case <-time.After(parentPoll):
			// The end of stdin is not enough: a process that the program has forked may keep it open.
			if os.Getppid() != w.parent {
				w.End(sidecar.ErrProgramEnded)
			}
		}
	}
}

// followProgram ends the sidecar after its program has ended. An ordinary stop returns to the broker the messages that
// the program did not have.
//
// The messages that it did have must count a crash, and so must stay unsettled. The end of the grace period would
// return them too, without that count. So if there are any, the process exits before then.
func (w programWatcher) followProgram() {
	unanswered, why := w.Unanswered()
	if unanswered == 0 {
		w.stop()
		return
	}
	w.logger.Error("holdfast: the program has left messages without a verdict; each counts a crash", "messages", unanswered, "error", why)
	if w.grace > 0 {
		w.stop()
		w.awaitOthers(unanswered, time.After(min(w.grace/2, crashStopTime)))
	}
	if errors.Is(why, sidecar.ErrProgramStuck) {
		w.killProgram()
	}
	w.exit(1)
}

// awaitOthers waits until only the unanswered messages are in flight and no new ones arrive, or until timeout fires.
func (w programWatcher) awaitOthers(unanswered int, timeout <-chan time.Time) {
	for {
		before := w.consumers.counters()
		select {
		case <-timeout:
			return
		case <-time.After(crashQuietTime):
		}
		var inFlight, received int64
		for i, now := range w.consumers.counters() {
			inFlight += now.InFlight
			received += now.Received - before[i].Received
		}
		if received == 0 && inFlight <= int64(unanswered) {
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
	process, err := os.FindProcess(w.parent)
	if err == nil {
		err = process.Kill()
	}
	if err != nil {
		w.logger.Error("holdfast: the program cannot be killed", "error", err)
	}
}
