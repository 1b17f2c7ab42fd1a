package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// slowness is the factor by which a request's timeout may stretch while messages arrive or large ones leave: the answer
// comes behind them. RabbitMQ itself gives up a connection after about a minute, for a quorum queue that cannot answer.
const slowness = 5

// call makes one request to the broker. The client waits for an answer for ever, so the request runs in a goroutine of
// its own: when the answer does not come in time the connection is dropped, which ends the wait. If ctx ends first, do
// not use the request's channel again.
func call[T any](ctx context.Context, c *conn, request func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	answers, answered := make(chan answer, 1), make(chan struct{})
	go c.expect(answered)
	go func() {
		v, err := request()
		close(answered)
		answers <- answer{v, err}
	}()
	select {
	case a := <-answers:
		return a.value, c.explain(a.err)
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}

// expect drops the connection unless answered is closed in time.
func (c *conn) expect(answered <-chan struct{}) {
	late := time.NewTicker(c.timeout)
	defer late.Stop()
	for waited := c.timeout; ; waited += c.timeout {
		receives := c.receives()
		select {
		case <-answered:
			return
		case <-late.C:
		}
		if !c.mayWait(waited, receives()) {
			c.drop(classified(errNoAnswer, "%s did not answer within %v", c.at, waited))
			return
		}
	}
}

// mayWait reports whether an answer may still be behind messages. A sift asks for hundreds at once, whatever their size.
// They have until the broker takes them back.
func (c *conn) mayWait(waited time.Duration, receives bool) bool {
	if waited < slowness*c.timeout {
		return receives || c.sends()
	}
	return receives && c.sifts.Load() > 0 && waited < consumerTimeout
}

// receives returns a function that reports whether messages, or part of a large one, have arrived since this call. It
// looks for more bytes than heartbeats and answers account for.
func (c *conn) receives() func() bool {
	before := c.sock.came.Load()
	return func() bool { return c.sock.came.Load()-before > frameMax }
}

// sends reports whether a large message is on its way to the broker. A finished write proves little: a tunnel or a proxy
// can buffer megabytes.
func (c *conn) sends() bool { return c.large.Load() > 0 }

var errNoAnswer = fmt.Errorf("%w: no answer", broker.ErrUnreachable)

// unanswered reports whether a request ended because nobody answered it.
func unanswered(err error) bool {
	return errors.Is(err, errNoAnswer) || errors.Is(err, context.DeadlineExceeded)
}

// do is call for a request without a result.
func do(ctx context.Context, c *conn, request func() error) error {
	_, err := call(ctx, c, func() (struct{}, error) { return struct{}{}, request() })
	return err
}

// inTurn is do for several requests on one channel. When ctx ends, it skips the remaining requests: the channel may be
// closed by then, and a request behind its close costs the whole connection.
func inTurn(ctx context.Context, c *conn, requests ...func() error) error {
	for _, request := range requests {
		if err := do(ctx, c, request); err != nil {
			return err
		}
	}
	return nil
}

// declaresAtOnce is how many sources may declare their queues at once. New queues take time. With hundreds at once, the
// last would miss the call timeout, and all would lose the connection.
const declaresAtOnce = 8

// turns is a semaphore.
type turns chan struct{}

// take calls do once there is room, unless ctx ends before.
func (t turns) take(ctx context.Context, do func() error) error {
	select {
	case t <- struct{}{}:
		defer func() { <-t }()
		return do()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func openChannel(ctx context.Context, c *conn) (*amqp.Channel, error) {
	return call(ctx, c, func() (*amqp.Channel, error) {
		ch, err := c.Channel()
		closeLeft(ctx, ch)
		return ch, err
	})
}

// closeLeft closes ch after a request if nobody waits for the answer any more: a connection has only so many channels.
func closeLeft(ctx context.Context, ch *amqp.Channel) {
	if ch != nil && ctx.Err() != nil {
		_ = ch.Close() // it fails only with the connection
	}
}

// closer is the part of a channel that ends it.
type closer interface {
	IsClosed() bool
	Close() error
}

// closeChannel gives ch back. Everything that ch has not settled returns to
// its queue.
func closeChannel(ctx context.Context, c *conn, ch closer) error {
	if ch.IsClosed() {
		return nil
	}
	return do(ctx, c, ch.Close)
}
