package sidecar

import (
	"context"
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// ProgramQueueConfig describes one queue of a [Program]. Its fields mean what those of [WorkerConfig] do.
type ProgramQueueConfig struct {
	Name               string
	Concurrency, Batch int
	BatchWait, Timeout time.Duration
	Reply              bool
	Publisher          *Publisher

	// Stopping is closed once the consumer has been told to stop.
	Stopping <-chan struct{}
}

type programQueue struct {
	program *Program
	cfg     ProgramQueueConfig
	name    []byte                 // as JSON
	calls   *batching.Queue[*call] // nil without batches
}

// Handler returns the handler of a queue, which works until the program has ended.
func (p *Program) Handler(cfg ProgramQueueConfig) Handler {
	q := &programQueue{program: p, cfg: cfg}
	q.name, _ = json.Marshal(cfg.Name) // a string cannot fail
	if cfg.Batch > 0 {
		q.calls = batching.New[*call](cfg.Batch, cfg.BatchWait)
		for range cfg.Concurrency {
			go q.sendBatches()
		}
	}
	return q.handle
}

func (q *programQueue) sendBatches() {
	for {
		calls := q.calls.Next(context.Background(), q.program.ended)
		if calls == nil {
			return
		}
		q.program.roundTrip(q.name, calls, handlercall.BatchTimeout(calls[0].ctx, q.cfg.Timeout))
	}
}

func (q *programQueue) handle(ctx context.Context, m *holdfast.Message) (*holdfast.Reply, error) {
	c := &call{ctx: ctx, message: m, result: make(chan callResult, 1)}
	for ctx.Err() == nil {
		c.encode()
		switch e := q.send(c); {
		case e.response != nil:
			return c.outcome(e.response, q.cfg.Reply, q.cfg.Publisher)
		case e.err != nil:
			return nil, retry.outcome(e.err, 0)
		}
		if _, ended := q.program.Unanswered(); ended != nil {
			<-q.cfg.Stopping // or the message would come straight back
			return nil, handlercall.ErrNotStarted
		}
	}
	return nil, hold.outcome(errWorkerWaitEnded, 0)
}

func (q *programQueue) send(c *call) callResult {
	if q.calls == nil {
		q.program.roundTrip(q.name, []*call{c}, q.cfg.Timeout)
		return <-c.result
	}
	queue := q.calls.Fresh
	if c.repeated || batching.IsAlone(c.ctx) || handlercall.IsNearCrashLimit(c.ctx) {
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
