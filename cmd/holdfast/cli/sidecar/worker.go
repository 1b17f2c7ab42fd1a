package sidecar

import (
	"cmp"
	"context"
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
// stdin, and print a verdict for each message. docs/reference/formats.md has the protocol.
type WorkerConfig struct {
	ExecConfig

	// Processes is how many workers run at once. Each works on one line at a time.
	Processes int

	// Batch is the most messages in one line, which is then a JSON array. With 0, a line has one message and no array.
	// BatchWait is how long the first message of a batch waits for others.
	Batch     int
	BatchWait time.Duration

	// Timeout is how long a worker may take for a line, and StartTimeout how long it may take to get ready.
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
// goes to the next worker within the same call of Handle. So a message spends no attempt on a neighbour in its batch,
// or on a worker that was about to exit. Returning [holdfast.Suspect] for a whole batch would cost each innocent
// message two attempts, which may be all that it has.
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
	err       error         // the outage: set while no worker is ready and a start has failed
	down      chan struct{} // closed while err is set
	downSince time.Time     // non-zero while err is set, and from NewWorkers until the first worker is ready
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
		down, outageErr := w.state()
		var outageWaitOver <-chan time.Time
		if outageErr != nil {
			left := w.remainingOutageWait(c)
			if left <= 0 {
				// The message goes back without spending an attempt, and the consumer pauses until w.probe passes.
				return nil, holdfast.Await(hold.outcome(outageErr, noWait), w.probe)
			}
			down = nil // it is closed, and would end the wait at once
			outageWaitOver = time.After(left)
		}
		c.encode() // early, while the workers are still busy with other messages
		select {
		case w.queueFor(c) <- c:
			result := <-c.result
			if result.response != nil {
				c.reportInboxUse(result.response.Inbox)
			}
			switch {
			case result.response != nil && result.response.reportsOutage() && c.outages < w.cfg.Processes:
				// The worker says that a dependency is down. It may only have had a dead connection, and is now
				// replaced. So may each other worker, so the call is repeated once for each before the outage counts.
				c.outages++
			case result.response != nil:
				return c.outcome(result.response, w.cfg.Reply, w.cfg.Publisher)
			case errors.Is(result.err, handlercall.ErrNotStarted):
				return nil, result.err // unchanged, so that the consumer returns the message to the broker
			case result.err != nil:
				return nil, retry.outcome(result.err, noWait)
			}
			// After an outage or an empty result, the loop queues c again.
		case <-down:
		case <-outageWaitOver:
		case <-ctx.Done():
		}
	}
	return nil, w.waitEndedError(ctx, c)
}

// queueFor returns the channel from which the workers take c. Calls on Fresh are batched together. A call on Repeated
// gets a batch of its own, so that a worker's death can be blamed on it.
func (w *Workers) queueFor(c *call) chan<- *call {
	if c.repeated || batching.NeedsOwnBatch(c.ctx) {
		return w.calls.Repeated
	}
	return w.calls.Fresh
}

// waitEndedError returns the handler's error for a call whose context has ended without a verdict. The message is not
// to blame, so it is held: it comes back later, without spending an attempt. If it has timed out because the workers
// start too slowly, the consumer also pauses.
func (w *Workers) waitEndedError(ctx context.Context, c *call) error {
	held := hold.outcome(errWorkerWaitEnded, noWait)
	timedOutUnread := !c.repeated && errors.Is(cancelReason(ctx), errTimeout) // repeated: a worker has read it
	if timedOutUnread && w.checkSomeWorkerReady(ctx) != nil {
		return holdfast.Await(held, w.checkSomeWorkerReady) // the next message would wait in vain, too
	}
	return held
}

// checkSomeWorkerReady fails while no worker is ready. Unlike probe, it also fails while the workers are still
// starting.
func (w *Workers) checkSomeWorkerReady(context.Context) error {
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
	outageBegan := cmp.Or(w.AwaySince(), time.Now()) // AwaySince is zero if the outage has just ended
	return w.outageWait - time.Since(outageBegan)
}

// state returns a channel that is closed when an outage begins. During an outage, err says why no worker can start.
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

// probe fails while no worker can start. It only reads the state, because a start may take longer than a probe is
// given.
func (w *Workers) probe(context.Context) error {
	_, err := w.state()
	return err
}

// updateReadiness adds change to the number of ready workers, and begins or ends the outage. err says why a worker
// could not start, or is nil.
func (w *Workers) updateReadiness(change int, err error) {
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
