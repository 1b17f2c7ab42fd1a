package rabbitmq

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/broker"
)

// courier implements [broker.Courier].
//
// When the broker closes the channel for one message, a scan sends all in flight again to find it.
// That makes duplicates, so a courier does it only for copies that carry a mark. For the others it
// reports that nobody knows, and the caller marks and repeats them.
type courier struct {
	broker  *Broker
	ctx     context.Context
	cancel  context.CancelCauseFunc
	stopped chan struct{} // closed when both publishers have ended

	atMostOnce, atLeastOnce *publisher
	router                  *copyRouter     // publishes through one of the two
	checkedExchanges        map[string]bool // that exist, and may be written to

	inflight, inflightBytes atomic.Int64  // of the copies without an outcome
	slotFreed               chan struct{} // signalled when a copy has its outcome
}

// noResendErrorPolicy is the error policy of a publisher that sends nothing twice.
type noResendErrorPolicy struct{ replayErrorPolicy }

func (noResendErrorPolicy) mayResend() bool { return false }

// OpenCourier implements [broker.Drainer]: it opens a publisher for stored messages. Copies take the
// same routes as those of [Broker.Sift]. The courier ends if an alarm lasts as long as a confirm may
// take.
func (b *Broker) OpenCourier(ctx context.Context) (broker.Courier, error) {
	if err := b.acquire(); err != nil {
		return nil, err
	}
	conn, err := b.consume.get(ctx)
	if err != nil {
		b.connUsers.Done()
		return nil, err
	}
	c := &courier{broker: b, stopped: make(chan struct{}), checkedExchanges: map[string]bool{}, slotFreed: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	c.atMostOnce = newPublisher(c.ctx, b.publish, noResendErrorPolicy{}, b.cancelOnLongBlock(c.cancel), c.cancel)
	c.atLeastOnce = newPublisher(c.ctx, b.publish, replayErrorPolicy{}, b.cancelOnLongBlock(c.cancel), c.cancel)
	c.router = newCopyRouter(conn, b.layout(conn, broker.Subscription{}), c.atMostOnce)
	go func() {
		defer b.connUsers.Done()
		defer close(c.stopped)
		defer context.AfterFunc(b.ctx, func() { c.cancel(nil) })()
		var both sync.WaitGroup
		both.Go(c.atMostOnce.run)
		both.Go(c.atLeastOnce.run)
		both.Wait()
	}()
	return c, nil
}

// Send implements [broker.Courier].
func (c *courier) Send(m *broker.Stored, a broker.Action, done func(error)) {
	through := c.atMostOnce
	if _, repeat := a.Stamp[broker.HeaderRepeat]; repeat {
		through = c.atLeastOnce
	}
	c.submit(m, through, done, func(l *rawMessage, done func(error)) error {
		if err := c.checkTarget(a); err != nil {
			return err
		}
		return c.router.publishAction(c.ctx, l, a, done)
	})
}

// Return implements [broker.Courier].
func (c *courier) Return(m *broker.Stored, mark string, done func(error)) {
	c.submit(m, c.atLeastOnce, done, func(l *rawMessage, done func(error)) error {
		to := broker.Target{Queue: m.Queue, Key: m.Native[nativeKey]}
		return c.router.publishEncoded(c.ctx, to, l.giveBackCopy(m, mark, c.router.conn.endpoint.user), done)
	})
}

// Close implements [broker.Courier].
func (c *courier) Close() {
	c.cancel(nil)
	<-c.stopped
}

// submit calls publish once there is room. publish works as [copyRouter.publishAction] does.
func (c *courier) submit(m *broker.Stored, through *publisher, done func(error), publish func(*rawMessage, func(error)) error) {
	l, err := rawFromStored(m)
	if err == nil {
		err = c.awaitSlot(through)
	}
	if err != nil {
		done(err)
		return
	}
	size := int64(len(l.msg.Body))
	c.inflight.Add(1)
	c.inflightBytes.Add(size)
	leave := func(err error) {
		c.inflight.Add(-1)
		c.inflightBytes.Add(-size)
		select {
		case c.slotFreed <- struct{}{}:
		default:
		}
		done(c.outcome(through, err))
	}
	if err := publish(l, leave); err != nil {
		leave(err)
	}
}

// awaitSlot waits for room, and changes to the publisher. Two channels keep no order, so the
// other one must finish first.
func (c *courier) awaitSlot(through *publisher) error {
	for c.ctx.Err() == nil {
		if n := c.inflight.Load(); n == 0 || through == c.router.copies && n < 2*confirmWindow && c.inflightBytes.Load() < maxScanBytes {
			c.router.copies = through
			return nil
		}
		select {
		case <-c.slotFreed:
		case <-c.ctx.Done():
		}
	}
	return c.stoppedError(broker.ErrClosed)
}

func (c *courier) outcome(through *publisher, err error) error {
	switch {
	case errors.Is(err, broker.ErrPermission): // the next copy may have another target
		return &classError{class: errors.Join(err, broker.ErrRefused), text: err.Error()}
	case !errors.Is(err, broker.ErrClosed) || c.ctx.Err() == nil:
		return err
	case through == c.atLeastOnce && through.wrote.Load(): // it may have waited for its second try
		return c.stoppedError(broker.ErrUnknown)
	}
	return c.stoppedError(broker.ErrClosed)
}

func (c *courier) stoppedError(class error) error {
	return classified(class, "publishing has stopped: %s", unprefixedText(context.Cause(c.ctx)))
}

// checkTarget asks once whether an exchange takes our messages. A publish that found it out would
// close the channel, and put all copies in flight in doubt.
func (c *courier) checkTarget(a broker.Action) error {
	exchange := a.Target.Exchange
	switch {
	case a.Verb == broker.VerbReply:
		exchange = ""
	case a.Verb != broker.VerbCopy:
		return classified(broker.ErrConfig, "a courier needs a copy or a reply")
	case a.Target.Queue != "":
		return checkName(a.Target.Queue)
	}
	if c.checkedExchanges[exchange] {
		return nil
	}
	o, err := c.broker.OpenOutlet(c.ctx, exchange, nil)
	if err != nil {
		return missingTarget(err)
	}
	c.checkedExchanges[exchange] = true
	return o.Close(c.ctx)
}
