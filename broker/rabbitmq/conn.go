package rabbitmq

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
)

// This file has one AMQP connection: why it ends, the requests and checks on it, and what its server's version can do.

// conn is one AMQP connection. It adds to the client's connection why it has ended, and whether the broker blocks it,
// as RabbitMQ does with publishers during a memory or disk alarm.
type conn struct {
	*amqp.Connection
	sock           *wire.Socket // below the client, so that it can be closed when the client hangs
	endpoint       endpoint
	server         serverVersion
	timeout        time.Duration     // for one request
	dead           chan struct{}     // closed when the connection is gone
	largePublishes atomic.Int32      // large messages that are being written or await their confirm; they extend timeouts
	activeScans    atomic.Int32      // scans (reads through a whole queue) that run on it; they extend timeouts too
	polls          pollChannels      // reusable channels for frequent requests, such as for a queue's depth
	sharedChecks   sharedChecks      // answers to the checks that all its consumers repeat
	largeBodies    *wire.LargeBodies // counts the large messages that arrive, for sizing the prefetch

	mu          sync.Mutex
	err         error       // why it is gone, or is about to be
	closeErr    *amqp.Error // the client's report of the close, or nil
	blocked     bool
	blockReason string
	listeners   map[*blockListener]bool
}

// blockListener is told when the broker blocks or unblocks the connection. It is a struct so that its pointer can be a
// map key.
type blockListener struct {
	onChange func(blocked bool, reason string)
}

// watch records when the connection is blocked, unblocked or closed, and returns at the close. It always drains the
// client's notifications, because a full channel would stop the client's reader.
func (c *conn) watch() {
	closes := c.NotifyClose(make(chan *amqp.Error, 1))
	blocks := c.NotifyBlocked(make(chan amqp.Blocking, 16))
	for {
		select {
		case b, ok := <-blocks:
			if !ok {
				blocks = nil // the client closes both channels at the end; wait for the reason in the other
				continue
			}
			c.setBlocked(b.Active, b.Reason)
		case why := <-closes:
			c.markClosed(why)
			return
		}
	}
}

func (c *conn) markClosed(why *amqp.Error) {
	c.mu.Lock()
	if c.err == nil {
		c.err = lostError(c.endpoint, why)
		c.closeErr = why
	}
	c.mu.Unlock()
	c.sock.Close()
	close(c.dead)
}

// lostError turns the client's report of a closed connection into an error with a class: a sentinel such as
// [broker.ErrUnreachable], which callers test for with errors.Is. why is nil after a clean close.
func lostError(at endpoint, why *amqp.Error) error {
	if why == nil {
		return classified(broker.ErrClosed, "the connection to %s was closed", at)
	}
	if why.Code == amqp.InternalError && isQueueDownReason(why.Reason) {
		return classified(errNoAnswer, "the broker at %s closed the connection, because a queue is down or has lost its majority (%s)", at, why.Reason)
	}
	if why.Code == amqp.InternalError { // supervisorAdvice is empty, except for one known bug of RabbitMQ
		return classified(errBrokerInternal, "the broker at %s had an internal error and closed the connection (%s): its log names the cause%s",
			at, why.Reason, supervisorAdvice(why.Reason))
	}
	return classified(broker.ErrUnreachable, "the connection to %s was lost: %s", at, why.Reason)
}

// isQueueDownReason reports whether the reason for an internal error says that a queue did not answer the broker. The
// texts are RabbitMQ's, for basic.consume and basic.get. Another known cause of an internal error, a message that the
// broker cannot convert from AMQP 1.0, comes without a reason.
func isQueueDownReason(reason string) bool {
	return strings.Contains(reason, "failed consuming from") || strings.Contains(reason, "Cannot get a message from")
}

// drop ends the connection at the socket, at once. Closing it politely waits for an answer that a blocked or wedged
// broker does not give. The client then reports a close, and watch closes c.dead.
func (c *conn) drop(why error) {
	c.mu.Lock()
	if c.err == nil {
		c.err = why
	}
	c.mu.Unlock()
	c.sock.Close()
}

// lostErr is why the connection is gone, or nil while it lives.
func (c *conn) lostErr() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// closeReason returns the close error that the client has reported, or nil.
func (c *conn) closeReason() *amqp.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closeErr
}

// awaitCloseReason waits briefly for the connection to be reported as gone. Call it after a write has failed: the
// broker may have said why before it closed the socket, and the client may not have read that yet.
func (c *conn) awaitCloseReason() {
	select {
	case <-c.dead:
	case <-time.After(stopGrace):
	}
}

// preferConnError replaces a request's error with the connection's, if the connection is gone. The
// client notices the loss a moment before watch learns the reason.
func (c *conn) preferConnError(err error) error {
	if err == nil || !c.IsClosed() {
		return err
	}
	if c.lostErr() == nil { // wait for watch
		late := time.NewTimer(c.timeout)
		defer late.Stop()
		select {
		case <-c.dead:
		case <-late.C:
			return err
		}
	}
	return c.lostErr()
}

// classify makes sure that err wraps an error that callers can test for, such as [broker.ErrUnreachable]. An error
// without such a class comes from the socket, which means that the connection is lost.
func (c *conn) classify(err error) error {
	var known *classError // made by classified
	switch {
	case err == nil, errors.As(err, &known), errors.Is(err, broker.ErrClosed),
		errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	}
	if lost := c.lostErr(); lost != nil {
		return lost
	}
	return classified(broker.ErrUnreachable, "the connection to %s was lost: %s", c.endpoint, clientErrorText(err))
}

func (c *conn) setBlocked(blocked bool, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocked = blocked
	c.blockReason = reason
	c.sock.SetBlocked(blocked) // lifts the write timeout, since a broker reads nothing while it blocks
	for l := range c.listeners {
		l.onChange(blocked, reason)
	}
}

// addBlockListener reports the current blocked state to l, and every change until removeBlockListener. l.onChange runs
// with c.mu held, so it must not block or call methods of c.
func (c *conn) addBlockListener(l *blockListener) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listeners[l] = true
	l.onChange(c.blocked, c.blockReason)
}

func (c *conn) removeBlockListener(l *blockListener) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.listeners, l)
}

// awaitUnblocked returns true when the connection is not blocked, and false
// when it is gone or ctx has ended.
func (c *conn) awaitUnblocked(ctx context.Context) bool {
	free := make(chan struct{}, 1)
	l := &blockListener{onChange: func(blocked bool, _ string) {
		if !blocked {
			select {
			case free <- struct{}{}:
			default:
			}
		}
	}}
	c.addBlockListener(l) // calls onChange at once, which covers a connection that is not blocked
	defer c.removeBlockListener(l)
	select {
	case <-free:
		return true
	case <-c.dead:
	case <-ctx.Done():
	}
	return false
}

// closeWithin closes the connection, politely if the broker answers in time.
func (c *conn) closeWithin(within time.Duration) {
	late := time.AfterFunc(within, func() { c.drop(broker.ErrClosed) })
	defer late.Stop()
	if err := c.Close(); err != nil {
		c.drop(broker.ErrClosed)
	}
	<-c.dead
}
