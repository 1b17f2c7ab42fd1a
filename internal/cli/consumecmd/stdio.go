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
	parentPoll = time.Second

	// awayAfter is how long a program's start waits for a broker that neither answers nor refuses.
	awayAfter = 5 * time.Second

	// After a crash, the other messages get up to crashStopTime to be settled. They are once nothing has moved for crashQuietTime.
	crashStopTime  = 3 * time.Second
	crashQuietTime = 300 * time.Millisecond
)

// parentProgram is the other end of --stdio.
type parentProgram struct {
	*sidecar.Program
	parent        int             // our parent's process id at the start
	stopping      <-chan struct{} // closed when the consumers are told to stop
	awaitedEvents atomic.Int64
	awayOnce      sync.Once
	publisher     *sidecar.Publisher
	replier       *sidecar.Replier

	// From its first line.
	statedPID      string
	protocol       string
	hasHealthCheck bool
	wantsParked    bool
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

// hasProtocol2 is false for a nil p.
func (p *parentProgram) hasProtocol2() bool { return p != nil && p.protocol == "2" }

// refusedInput says why the sidecar has stopped reading from a program that still runs. p may be nil.
func (p *parentProgram) refusedInput() error {
	if p == nil {
		return nil
	}
	if _, why := p.Unanswered(); errors.Is(why, sidecar.ErrLineTooLong) {
		return why
	}
	return nil
}

// reportAway does nothing once all queues have been attached.
func (p *parentProgram) reportAway(why error) {
	if p.hasProtocol2() && p.awaitedEvents.Load() > 0 {
		p.awayOnce.Do(func() { p.ReportAway(why) })
	}
}

// errOnlyMasked ends a sidecar that has done all that its program wanted.
var errOnlyMasked = errors.New("the program has only asked to mask a text")

// connectProgram takes over stdout, and returns the program's settings.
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

// observeQueue returns the observer of one more queue. The first answer of a required serve pauses or resumes its consumer.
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

// awaitEvent delays the program's start until the observer has had an event of one of the kinds.
func (p *parentProgram) awaitEvent(kinds ...holdfast.EventKind) holdfast.Observer {
	p.awaitedEvents.Add(1)
	return eventObserver{kinds: kinds, call: sync.OnceFunc(func() {
		if p.awaitedEvents.Add(-1) == 0 {
			p.ReportAttached()
		}
	})}
}

// programWatcher ends the sidecar with its program.
type programWatcher struct {
	*parentProgram
	consumers consumers
	grace     time.Duration
	logger    *slog.Logger
	stop      func()
	exit      func(code int)
}

// start returns a function to call when the consumers have stopped.
func (w programWatcher) start() (end func()) {
	cmdutil.CatchSIGPIPE() // for good: the reader of our stderr may have died with the program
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
			if os.Getppid() != w.parent { // a process that it has forked keeps our stdin open
				w.End(sidecar.ErrProgramEnded)
			}
		}
	}
}

// followProgram begins an ordinary stop, which puts back the messages that the program did not have. If it had any, the
// process exits within the grace period, whose end would put those back too, without counting their crash.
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

func (w programWatcher) awaitOthers(unanswered int, late <-chan time.Time) {
	for {
		before := w.consumers.counters()
		select {
		case <-late:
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

// killProgram kills only a parent that has named itself, and so no shell or wrapper between us and the program.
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
