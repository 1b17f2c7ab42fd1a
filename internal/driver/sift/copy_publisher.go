package sift

// A copy publisher (broker.CopyPublisher) publishes messages that were read earlier, for example from the failure store, back to the
// broker. This file builds one for drivers whose publishing calls block. It runs several calls at once, but publishes
// the copies with the same ordering key one after another.

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
)

// CopyBuilder makes the copies for a copy publisher. One goroutine calls it, in the order of the copies. An error means that
// nothing was published.
type CopyBuilder interface {
	// Copy and Reply prepare what [broker.CopyPublisher.Send] publishes: a copy of m for the action's target, or an answer to
	// m's sender.
	Copy(ctx context.Context, m *broker.Stored, a broker.Action) (PreparedCopy, error)
	Reply(ctx context.Context, m *broker.Stored, r *broker.Reply) (PreparedCopy, error)
	// Return prepares the copy of [broker.CopyPublisher.Return], which puts m back into the queue that it was taken from.
	// mark is the value of its header [broker.HeaderImported].
	Return(ctx context.Context, m *broker.Stored, mark string) (PreparedCopy, error)
}

// PreparedCopy is a copy that is ready to be published.
type PreparedCopy struct {
	// Publish returns once the copy is confirmed and routed (some queue has taken it), or the builder's context ends.
	Publish func() error

	// Key, if set, makes Publish wait for the outcome of the last copy with the same key.
	Key string

	// VerifyRouted is for a broker whose confirmation does not show that the copy was routed. If it is set, Publish
	// only waits for the confirmation. VerifyRouted runs after that, and returns once the copy is known to be routed.
	// The next copy does not wait for it.
	VerifyRouted func() error
}

// NewCopyPublisher returns a copy publisher that has at most window copies in flight.
func NewCopyPublisher(ctx context.Context, p CopyBuilder, window int) broker.CopyPublisher {
	return newCopyPublisher(ctx, p, window)
}

// PublishMany lets a producer publish many messages without waiting for each ([broker.Serial.PublishMany]), on a driver
// whose calls block. Only messages with the same key keep their order. send returns a function that waits for the
// outcome, and end gives up on what is still in flight.
func PublishMany(ctx context.Context, prepare func(broker.Target, *broker.Message) (PreparedCopy, error)) (send broker.Send, end func()) {
	c := newCopyPublisher(ctx, nil, DefaultMaxCopied) // it needs no builder, because send prepares each copy
	return func(to broker.Target, m *broker.Message) (func() error, error) {
		p, err := prepare(to, m)
		if err != nil {
			return nil, err
		}
		result := make(chan error, 1)
		c.buildAndPublish(func(err error) {
			// The copy publisher has made a forbidden target's error concern only this message (classifyCopyError). Undo that,
			// because a producer should stop there.
			if forbidden, ok := errors.AsType[*forbiddenError](err); ok {
				err = forbidden.error
			}
			result <- err
		}, func() (PreparedCopy, error) { return p, nil })
		return func() error { return <-result }, nil
	}, c.Close
}

func newCopyPublisher(ctx context.Context, p CopyBuilder, window int) *copyPublisher {
	c := &copyPublisher{builder: p, slots: make(chan struct{}, window)}
	c.ctx, c.cancel = context.WithCancel(ctx)
	return c
}

type copyPublisher struct {
	builder   CopyBuilder
	ctx       context.Context
	cancel    context.CancelFunc
	slots     chan struct{} // a semaphore for the copies in flight
	lastByKey sync.Map      // by key, the last *pendingCopy, until it ends without blocking the key

	sending  sync.Mutex // keeps Close from missing a copy that is being prepared
	inFlight sync.WaitGroup
}

// pendingCopy is what the next copy with the same key waits for.
type pendingCopy struct {
	done      chan struct{}
	blocksKey bool // valid once done is closed: no later copy with its key may be published
}

var errNotSent = fmt.Errorf("the copy was not sent, because its copy publisher has stopped: %w", broker.ErrClosed)

func (c *copyPublisher) Send(m *broker.Stored, a broker.Action, done func(error)) {
	c.buildAndPublish(done, func() (PreparedCopy, error) {
		switch a.Verb {
		case broker.VerbCopy:
			return c.builder.Copy(c.ctx, m, a)
		case broker.VerbReply:
			return c.builder.Reply(c.ctx, m, a.Reply)
		default:
			return PreparedCopy{}, fmt.Errorf("%w: a copy publisher sends copies and replies, not verb %d", broker.ErrConfig, a.Verb)
		}
	})
}

func (c *copyPublisher) Return(m *broker.Stored, mark string, done func(error)) {
	c.buildAndPublish(done, func() (PreparedCopy, error) { return c.builder.Return(c.ctx, m, mark) })
}

func (c *copyPublisher) Close() {
	c.cancel()
	c.sending.Lock()
	defer c.sending.Unlock()
	c.inFlight.Wait()
}

// buildAndPublish waits for a free slot, prepares a copy, and publishes it in the background. done gets the outcome.
func (c *copyPublisher) buildAndPublish(done func(error), prepare func() (PreparedCopy, error)) {
	c.sending.Lock()
	defer c.sending.Unlock()
	c.slots <- struct{}{}
	finish := func(err error) {
		<-c.slots
		done(classifyCopyError(err))
	}
	if c.ctx.Err() != nil {
		finish(errNotSent)
		return
	}
	prepared, err := prepare()
	if err != nil {
		finish(err)
		return
	}
	deliver := c.orderByKey(prepared)
	c.inFlight.Go(func() {
		err := deliver()
		if err == nil && prepared.VerifyRouted != nil {
			err = prepared.VerifyRouted()
		}
		finish(err)
	})
}

// orderByKey returns a function that publishes p after the earlier copies with its key. If one of those has failed, p
// is not sent, because it might overtake that copy. The exception is a failure that concerns only that message, such as
// a refusal.
func (c *copyPublisher) orderByKey(p PreparedCopy) (deliver func() error) {
	if p.Key == "" {
		return p.Publish
	}
	pending := &pendingCopy{done: make(chan struct{})}
	before, _ := c.lastByKey.Swap(p.Key, pending)
	return func() error {
		defer close(pending.done)
		if before, ok := before.(*pendingCopy); ok {
			<-before.done
			pending.blocksKey = before.blocksKey || c.ctx.Err() != nil // a block passes on to all later copies
			if pending.blocksKey {
				return errNotSent
			}
		}
		err := p.Publish()
		pending.blocksKey = err != nil && !broker.ConcernsOneMessage(classifyCopyError(err)) // ConcernsOneMessage: only this message was refused
		if !pending.blocksKey {
			c.lastByKey.CompareAndDelete(p.Key, pending) // unless a later copy has taken its place
		}
		return err
	}
}

// classifyCopyError makes the error of a forbidden or unsupported target also match broker.ErrRefused, which fails only
// this message. Otherwise the caller would give up on the copy publisher, although another would do no better, and the next
// message may have another target. An unknown outcome stays as it is, because ErrRefused would deny that the copy may
// have arrived.
func classifyCopyError(err error) error {
	if err == nil || broker.ConcernsOneMessage(err) || errors.Is(err, broker.ErrUnknown) {
		return err
	}
	if errors.Is(err, broker.ErrPermission) || errors.Is(err, broker.ErrUnsupported) {
		return &forbiddenError{err}
	}
	return err
}

// forbiddenError has the text of its error, and also matches broker.ErrRefused.
type forbiddenError struct{ error }

func (e *forbiddenError) Unwrap() []error { return []error{e.error, broker.ErrRefused} }

// TargetCache caches resolved targets for a second, to save a lookup per copy. W is the driver's form of a target. Its
// zero value is ready for use by one goroutine.
type TargetCache[W any] struct {
	entries map[broker.Target]W
	since   time.Time // all entries expire together, a second after this
}

// Get returns the cached entry for t, or calls find.
func (w *TargetCache[W]) Get(t broker.Target, find func() (W, error)) (W, error) {
	if t.Queue != "" { // a queue's name alone identifies the target
		t = broker.Target{Queue: t.Queue}
	}
	if time.Since(w.since) > time.Second {
		w.entries = map[broker.Target]W{}
		w.since = time.Now()
	}
	if entry, ok := w.entries[t]; ok {
		return entry, nil
	}
	entry, err := find()
	if len(w.entries) == 0 { // start the second now: over a slow network, the lookup alone can use it up
		w.since = time.Now()
	}
	if err == nil {
		w.entries[t] = entry
	}
	return entry, err
}
