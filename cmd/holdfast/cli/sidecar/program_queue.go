package sidecar

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// ProgramQueueConfig describes one queue of a [Program]. Concurrency is how many messages or batches the program gets
// at once. Batch, BatchWait, Timeout, Reply and Publisher are as in [WorkerConfig].
type ProgramQueueConfig struct {
	Name               string
	Concurrency, Batch int
	BatchWait, Timeout time.Duration
	Reply              bool
	Publisher          *Publisher

	// These are used if the program answers some messages as requests (program_request.go). ReplyTo lists the queues to
	// which replies may go, as in [holdfast.ConsumerConfig].
	ReplyTo []string
	Logger  *slog.Logger

	// HealthCheck is the check whose failure pauses the consumer, or nil.
	HealthCheck Probe

	// Stopping is closed once the consumer has been told to stop.
	Stopping <-chan struct{}
}

// admissionPoll is how often admit checks again whether a waiting message may run.
const admissionPoll = time.Second

var errStillRunning = errors.New("an earlier call with this message has not ended")

// ProgramQueue passes the messages of one queue to a [Program].
type ProgramQueue struct {
	program    *Program
	cfg        ProgramQueueConfig
	nameAsJSON []byte
	calls      *batching.Queue[*call] // collects the batches; nil without them
	slots      chan struct{}          // a semaphore, with an entry for each running invocation of the program's handler
	liveness   *programLiveness
	begun      begunRequests // recent requests that the program has begun, to recognize their redeliveries
	late       lateVerdicts
}

// Queue adds a queue, which works until the program has ended.
func (p *Program) Queue(cfg ProgramQueueConfig) *ProgramQueue {
	q := &ProgramQueue{
		program: p, cfg: cfg, slots: make(chan struct{}, cfg.Concurrency),
		liveness: &programLiveness{program: p, queue: cfg.Name, healthCheck: cfg.HealthCheck},
	}
	q.nameAsJSON, _ = json.Marshal(cfg.Name) // a string cannot fail
	if cfg.Batch > 0 {
		q.calls = batching.New[*call](cfg.Batch, cfg.BatchWait)
		for range cfg.Concurrency {
			go q.sendBatches()
		}
	}
	return q
}

// CheckError is [Program.CheckError].
func (q *ProgramQueue) CheckError() error { return q.program.CheckError() }

// Broken returns why a restart could cure the program, or "". It quotes no error.
func (q *ProgramQueue) Broken() string { return q.liveness.reason() }

// sendBatches runs one batch after another, until the program ends.
func (q *ProgramQueue) sendBatches() {
	for {
		calls := q.calls.Next(context.Background(), q.program.ended)
		if calls == nil {
			return
		}
		if calls[0].repeated && batching.MustGiveBack(calls[0].ctx) {
			// This message is from a failed batch, and would now run alone. But MustGiveBack says that every call hangs
			// at present, so the consumer returns the message to the broker instead.
			calls[0].result <- callResult{err: handlercall.ErrNotStarted}
			continue
		}
		q.runInSlot(calls, handlercall.BatchTimeout(calls[0].ctx, q.cfg.Timeout))
	}
}

// Handle is the [Handler].
func (q *ProgramQueue) Handle(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error) {
	if firstDelivery := q.begun.find(m); firstDelivery != nil { // m is a redelivered request, which must not run twice
		return nil, firstDelivery.awaitOutcome(ctx.Done())
	}
	c := &call{ctx: ctx, message: m, result: make(chan callResult, 1)}
	reply, err := q.run(c)
	return reply, q.answerCaller(c, err)
}

// run sends c to the program until it has a verdict or an error, and returns the handler's result.
func (q *ProgramQueue) run(c *call) (*holdfast.Reply, error) {
	for c.ctx.Err() == nil {
		if err := q.admit(c); err != nil {
			return nil, err
		}
		if c.mayHaveRun() {
			if resp := q.late.take(c); resp != nil {
				return c.outcome(resp, q.cfg.Reply, q.cfg.Publisher)
			}
		}
		c.encode()
		switch result := q.send(c); {
		case result.response != nil:
			q.liveness.record(c, result.response)
			return c.outcome(result.response, q.cfg.Reply, q.cfg.Publisher)
		case errors.Is(result.err, handlercall.ErrNotStarted):
			return nil, result.err
		case result.err != nil:
			return nil, retry.outcome(result.err, noWait)
		}
		// An empty result means that c should be sent again, unless the program has ended.
		if _, endReason := q.program.Unanswered(); endReason != nil {
			// Wait for the consumer's stop. If the message went back sooner, the broker would redeliver it to us at
			// once.
			<-q.cfg.Stopping
			return nil, handlercall.ErrNotStarted
		}
	}
	return nil, hold.outcome(errWorkerWaitEnded, noWait)
}

// admit waits until c may be sent. It waits while a part of the program is dead, such as its thread pool, and while the
// program still runs an earlier delivery of the same message. If admit gives up, it returns the handler's error.
func (q *ProgramQueue) admit(c *call) error {
	for {
		var earlierEnded <-chan struct{}
		var earlierHangs bool
		if c.mayHaveRun() {
			earlierEnded, earlierHangs = q.program.findRunningCall(q, c.message)
		}
		switch {
		case earlierHangs: // the earlier call may never end, so the message comes back later
			return busy.outcome(errStillRunning, noWait)
		case earlierEnded == nil && q.liveness.waitBefore(c) <= 0:
			return nil
		}
		select {
		case <-earlierEnded:
		case <-time.After(admissionPoll):
		case <-q.cfg.Stopping:
			return handlercall.ErrNotStarted
		case <-c.ctx.Done():
			return hold.outcome(errWorkerWaitEnded, noWait)
		}
	}
}

// runInSlot takes a slot and runs the calls in one invocation. The consumer already limits the concurrency, so a slot
// is free unless hung invocations have taken some.
func (q *ProgramQueue) runInSlot(calls []*call, timeout time.Duration) {
	stopping := q.cfg.Stopping
	if len(q.slots) < cap(q.slots) {
		// A stop lets the handlers that have begun finish, so it must not win the select against a free slot.
		stopping = nil
	}
	var result callResult
	select {
	case q.slots <- struct{}{}:
		q.program.roundTrip(q, calls, timeout)
		return
	case <-stopping:
		result.err = handlercall.ErrNotStarted
	case <-calls[0].ctx.Done():
	}
	for _, c := range calls {
		c.result <- result
	}
}

// lastAttemptTimedOut reports whether the last attempt of m ended with a timeout. After a timeout, each message of a
// batch should run again alone, but it cannot while that batch still hangs in the program. So the sidecar of the
// restarted program recognizes such a message by its recorded error, and gives it a batch of its own.
func lastAttemptTimedOut(m *holdfast.Message) bool {
	lastError, _ := m.Headers[broker.HeaderError].(string)
	return strings.Contains(lastError, errTimeout.Error())
}

// send runs c once, alone or in a batch, and waits for its result.
func (q *ProgramQueue) send(c *call) callResult {
	if q.calls == nil {
		q.runInSlot([]*call{c}, q.cfg.Timeout)
		return <-c.result
	}
	queue := q.calls.Fresh // calls on Fresh are batched together, and each call on Repeated gets a batch of its own
	runsAlone := c.repeated || lastAttemptTimedOut(c.message) || batching.NeedsOwnBatch(c.ctx) || handlercall.IsNearCrashLimit(c.ctx)
	if runsAlone {
		queue = q.calls.Repeated
	}
	select {
	case queue <- c:
		return <-c.result
	case <-q.program.ended:
	case <-c.ctx.Done():
	}
	return callResult{}
}
