package sidecar

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/batching"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// call is one message on its way to a worker or a [Program], for the length of one call of the [Handler]. It may be
// sent more than once, as when its worker dies.
type call struct {
	ctx      context.Context // the handler's
	arrived  time.Time       // when the handler was called; set only for workers
	message  *holdfast.Message
	repeated bool            // it was sent before, but its worker died or its batch was cancelled; now it runs alone
	shared   bool            // it was last sent in a batch with other messages
	outages  int             // how many workers have answered that a dependency is down (the verdict outage)
	unwatch  func() bool     // cancels what the end of ctx would trigger, such as killing the worker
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
	memo := handlercall.MemoOf(c.ctx)
	memo.BeginRun()
	req.RunAgain = memo.InboxUse().Has(handlercall.RunAgain)
	req.Trace = traceOf(c.ctx)
	c.id = req.ID
	c.request = req.encode()
}

// mayHaveRun reports whether the service may have got this message before.
func (c *call) mayHaveRun() bool { return c.repeated || c.message.Redelivered || c.message.Try > 1 }

// Bytes implements [batching.Call].
func (c *call) Bytes() int { return len(c.message.Body) }

// Context implements [batching.Call].
func (c *call) Context() context.Context { return c.ctx }

// callResult is the result of sending a call once: a response or an error. If it has neither, the handler should send
// the call again.
type callResult struct {
	response *workerResponse
	err      error
}

// outcome turns the service's response into the handler's result. After the verdict done, it first publishes the
// messages attached to the verdict. A failure in a batch is marked as shared, since another message may have caused it.
func (c *call) outcome(resp *workerResponse, sendsReplies bool, publisher *Publisher) (*holdfast.Reply, error) {
	reply, err := resp.result(c.message, sendsReplies)
	if uncommitted := resp.Inbox.use(c.shared).Uncommitted(); uncommitted != nil && err == nil {
		err = retry.outcome(uncommitted, noWait) // here already, so that nothing is published about work that is not done
	}
	if err != nil && c.shared {
		return nil, &batching.SharedError{Err: err}
	}
	if err != nil {
		return nil, err
	}
	err = publisher.publish(c.ctx, c.message, resp.Publications)
	c.publishFailed = err != nil
	if err != nil {
		handlercall.MemoOf(c.ctx).AddInboxUse(handlercall.PublishFailed)
		return nil, err
	}
	if len(resp.Publications) > 0 {
		handlercall.MemoOf(c.ctx).AddInboxUse(handlercall.Published)
	}
	return reply, nil
}

// errWorkerWaitEnded is the error of a call whose context has ended before the service could answer it.
var errWorkerWaitEnded = errors.New("the message has waited too long for a worker, or the sidecar stops")
