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
)

// conn is one live connection.
type conn struct {
	*amqp.Connection
	sock    *socket
	at      endpoint
	server  server
	timeout time.Duration // for one request
	dead    chan struct{} // closed when the connection is gone
	large   atomic.Int32  // how many large messages are being written, or wait for their confirm
	sifts   atomic.Int32  // how many sifts run

	mu        sync.Mutex
	err       error       // why it is gone, or is about to be
	word      *amqp.Error // with which the broker has closed it
	blocked   bool
	reason    string
	listeners map[*listener]bool
}

// listener is called, from one goroutine, when the broker blocks or unblocks the connection.
type listener struct {
	told func(blocked bool, reason string)
}

// watch lives as long as the connection. It always drains the client's notifications: a full channel would stop the
// client's reader.
func (c *conn) watch() {
	closes := c.NotifyClose(make(chan *amqp.Error, 1))
	blocks := c.NotifyBlocked(make(chan amqp.Blocking, 16))
	for {
		select {
		case b, ok := <-blocks:
			if !ok {
				blocks = nil
				continue
			}
			c.setBlocked(b.Active, b.Reason)
		case why := <-closes:
			c.gone(why)
			return
		}
	}
}

func (c *conn) gone(why *amqp.Error) {
	c.mu.Lock()
	if c.err == nil {
		c.err, c.word = lostError(c.at, why), why
	}
	c.mu.Unlock()
	c.sock.Close()
	close(c.dead)
}

func lostError(at endpoint, why *amqp.Error) error {
	if why == nil {
		return classified(broker.ErrClosed, "the connection to %s was closed", at)
	}
	if why.Code == amqp.InternalError && blamesAQueue(why.Reason) {
		return classified(errNoAnswer, "the broker at %s closed the connection, because a queue is down or has lost its majority (%s)", at, why.Reason)
	}
	if why.Code == amqp.InternalError {
		return classified(errInside, "the broker at %s had an internal error and closed the connection (%s): its log names the cause", at, why.Reason)
	}
	return classified(broker.ErrUnreachable, "the connection to %s was lost: %s", at, why.Reason)
}

// blamesAQueue reports whether the reason for an internal error is that a queue did not answer the broker. When the broker
// fails at a message, it gives no reason.
func blamesAQueue(reason string) bool {
	return strings.Contains(reason, "failed consuming from") || strings.Contains(reason, "Cannot get a message from")
}

// drop ends the connection at the socket, at once. Closing it politely waits
// for an answer that a blocked or wedged broker does not give.
func (c *conn) drop(why error) {
	c.mu.Lock()
	if c.err == nil {
		c.err = why
	}
	c.mu.Unlock()
	c.sock.Close()
}

// lost is why the connection is gone, or nil while it lives.
func (c *conn) lost() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// said is what the client has reported as the end of the connection, or nil.
func (c *conn) said() *amqp.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.word
}

// awaitWord gives the reader a moment after a write has failed: the broker may have said why before it closed the socket.
func (c *conn) awaitWord() {
	select {
	case <-c.dead:
	case <-time.After(cutWait):
	}
}

// explain replaces a request's error with the connection's, if the connection is gone. The client notices the loss a
// moment before watch learns the reason.
func (c *conn) explain(err error) error {
	if err == nil || !c.IsClosed() {
		return err
	}
	if c.lost() == nil {
		late := time.NewTimer(c.timeout)
		defer late.Stop()
		select {
		case <-c.dead:
		case <-late.C:
			return err
		}
	}
	return c.lost()
}

// classify gives every end of a session a class. An error without one is a socket error, which means that the connection
// is lost.
func (c *conn) classify(err error) error {
	var known *classError
	switch {
	case err == nil, errors.As(err, &known), errors.Is(err, broker.ErrClosed),
		errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	}
	if lost := c.lost(); lost != nil {
		return lost
	}
	return classified(broker.ErrUnreachable, "the connection to %s was lost: %s", c.at, plainText(err))
}

func (c *conn) setBlocked(blocked bool, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocked, c.reason = blocked, reason
	c.sock.wait(blocked)
	for l := range c.listeners {
		l.told(blocked, reason)
	}
}

// listen tells l whether the connection is blocked now and whenever that
// changes, until unlisten. l.told must not block and not call back.
func (c *conn) listen(l *listener) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listeners[l] = true
	l.told(c.blocked, c.reason)
}

func (c *conn) unlisten(l *listener) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.listeners, l)
}

// awaitUnblocked returns true when the connection is not blocked, and false
// when it is gone or ctx has ended.
func (c *conn) awaitUnblocked(ctx context.Context) bool {
	free := make(chan struct{}, 1)
	l := &listener{told: func(blocked bool, _ string) {
		if !blocked {
			select {
			case free <- struct{}{}:
			default:
			}
		}
	}}
	c.listen(l)
	defer c.unlisten(l)
	select {
	case <-free:
		return true
	case <-c.dead:
	case <-ctx.Done():
	}
	return false
}

// end closes the connection, politely if the broker answers in time.
func (c *conn) end(within time.Duration) {
	late := time.AfterFunc(within, func() { c.drop(broker.ErrClosed) })
	defer late.Stop()
	if err := c.Close(); err != nil {
		c.drop(broker.ErrClosed)
	}
	<-c.dead
}
