package rabbitmq

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
)

// When the failure store replays messages, or puts them back into their queue, it publishes through a copy publisher. So do
// some scans and edits.

// copy publisher implements [broker.CopyPublisher]: it publishes copies of stored messages, many at once.
//
// When the broker closes the channel because of one message, finding that message means sending all in flight again,
// which can make duplicates. So a copy publisher has two publishers. atMostOnce does not send again, but reports an unknown
// outcome. The caller then repeats the copy, with a header that warns consumers of a possible duplicate. atLeastOnce
// does send again. It takes the copies that have this header already, and those that are put back into their queue.
type copyPublisher struct {
	broker  *Broker
	ctx     context.Context
	cancel  context.CancelCauseFunc
	stopped chan struct{} // closed when both publishers have ended

	atMostOnce, atLeastOnce *publisher
	router                  *copyRouter     // builds and routes copies; its field copies is the publisher in use
	checkedExchanges        map[string]bool // the exchanges that are known to exist and to be writable

	inflight, inflightBytes atomic.Int64  // of the copies without an outcome
	slotFreed               chan struct{} // signalled when a copy has its outcome
}

// noResendErrorPolicy is the error policy of a publisher that sends nothing twice.
type noResendErrorPolicy struct{ replayErrorPolicy }

func (noResendErrorPolicy) mayResend() bool { return false }

// OpenCopyPublisher implements [broker.Drainer]: it opens a publisher for stored messages. Copies take the same routes as
// those of [Broker.Sift]. The copy publisher ends if the broker blocks publishers, as in a memory or disk alarm, for as long
// as a confirm may take.
func (b *Broker) OpenCopyPublisher(ctx context.Context) (broker.CopyPublisher, error) {
	if err := b.acquire(); err != nil { // adds one to b.connUsers, for whom the broker's Close waits
		return nil, err
	}
	conn, err := b.consume.get(ctx) // for declaring routes; the publishers use the publishing connection
	if err != nil {
		b.connUsers.Done()
		return nil, err
	}
	c := &copyPublisher{broker: b, stopped: make(chan struct{}), checkedExchanges: map[string]bool{}, slotFreed: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	// If either publisher fails, or is blocked for too long, it cancels the whole copy publisher.
	c.atMostOnce = newPublisher(c.ctx, b.publish, noResendErrorPolicy{}, b.cancelOnLongBlock(c.cancel), c.cancel)
	c.atLeastOnce = newPublisher(c.ctx, b.publish, replayErrorPolicy{}, b.cancelOnLongBlock(c.cancel), c.cancel)
	c.router = newCopyRouter(conn, b.layout(conn, broker.Subscription{}), c.atMostOnce)
	go func() {
		defer b.connUsers.Done()
		defer close(c.stopped)
		stopWatching := context.AfterFunc(b.ctx, func() { c.cancel(nil) }) // the copy publisher also ends with the broker
		defer stopWatching()
		var both sync.WaitGroup
		both.Go(c.atMostOnce.run)
		both.Go(c.atLeastOnce.run)
		both.Wait()
	}()
	return c, nil
}

// Send implements [broker.CopyPublisher]: it publishes the copy or reply that a asks for. a.Stamp holds the headers to add,
// which show whether the copy is marked as a repeat.
func (c *copyPublisher) Send(m *broker.Stored, a broker.Action, done func(error)) {
	pub := c.atMostOnce
	if _, repeat := a.Stamp[broker.HeaderRepeat]; repeat {
		pub = c.atLeastOnce
	}
	c.submit(m, pub, done, func(raw *rawMessage, done func(error)) error {
		if err := c.checkTarget(a); err != nil {
			return err
		}
		return c.router.publishAction(c.ctx, raw, a, done)
	})
}

// Return implements [broker.CopyPublisher]: it puts m back into the queue from which it was taken, with the routing key that
// it had there. mark, a text of the caller's such as the id of this return, becomes its header [broker.HeaderImported].
func (c *copyPublisher) Return(m *broker.Stored, mark string, done func(error)) {
	c.submit(m, c.atLeastOnce, done, func(raw *rawMessage, done func(error)) error {
		to := broker.Target{Queue: m.Queue, Key: m.Native[nativeKey]}
		// The copy needs the name of our user, because the broker refuses a user-id property that names another.
		return c.router.publishEncoded(c.ctx, to, raw.giveBackCopy(m, mark, c.router.conn.endpoint.user), done)
	})
}

// Close implements [broker.CopyPublisher].
func (c *copyPublisher) Close() {
	c.cancel(nil)
	<-c.stopped
}

// submit calls publish once one more copy may be in flight, and calls done once with the outcome. If publish returns an
// error, it has published nothing. Otherwise it calls its second argument with the outcome.
func (c *copyPublisher) submit(m *broker.Stored, pub *publisher, done func(error), publish func(*rawMessage, func(error)) error) {
	raw, err := rawFromStored(m)
	if err == nil {
		err = c.awaitSlot(pub)
	}
	if err != nil {
		done(err)
		return
	}
	size := int64(len(raw.msg.Body))
	c.inflight.Add(1)
	c.inflightBytes.Add(size)
	finish := func(err error) {
		c.inflight.Add(-1)
		c.inflightBytes.Add(-size)
		select {
		case c.slotFreed <- struct{}{}:
		default:
		}
		done(c.outcome(pub, err))
	}
	if err := publish(raw, finish); err != nil {
		finish(err)
	}
}

// awaitSlot waits until one more copy may be in flight, and points the router at pub. Two channels keep no order, so
// the other publisher must finish first.
func (c *copyPublisher) awaitSlot(pub *publisher) error {
	for c.ctx.Err() == nil {
		if c.hasRoomOn(pub) {
			c.router.copies = pub
			return nil
		}
		select {
		case <-c.slotFreed:
		case <-c.ctx.Done():
		}
	}
	return c.stoppedError(broker.ErrClosed)
}

// hasRoomOn reports whether one more copy may go to pub. With nothing in flight it always may, whatever its size.
// Otherwise pub must be the publisher in use, and the copies in flight must be within their limits.
func (c *copyPublisher) hasRoomOn(pub *publisher) bool {
	n := c.inflight.Load()
	if n == 0 {
		return true
	}
	// A publisher lets confirmWindow messages wait for their confirms. As many again may wait in its queue.
	const maxInflight = 2 * confirmWindow
	return pub == c.router.copies && n < maxInflight && c.inflightBytes.Load() < maxScanBytes // as much as a scan holds
}

// outcome gives a copy's error the class that [broker.CopyPublisher] promises.
func (c *copyPublisher) outcome(pub *publisher, err error) error {
	if errors.Is(err, broker.ErrPermission) {
		// ErrRefused tells the caller that only this copy has failed. The next may have another target.
		return &classError{class: errors.Join(err, broker.ErrRefused), text: err.Error()}
	}
	copyPublisherHasStopped := errors.Is(err, broker.ErrClosed) && c.ctx.Err() != nil
	if !copyPublisherHasStopped {
		return err
	}
	// ErrClosed promises that the broker does not have the copy. But atLeastOnce may have been about to send it again.
	if pub == c.atLeastOnce && pub.wrote.Load() {
		return c.stoppedError(broker.ErrUnknown)
	}
	return c.stoppedError(broker.ErrClosed)
}

func (c *copyPublisher) stoppedError(class error) error {
	return classified(class, "publishing has stopped: %s", unprefixedText(context.Cause(c.ctx)))
}

// checkTarget asks once whether an exchange exists and takes our messages. A publish that found it out would close the
// channel, and leave the outcome of all copies in flight unknown.
func (c *copyPublisher) checkTarget(a broker.Action) error {
	exchange := a.Target.Exchange
	switch {
	case a.Verb == broker.VerbReply:
		exchange = "" // replies go through the default exchange
	case a.Verb != broker.VerbCopy:
		return classified(broker.ErrConfig, "a copy publisher needs a copy or a reply")
	case a.Target.Queue != "": // the router declares the exchange that leads there
		return checkName(a.Target.Queue)
	}
	if c.checkedExchanges[exchange] {
		return nil
	}
	o, err := c.broker.OpenOutlet(c.ctx, exchange, nil) // opening a publisher makes both checks
	if err != nil {
		return missingTarget(err) // a missing exchange makes the copy unrouted
	}
	c.checkedExchanges[exchange] = true
	return o.Close(c.ctx)
}
