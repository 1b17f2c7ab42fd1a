package holdfast

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/batching"
	"github.com/holdfast-mq/holdfast/internal/brokertimeout"
)

// batchRunner joins the concurrent calls of an ordinary handler into calls of a BatchHandler. So the rest of the consumer
// knows only single messages.
type batchRunner struct {
	handler     BatchHandler
	classify    func(error) error
	timeout     time.Duration // of one call
	concurrency int
	queue       *batching.Queue[*batchCall]
}

// batchCall is a message that waits for its verdict.
type batchCall struct {
	ctx     context.Context
	message Message
	result  chan error // buffered
}

func (c *batchCall) Bytes() int            { return len(c.message.Body) }
func (c *batchCall) Done() <-chan struct{} { return c.ctx.Done() }

var (
	errRunAlone       = errors.New("the batch has timed out")
	errBatchWaitEnded = errors.New("the message has waited too long for its batch, or the consumer stops")
)

// newBatchRunner returns nil without a batch handler. Otherwise it rewrites cfg in terms of single messages.
func newBatchRunner(cfg *ConsumerConfig) *batchRunner {
	if cfg.Batch.Handler == nil {
		return nil
	}
	r := &batchRunner{
		handler: cfg.Batch.Handler, classify: cfg.Policy.Classify, timeout: cfg.Policy.Timeout, concurrency: cfg.Concurrency,
		queue: batching.New[*batchCall](cfg.Batch.Size, cfg.Batch.Wait),
	}
	cfg.Handler, cfg.Concurrency = r.handle, cfg.Concurrency*cfg.Batch.Size
	cfg.Policy.Timeout = batching.MessageTimeout(r.timeout, defaultTimeout, maxTimeout)
	return r
}

// start runs batches until ctx ends.
func (r *batchRunner) start(ctx context.Context) {
	for range r.concurrency {
		go func() {
			for ctx.Err() == nil {
				r.run(ctx, r.queue.Next(ctx, nil))
			}
		}()
	}
}

func (r *batchRunner) handle(ctx context.Context, m *Message) error {
	c := &batchCall{ctx: ctx, message: *m, result: make(chan error, 1)}
	for calls := r.queue.Fresh; ; calls = r.queue.Repeated {
		select {
		case calls <- c:
		case <-ctx.Done():
			return Hold(errBatchWaitEnded)
		}
		if err := <-c.result; err != errRunAlone { //nolint:errorlint // the methods of a handler's error may panic
			return err
		}
	}
}

// run gives each call a result.
func (r *batchRunner) run(ctx context.Context, calls []*batchCall) {
	if calls = dropEnded(calls); len(calls) == 0 {
		return
	}
	timedOut, err := r.call(ctx, calls)
	each, listed := err.(BatchErrors) //nolint:errorlint // an error around it may say that nothing was committed
	switch {
	case listed:
		for i, c := range calls {
			if timedOut && each[i] != nil && len(calls) > 1 {
				c.result <- errRunAlone
			} else {
				c.result <- each[i]
			}
		}
		return
	case err == nil:
	case timedOut && len(calls) > 1: // halving would wait for the timeout again and again
		err = errRunAlone
	case timedOut:
		if classifyError(err, nil).kind == kindNone {
			err = Retry(err) // our deadline says nothing about a dependency
		}
	case len(calls) > 1 && !r.concernsAll(ctx, err):
		r.run(ctx, calls[:len(calls)/2])
		r.run(ctx, calls[len(calls)/2:])
		return
	}
	for _, c := range calls {
		c.result <- err
	}
}

func dropEnded(calls []*batchCall) []*batchCall {
	return slices.DeleteFunc(calls, func(c *batchCall) bool {
		if c.ctx.Err() == nil {
			return false
		}
		c.result <- Hold(errBatchWaitEnded)
		return true
	})
}

// concernsAll reports whether an error is about a dependency, and not about a message.
func (r *batchRunner) concernsAll(ctx context.Context, err error) bool {
	verdict := classifyError(err, r.classify)
	return verdict.kind == kindHold || verdict.after > 0 || verdict.kind == kindAwait && !dependencyIsUp(ctx, verdict.ready)
}

// call calls the handler on a goroutine of its own, which it leaves behind if the handler ignores its timeout.
func (r *batchRunner) call(ctx context.Context, calls []*batchCall) (timedOut bool, err error) {
	batch := make([]*Message, len(calls))
	for i, c := range calls {
		batch[i] = new(c.message)
		c.message.Redelivered = true
	}
	timeout := brokertimeout.ForBatchCall(ctx, r.timeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	defer context.AfterFunc(calls[0].ctx, cancel)() // the oldest message may have less time left
	returned := make(chan error, 1)
	go func() {
		err := errGoexit
		defer func() {
			if v := recover(); v != nil {
				err = &PanicError{Value: v, Stack: debug.Stack()}
			}
			returned <- err
		}()
		given := slices.Clone(batch)
		err = checkBatchErrors(r.handler(ctx, given), given, batch)
	}()
	select {
	case err = <-returned:
	case <-time.After(timeout + abandonAfter):
		err = errHandlerAbandoned
	}
	return ctx.Err() != nil, err
}

// checkBatchErrors turns BatchErrors whose indexes cannot be trusted into a failure of the whole batch. Otherwise a message
// that has failed would count as done.
func checkBatchErrors(err error, after, before []*Message) error {
	each, _ := err.(BatchErrors) //nolint:errorlint // as in run
	for i, failure := range each {
		if failure != nil && (i < 0 || i >= len(before) || !slices.Equal(after, before)) {
			return fmt.Errorf("the handler has changed its batch, or named an index outside of it: %w", failure)
		}
	}
	return err
}
