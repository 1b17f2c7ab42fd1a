package sidecar

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

const (
	// A worker that cannot start is started again after minRestartDelay. The delay doubles up to maxRestartDelay.
	minRestartDelay = 100 * time.Millisecond
	maxRestartDelay = 5 * time.Second

	// batchOutageWait is the default of Workers.outageWait. It outlasts what a dead worker usually leaves behind to
	// block the next start: a lock, a lease, or a port in TIME_WAIT.
	batchOutageWait = 2 * time.Minute
)

// WorkerConfig describes workers: child processes that stay alive, read each message or batch as a line of JSON from
// stdin, and print a verdict for each message. docs/consume/workers.md has the protocol.
type WorkerConfig struct {
	ExecConfig

	// Processes is how many workers run at once. Each works on one line at a time.
	Processes int

	// Batch is the most messages in one line, which is then a JSON array. With 0, a line has one message and no array.
	// BatchWait is how long the first message of a batch waits for others.
	Batch     int
	BatchWait time.Duration

	// Timeout is how long a worker may take for a line, and StartTimeout how long to get ready.
	// The consumer's own timeout should be much longer, because a message also waits for its worker.
	Timeout, StartTimeout time.Duration

	// The workers' other output goes to Logger, or unchanged to RawOutput if that is set.
	Logger    *slog.Logger
	RawOutput io.Writer

	// Publisher sends the messages that a worker attaches to its verdict. It may be nil.
	Publisher *Publisher
}

// Workers is a pool of worker processes. [Workers.Handle] puts each message on a queue, from which the next free worker
// takes it, and a worker that ends is replaced (worker_slot.go). While no worker can start, the pool has an outage, and
// the consumer pauses.
//
// A worker's death fails a message only if the worker had read that message, and had no other. Otherwise the message
// goes to the next worker within the same call of Handle. So it spends no attempt because of another message in its
// batch, or of a worker that was about to exit. Returning [holdfast.Suspect] for a whole batch would cost each innocent
// message two attempts, and park it if the backoff schedule is short.
type Workers struct {
	cfg WorkerConfig
	env []string // what the workers inherit from the sidecar

	// minUptime is how long an idle worker must live for its start to count as a success.
	minUptime time.Duration

	// outageWait is how long the messages of a batch that has killed its worker wait while no new worker can start.
	outageWait time.Duration

	calls *batching.Queue[*call]

	mu        sync.Mutex
	ready     int           // how many workers are ready
	err       error         // set while no worker is ready and a start has failed
	down      chan struct{} // closed while err is set
	downSince time.Time     // non-zero while err is set, and from NewWorkers until the first worker is ready
}

// call is one message on its way to a worker or a [Program], for the length of one call of the [Handler]. It may be
// sent more than once, as when its worker dies.
type call struct {
	ctx      context.Context // the handler's
	arrived  time.Time
	message  *holdfast.Message
	repeated bool            // it was sent before, but its worker died or its batch was cancelled; now it runs alone
	shared   bool            // it was last sent in a batch with other messages
	outages  int             // how many workers have answered it with the verdict outage
	unwatch  func() bool     // stops the function that waits for the end of ctx, such as to kill the worker
	result   chan callResult // buffered; gets one result each time that the call is queued

	replies       lastReplies // used if a program answers the message as a request
	publishFailed bool        // the verdict was done, but the messages attached to it were not all published

	// encode sets these for the next sending.
	id      string // the verdict repeats it
	request []byte // the message as JSON
}

// encode prepares the request, unless that is done. The id is random, because a worker may print a message's body. If
// ids were predictable, such a body could pass for the verdict of another message.
func (c *call) encode() {
	if c.request != nil {
		return
	}
	req := newWorkerRequest(rand.Text(), c.message)
	req.Redelivered = req.Redelivered || c.repeated || c.outages > 0
	req.Trace = traceOf(c.ctx)
	c.id, c.request = req.ID, req.encode()
}

// Bytes and Context implement [batching.Call].
func (c *call) Bytes() int               { return len(c.message.Body) }
func (c *call) Context() context.Context { return c.ctx }

// callResult is the result of sending a call once: a response or an error. If it has neither, the handler should send
// the call again.
type callResult struct {
	response *workerResponse
	err      error
}

// isToBlame reports whether c should fail if the worker that got it at the time sent gives no verdict. It should not if
// the worker was killed because the sidecar stops, or because c ran out of time after it had spent most of that waiting
// for a free worker.
func (c *call) isToBlame(sent time.Time) bool {
	return c.ctx.Err() == nil || errors.Is(cancelReason(c.ctx), errTimeout) && time.Since(sent) > sent.Sub(c.arrived)
}

func (c *call) finish(result callResult) {
	c.unwatch()
	c.result <- result
}

// workerSlot is one position in the pool, in which one worker process runs after another. It has the state that passes
// from each to the next.
type workerSlot struct {
	// unstable is set if a worker said that it was ready, and then failed before it had read a message. The next ones
	// count as ready only after Workers.minUptime. Otherwise each start would end the outage, and each new outage can
	// use up one of the holds that a message has before it is parked.
	unstable bool

	// carriedOver is a call that a worker read while it was exiting on purpose, and did not answer. The next worker of
	// this slot gets it as its first message, and a failure there counts. It does not go back to the pool, because any
	// other worker may be exiting too.
	carriedOver *call

	budget replacementBudget
}

// carryOver keeps c for the next worker. If the context of c ends first, c goes back to its handler.
func (slot *workerSlot) carryOver(c *call) {
	c.unwatch()
	slot.carriedOver, c.unwatch = c, context.AfterFunc(c.ctx, func() { c.result <- callResult{} })
}

// takeCarriedOver returns the call that was carried over, as a batch of one. It returns nil if no such call still
// waits.
func (slot *workerSlot) takeCarriedOver() []*call {
	c := slot.carriedOver
	slot.carriedOver = nil
	if c == nil || !c.unwatch() {
		return nil
	}
	return []*call{c}
}

// NewWorkers returns a pool that has no processes until [Workers.Start].
func NewWorkers(cfg WorkerConfig) (*Workers, error) {
	if strings.TrimSpace(cfg.Command) == "" {
		return nil, errNoCommand
	}
	return &Workers{
		cfg: cfg, env: inheritedEnv(os.Environ(), cfg.Without), minUptime: maxRestartDelay, outageWait: batchOutageWait,
		calls: batching.New[*call](cfg.Batch, cfg.BatchWait), down: make(chan struct{}),
		downSince: time.Now(),
	}, nil
}

// Start starts the workers, and does not wait for them. Call stop when no handler runs any more. stop returns when all
// workers have exited.
func (w *Workers) Start() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var slots sync.WaitGroup
	for range w.cfg.Processes {
		slots.Go(func() { w.supervise(ctx) })
	}
	return func() {
		cancel()
		slots.Wait()
	}
}

// Handle is the [Handler]. If no worker can start, its error makes the consumer pause until one is ready.
func (w *Workers) Handle(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error) {
	c := &call{ctx: ctx, arrived: time.Now(), message: m, result: make(chan callResult, 1)}
	for ctx.Err() == nil {
		down, err := w.state()
		var outageWaitOver <-chan time.Time
		if err != nil {
			left := w.remainingOutageWait(c)
			if left <= 0 {
				return nil, holdfast.Await(hold.outcome(err, 0), w.probe)
			}
			down = nil // it is closed, and would end the wait at once
			outageWaitOver = time.After(left)
		}
		c.encode() // early, while the workers are still busy with other messages
		select {
		case w.queueFor(c) <- c:
			switch result := <-c.result; {
			case result.response != nil && result.response.reportsOutage() && c.outages < w.cfg.Processes:
				// Try again: that worker may only have had a dead connection, and is now replaced. So may each other one.
				c.outages++
			case result.response != nil:
				return c.outcome(result.response, w.cfg.Reply, w.cfg.Publisher)
			case errors.Is(result.err, handlercall.ErrNotStarted):
				return nil, result.err
			case result.err != nil:
				return nil, retry.outcome(result.err, 0)
			}
		case <-down:
		case <-outageWaitOver:
		case <-ctx.Done():
		}
	}
	return nil, w.waitEndedError(ctx, c)
}

// queueFor returns the channel from which the workers take c. A call on Repeated gets a batch of its own.
func (w *Workers) queueFor(c *call) chan<- *call {
	if c.repeated || batching.NeedsOwnBatch(c.ctx) {
		return w.calls.Repeated
	}
	return w.calls.Fresh
}

// outcome turns the service's response into the handler's result. After the verdict done, it first publishes the
// messages attached to the verdict. A failure in a batch is marked as shared, since another message may have caused it.
func (c *call) outcome(resp *workerResponse, sendsReplies bool, publisher *Publisher) (*holdfast.Reply, error) {
	reply, err := resp.result(c.message, sendsReplies)
	if err != nil && c.shared {
		return nil, &batching.SharedError{Err: err}
	}
	if err == nil {
		err = publisher.publish(c.ctx, c.message, resp.Publications)
		c.publishFailed = err != nil
	}
	if err != nil {
		return nil, err
	}
	return reply, nil
}

// waitEndedError returns the handler's error for a call whose context has ended without a verdict. The message is not
// to blame, so it is held. If it has timed out because the workers start too slowly, the consumer also pauses.
func (w *Workers) waitEndedError(ctx context.Context, c *call) error {
	held := hold.outcome(errWorkerWaitEnded, 0)
	if !c.repeated && errors.Is(cancelReason(ctx), errTimeout) && w.probeReady(ctx) != nil {
		return holdfast.Await(held, w.probeReady) // the next message would wait in vain, too
	}
	return held
}

// probeReady fails while no worker is ready.
func (w *Workers) probeReady(context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ready == 0 {
		return errors.New("no worker is ready yet")
	}
	return nil
}

// remainingOutageWait returns how much longer c should wait here while no worker can start. Most calls do not wait, and
// go back to the broker. The exception is a batch that has killed its worker: only this process knows that its messages
// must now run alone. From the broker they would come back as a batch, and kill the next worker too.
func (w *Workers) remainingOutageWait(c *call) time.Duration {
	if !c.repeated || w.cfg.Batch == 0 {
		return 0
	}
	return w.outageWait - time.Since(cmp.Or(w.AwaySince(), time.Now()))
}

var errWorkerWaitEnded = errors.New("the message has waited too long for a worker, or the sidecar stops")

// state returns an error while no worker can start, and a channel that is closed once that is so.
func (w *Workers) state() (down <-chan struct{}, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.down, w.err
}

// AwaySince returns the time since which no worker can work, or zero. The short gap while a worker is replaced does not
// count.
func (w *Workers) AwaySince() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.downSince
}

// probe fails while no worker can start. It does not try a start itself, which may take longer than a probe may.
func (w *Workers) probe(context.Context) error {
	_, err := w.state()
	return err
}

// updateReady adds change to the number of ready workers, and begins or ends the outage. err says why a worker could
// not start, or is nil.
func (w *Workers) updateReady(change int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ready += change
	if w.ready > 0 {
		w.downSince = time.Time{}
	}
	switch {
	case w.ready > 0 && w.err != nil:
		w.err = nil
		w.down = make(chan struct{})
	case w.ready == 0 && w.err == nil && err != nil:
		w.err = fmt.Errorf("no worker can start: %w", err)
		w.downSince = cmp.Or(w.downSince, time.Now())
		close(w.down)
	}
}

// supervise runs one worker after another in one slot, until ctx ends. It backs off while they fail to start.
func (w *Workers) supervise(ctx context.Context) {
	for wait, slot := time.Duration(0), new(workerSlot); ; {
		err := w.run(ctx, slot)
		if err == nil && ctx.Err() == nil {
			wait = 0
			slot.unstable = false
			continue
		}
		for _, c := range slot.takeCarriedOver() {
			c.finish(callResult{}) // this slot has no worker for it
		}
		if ctx.Err() != nil {
			return
		}
		wait = min(max(2*wait, minRestartDelay), maxRestartDelay)
		w.updateReady(0, err)
		w.cfg.Logger.Warn("holdfast: a worker could not start", "error", err, "wait", wait)
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
	}
}

// run starts a worker, and gives it messages until it ends or must be replaced. It returns an error if the worker never
// got to work.
func (w *Workers) run(ctx context.Context, slot *workerSlot) error {
	p, err := startProcess(w.cfg, w.env)
	if err != nil {
		return err
	}
	defer p.stop()
	if err := p.awaitReady(ctx, w.cfg.StartTimeout); err != nil {
		return err
	}
	if slot.unstable {
		select {
		case <-time.After(w.minUptime):
		case <-p.exited:
			slot.unstable = !p.exitedCleanly
			return p.err
		case <-ctx.Done():
			return nil
		}
	}
	w.updateReady(+1, nil)
	defer w.updateReady(-1, nil)
	slot.budget.workerIsReady(time.Now())
	worked := w.serve(ctx, p, slot)
	switch {
	case ctx.Err() != nil:
		return nil
	case !slot.budget.replacedAt.IsZero(): // set by mustReplace
		p.log.Warn("holdfast: a worker's last messages have failed; another takes its place, in case one of them has broken it")
		return nil
	case p.reportedOutage.Load():
		p.log.Warn("holdfast: a worker has reported an outage; another takes its place once it is ready")
		return nil
	case errors.Is(p.err, context.Canceled): // see cancelReason
		p.log.Warn("holdfast: a busy worker was killed, because the grace period is over")
		return nil
	case !worked:
		slot.unstable = !p.exitedCleanly
		return p.err
	}
	p.log.Warn("holdfast: a worker has ended; another takes its place", "error", p.err)
	return nil
}

// serve gives p one message or batch after another, until p or ctx ends, or p must be replaced. It reports whether p
// has worked: it has read a message, or has stayed alive for minUptime without getting one.
func (w *Workers) serve(ctx context.Context, p *process, slot *workerSlot) (worked bool) {
	for began := time.Now(); ; {
		calls := slot.takeCarriedOver()
		if calls == nil {
			calls = w.calls.Next(ctx, p.exited)
		}
		if calls == nil {
			return worked || time.Since(began) >= w.minUptime
		}
		if calls[0].repeated && batching.MustGiveBack(calls[0].ctx) {
			// Every call hangs, so the consumer wants the rest of a failed batch back, to return it to the broker.
			calls[0].result <- callResult{err: handlercall.ErrNotStarted}
			continue
		}
		if slot.mustReplace(p, calls) {
			for _, c := range calls {
				c.result <- callResult{}
			}
			return true
		}
		sent := time.Now()
		unanswered, wasRead := p.roundTrip(calls, w.cfg.Batch > 0, w.cfg.Timeout)
		for _, c := range unanswered {
			slot.settleUnanswered(c, p, wasRead && c.noteUnanswered(sent, len(calls)), worked)
		}
		worked = worked || wasRead
		if len(unanswered) > 0 || p.reportedOutage.Load() {
			return worked
		}
	}
}

// settleUnanswered decides about a call that the dead worker p has left without a verdict. worked says that p had read
// an earlier message.
func (slot *workerSlot) settleUnanswered(c *call, p *process, toBlame, worked bool) {
	switch {
	case !toBlame:
		c.finish(callResult{})
	case worked && p.exitedCleanly:
		// A worker may exit after any verdict. It may have read c by accident: Node reads ahead even while it exits.
		slot.carryOver(c)
	default:
		c.finish(callResult{err: p.err})
	}
}

// noteUnanswered records that a worker has read c and given no verdict. It reports whether c is to blame.
func (c *call) noteUnanswered(sent time.Time, batchSize int) bool {
	toBlame := batchSize == 1 && c.isToBlame(sent)
	c.repeated = true
	return toBlame
}
