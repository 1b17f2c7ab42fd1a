package main

import (
	"context"
	"errors"

	amqp "github.com/rabbitmq/amqp091-go"
)

var errNotStored = errors.New("a copy was not stored")

// peerCopier is a loop that publishes a confirmed and mandatory copy of each
// message and then acknowledges it. It publishes on a connection of its own,
// as the driver does.
type peerCopier struct {
	*peerConsumer
	target  copyTarget
	out     *amqp.Connection
	pub     *amqp.Channel
	returns chan amqp.Return
}

func openPeerCopier(ctx context.Context, c runEnv, prefetch int, to copyTarget) (*peerCopier, error) {
	out, err := dial(ctx, c.url)
	if err != nil {
		return nil, err
	}
	p := &peerCopier{target: to, out: out}
	if p.pub, err = out.Channel(); err == nil {
		err = to.declare(p.pub, versionOf(out))
	}
	if err == nil {
		err = p.pub.Confirm(false)
	}
	if err == nil {
		p.returns = p.pub.NotifyReturn(make(chan amqp.Return, prefetch))
		p.peerConsumer, err = consume(ctx, c.url, prefetch)
	}
	if err != nil {
		_ = out.Close()
		return nil, err
	}
	return p, nil
}

func (p *peerCopier) close() {
	p.peerConsumer.close()
	_ = p.out.Close()
}

// publish sends an unchanged copy.
func (p *peerCopier) publish(d *amqp.Delivery) (*amqp.DeferredConfirmation, error) {
	return p.pub.PublishWithDeferredConfirm(p.target.exchange, p.target.key, true, false, amqp.Publishing{
		Headers: d.Headers, DeliveryMode: amqp.Persistent, MessageId: d.MessageId, Body: d.Body,
	})
}

// settle waits until the copy is stored and acknowledges the original. A
// return is there before its confirm.
func (p *peerCopier) settle(ctx context.Context, tag uint64, c *amqp.DeferredConfirmation) error {
	stored, err := c.WaitContext(ctx)
	if err != nil {
		return err
	}
	if !stored || len(p.returns) > 0 {
		return errNotStored
	}
	return p.ch.Ack(tag, false)
}

// copySerial waits for each confirm in turn.
func copySerial(prefetch int, to copyTarget) func(context.Context, runEnv) error {
	return func(ctx context.Context, c runEnv) error {
		p, err := openPeerCopier(ctx, c, prefetch, to)
		if err != nil {
			return err
		}
		defer p.close()
		for d := range p.deliveries {
			c.clock.countMessage()
			confirm, err := p.publish(&d)
			if err != nil {
				return err
			}
			if err := p.settle(ctx, d.DeliveryTag, confirm); err != nil {
				return err
			}
			if c.clock.done() {
				return p.finish(c.clock)
			}
		}
		return errEnded
	}
}

// pendingCopy is a copy that waits for its confirm.
type pendingCopy struct {
	tag     uint64
	confirm *amqp.DeferredConfirmation
}

// copyPipelined publishes without waiting; a second goroutine takes the
// confirms in order and acknowledges.
func copyPipelined(prefetch int, to copyTarget) func(context.Context, runEnv) error {
	return func(ctx context.Context, c runEnv) error {
		p, err := openPeerCopier(ctx, c, prefetch, to)
		if err != nil {
			return err
		}
		defer p.close()
		ctx, stop := context.WithCancelCause(ctx)
		defer stop(nil)
		pipe := make(chan pendingCopy, prefetch)
		settled := make(chan struct{})
		go func() {
			defer close(settled)
			for m := range pipe {
				if err := p.settle(ctx, m.tag, m.confirm); err != nil {
					stop(err)
					return
				}
			}
		}()
		err = p.publishAll(ctx, c.clock, pipe)
		close(pipe)
		<-settled
		if err := errors.Join(err, context.Cause(ctx)); err != nil {
			return err
		}
		return p.finish(c.clock)
	}
}

func (p *peerCopier) publishAll(ctx context.Context, c *stopwatch, pipe chan<- pendingCopy) error {
	for !c.done() {
		select {
		case d, ok := <-p.deliveries:
			if !ok {
				return errEnded
			}
			c.countMessage()
			confirm, err := p.publish(&d)
			if err != nil {
				return err
			}
			pipe <- pendingCopy{d.DeliveryTag, confirm} // has room for all that may be unacknowledged
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}
