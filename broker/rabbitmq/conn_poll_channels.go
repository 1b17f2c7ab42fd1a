package rabbitmq

import (
	"context"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	// A connection keeps up to maxPollChannels channels, and at most one of each pollChannelShare that it may have.
	maxPollChannels  = 8
	pollChannelShare = 32

	// pollChannelWait is short, so that a queue that does not answer cannot make the checks of others fail.
	pollChannelWait = time.Second
)

// pollChannels lends channels for the questions that all sessions repeat. Opening one costs the broker more than a question.
type pollChannels struct {
	once  sync.Once
	slots chan *amqp.Channel // a slot is nil until its channel is opened
}

// withPollChannel calls use with a channel that nobody else has meanwhile. It is kept only if use says so.
func (c *conn) withPollChannel(ctx context.Context, use func(*amqp.Channel) (keep bool, err error)) error {
	ch, hasSlot := c.takePollSlot(ctx)
	var kept *amqp.Channel
	if hasSlot {
		defer func() { c.polls.slots <- kept }()
	}
	if ch == nil || ch.IsClosed() {
		opened, err := openChannel(ctx, c)
		if err != nil {
			return err
		}
		ch = opened
	}
	keep, err := use(ch)
	switch {
	case err != nil: // the broker has closed it, or its request is still under way
		return err
	case keep && hasSlot && ctx.Err() == nil:
		kept = ch
		return nil
	}
	return closeChannel(ctx, c, ch)
}

func (c *conn) takePollSlot(ctx context.Context) (ch *amqp.Channel, hasSlot bool) {
	p := &c.polls
	p.once.Do(func() {
		p.slots = make(chan *amqp.Channel, min(maxPollChannels, c.Config.ChannelMax/pollChannelShare))
		for range cap(p.slots) {
			p.slots <- nil
		}
	})
	if cap(p.slots) == 0 {
		return nil, false
	}
	select {
	case ch = <-p.slots:
	case <-time.After(pollChannelWait):
		return nil, false
	case <-ctx.Done():
		return nil, false
	}
	return p.preferOpen(ch), true
}

// preferOpen swaps an empty slot for an open channel, so that a lone session needs only one.
func (p *pollChannels) preferOpen(ch *amqp.Channel) *amqp.Channel {
	for tries := cap(p.slots); ch == nil && tries > 0; tries-- {
		select {
		case ch = <-p.slots:
			p.slots <- nil
		default:
			return nil
		}
	}
	return ch
}
