package sidecar

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
)

const (
	// A worker that cannot start is started again after firstRestart, doubling to lastRestart.
	firstRestart = 100 * time.Millisecond
	lastRestart  = 5 * time.Second

	// batchPatience outlasts what a dead worker usually leaves behind: a lock, a lease, a port in TIME_WAIT.
	batchPatience = 2 * time.Minute

	// fullBatch is the size of the bodies from which a batch takes no more: it is one line in memory.
	fullBatch = 16 << 20
)

// WorkerConfig describes processes that stay alive. docs/worker.md has their protocol.
type WorkerConfig struct {
	ExecConfig

	// Processes is how many run side by side. Each works on one line at a time.
	Processes int

	// Batch is the most messages in a line, which then is an array. 0 means one message and no array.
	// BatchWait is how long the first message of a batch waits for others.
	Batch     int
	BatchWait time.Duration

	// Timeout is how long a worker may take for a line, and StartTimeout how long to get ready.
	// The consumer's own timeout should be much longer, because a message also waits for its worker.
	Timeout, StartTimeout time.Duration

	// Logger gets the workers' output.
	Logger *slog.Logger
}

// Workers hands messages to processes that stay alive, and replaces those that end.
//
// A message fails for the death of a worker only if the worker had read it, and had no other.
// Otherwise it goes to the next worker within the same try. So it spends no attempt on a neighbour
// in its batch, or on a worker that was about to exit. Refused: [holdfast.Suspect] for a whole
// batch, which costs each innocent message two attempts, and parks it if the ladder is short.
type Workers struct {
	cfg WorkerConfig
	env []string

	// settled is how long an idle worker must live for its start to count as a success.
	settled time.Duration

	// patience is how long the rest of a batch waits while no worker can start.
	patience time.Duration

	fresh, repeated chan *call    // a repeated call gets a line of its own
	gathering       chan struct{} // has room for one: workers that gathered at once would each get half a batch

	mu    sync.Mutex
	ready int           // how many workers are ready
	err   error         // set while no worker is ready and a start has failed
	down  chan struct{} // closed while err is set
	since time.Time     // set while err is, and until the first worker is ready
}

// call is a message on its way to a worker.
type call struct {
	ctx      context.Context
	came     time.Time
	message  *holdfast.Message
	repeated bool        // a worker has read it, and died
	unwatch  func() bool // after this, the end of ctx kills no worker
	ended    chan ending // has room for one
}

// ending is what a worker made of a call: an answer, a failure, or neither if the call must go to another.
type ending struct {
	answer *answer
	err    error
}

// hadItsChance reports whether c is to blame if the worker that got it at sent has no verdict. It is not if
// the sidecar stops, or if it has spent most of its time waiting for that worker.
func (c *call) hadItsChance(sent time.Time) bool {
	return c.ctx.Err() == nil || errors.Is(cutOff(c.ctx), errTimeout) && time.Since(sent) > sent.Sub(c.came)
}

func (c *call) end(e ending) {
	c.unwatch()
	c.ended <- e
}

// place is what one worker hands on to the next.
type place struct {
	// doubt is set if a worker said that it was ready, and then failed. The next ones must first stay
	// alive for a while. Otherwise each start would end the outage, and each new outage can cost a lap.
	doubt bool

	// left is a call that a worker read while it was leaving. It is the first line of the next one,
	// which has no such excuse. Any other worker may be leaving, too.
	left *call
}

// leave keeps c for the next worker, or until its context ends.
func (at *place) leave(c *call) {
	c.unwatch()
	at.left, c.unwatch = c, context.AfterFunc(c.ctx, func() { c.ended <- ending{} })
}

// take returns the call that was left, if it still waits.
func (at *place) take() []*call {
	c := at.left
	if at.left = nil; c == nil || !c.unwatch() {
		return nil
	}
	return []*call{c}
}

// NewWorkers starts nothing: [Workers.Start] does.
func NewWorkers(cfg WorkerConfig) (*Workers, error) {
	if strings.TrimSpace(cfg.Command) == "" {
		return nil, errNoCommand
	}
	return &Workers{
		cfg: cfg, env: inherited(os.Environ(), cfg.Without), settled: lastRestart, patience: batchPatience,
		fresh: make(chan *call), repeated: make(chan *call), gathering: make(chan struct{}, 1), down: make(chan struct{}),
		since: time.Now(),
	}, nil
}

// Start starts the workers, and does not wait for them. Call stop when no handler runs any more.
// It returns when all workers have exited.
func (w *Workers) Start() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var places sync.WaitGroup
	for range w.cfg.Processes {
		places.Go(func() { w.keep(ctx) })
	}
	return func() {
		cancel()
		places.Wait()
	}
}

// Handle is the [Handler]. While no worker can start, it awaits one.
func (w *Workers) Handle(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error) {
	c := &call{ctx: ctx, came: time.Now(), message: m, ended: make(chan ending, 1)}
	for ctx.Err() == nil {
		down, err := w.state()
		var late <-chan time.Time
		if err != nil {
			left := w.patienceWith(c)
			if left <= 0 {
				return nil, holdfast.Await(hold.outcome(err, 0), w.there)
			}
			down, late = nil, time.After(left)
		}
		calls := w.fresh
		if c.repeated {
			calls = w.repeated
		}
		select {
		case calls <- c:
			switch e := <-c.ended; {
			case e.answer != nil:
				return e.answer.result(m, w.cfg.Reply)
			case e.err != nil:
				return nil, retry.outcome(e.err, 0)
			}
		case <-down:
		case <-late:
		case <-ctx.Done():
		}
	}
	return nil, hold.outcome(errNoTime, 0)
}

// patienceWith returns how much longer c stays while no worker can start. Only we know that the rest of a batch
// must run alone. From the broker it would come back as a batch, with the message that kills the worker.
func (w *Workers) patienceWith(c *call) time.Duration {
	if !c.repeated || w.cfg.Batch == 0 {
		return 0
	}
	return w.patience - time.Since(cmp.Or(w.AwaySince(), time.Now()))
}

var errNoTime = errors.New("the message has waited too long for a worker, or the sidecar stops")

func (w *Workers) state() (down <-chan struct{}, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.down, w.err
}

// AwaySince returns since when no worker can work, or zero. Replacing a worker that has ended does not count.
func (w *Workers) AwaySince() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.since
}

// there is the probe of an outage. It starts nothing, because a start may take longer than a probe.
func (w *Workers) there(context.Context) error {
	_, err := w.state()
	return err
}

// count records that a worker is ready (+1) or no longer is (-1), and err if one could not start.
func (w *Workers) count(change int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ready += change; w.ready > 0 {
		w.since = time.Time{}
	}
	switch {
	case w.ready > 0 && w.err != nil:
		w.err, w.down = nil, make(chan struct{})
	case w.ready == 0 && w.err == nil && err != nil:
		w.err = fmt.Errorf("no worker can start: %w", err)
		w.since = cmp.Or(w.since, time.Now())
		close(w.down)
	}
}

// keep runs one worker after another, until ctx ends.
func (w *Workers) keep(ctx context.Context) {
	for wait, at := time.Duration(0), new(place); ; {
		err := w.run(ctx, at)
		if err == nil && ctx.Err() == nil {
			wait, at.doubt = 0, false
			continue
		}
		for _, c := range at.take() {
			c.end(ending{})
		}
		if ctx.Err() != nil {
			return
		}
		wait = min(max(2*wait, firstRestart), lastRestart)
		w.count(0, err)
		w.cfg.Logger.Warn("holdfast: a worker could not start", "error", err, "wait", wait)
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
	}
}

// run serves one worker to its end. It returns an error if the worker never got to work.
func (w *Workers) run(ctx context.Context, at *place) error {
	p, err := startProcess(w.cfg.Command, w.env, w.cfg.Logger)
	if err != nil {
		return err
	}
	defer p.stop()
	if err := p.awaitReady(ctx, w.cfg.StartTimeout); err != nil {
		return err
	}
	if at.doubt {
		select {
		case <-time.After(w.settled):
		case <-p.over:
			at.doubt = !p.quit
			return p.err
		case <-ctx.Done():
			return nil
		}
	}
	w.count(+1, nil)
	defer w.count(-1, nil)
	worked := w.serve(ctx, p, at)
	switch {
	case ctx.Err() != nil:
		return nil
	case errors.Is(p.err, context.Canceled): // see cutOff
		p.log.Warn("holdfast: a busy worker was killed, because the grace period is over")
		return nil
	case !worked:
		at.doubt = !p.quit
		return p.err
	}
	p.log.Warn("holdfast: a worker has ended; another takes its place", "error", p.err)
	return nil
}

// serve gives p one line after another, until p or ctx ends. It reports whether p has read any,
// or has lived for a while without getting one.
func (w *Workers) serve(ctx context.Context, p *process, at *place) (worked bool) {
	for began := time.Now(); ; {
		calls := at.take()
		if calls == nil {
			calls = w.gather(ctx, p)
		}
		if calls == nil {
			return worked || time.Since(began) >= w.settled
		}
		sent := time.Now()
		unanswered, seen := p.ask(calls, w.cfg.Batch > 0, w.cfg.Timeout)
		for _, c := range unanswered {
			guilty := seen && len(calls) == 1 && c.hadItsChance(sent)
			c.repeated = c.repeated || seen
			switch {
			case !guilty:
				c.end(ending{})
			case worked && p.quit:
				at.leave(c) // Node reads ahead, even while it cleans up to exit
			default:
				c.end(ending{err: p.err})
			}
		}
		worked = worked || seen
		if len(unanswered) > 0 {
			return worked
		}
	}
}

// gather waits for the calls of p's next line. It returns none if p or ctx ends first.
func (w *Workers) gather(ctx context.Context, p *process) []*call {
	select {
	case w.gathering <- struct{}{}:
		defer func() { <-w.gathering }()
	case <-p.over:
		return nil
	case <-ctx.Done():
		return nil
	}
	select {
	case c := <-w.repeated: // first: they take up the room of a batch, which would wait in vain to get full
		return []*call{c}
	default:
	}
	select {
	case c := <-w.fresh:
		return w.fill(c)
	case c := <-w.repeated:
		return []*call{c}
	case <-p.over:
		return nil
	case <-ctx.Done():
		return nil
	}
}

// fill makes a batch that begins with first.
func (w *Workers) fill(first *call) []*call {
	calls, size := []*call{first}, len(first.message.Body)
	for over := time.After(w.cfg.BatchWait); len(calls) < w.cfg.Batch && size < fullBatch; {
		select {
		case c := <-w.fresh:
			calls, size = append(calls, c), size+len(c.message.Body)
		case <-over:
			return calls
		case <-first.ctx.Done():
			return calls
		}
	}
	return calls
}
