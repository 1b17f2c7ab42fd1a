package membroker

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/sift"
)

// sifting is a sift under way. The server's lock guards it.
type sifting struct {
	ctx    context.Context // bounds the wait for the end of a block
	broker *Broker
	queue  *queue
	taken  []*entry
	err    error
}

// Depth implements [broker.Sifter]. It counts what waits, and not what is out
// with a consumer.
func (b *Broker) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	b.server.lock()
	defer b.server.unlock()
	if err := b.usable(ctx); err != nil {
		return broker.Depth{}, err
	}
	q := b.server.queues[queue]
	if q == nil {
		return broker.Depth{}, fmt.Errorf("membroker: depth of %q: %w", queue, broker.ErrMissing)
	}
	return broker.Depth{Messages: len(q.ready), Consumers: len(q.consumers)}, nil
}

// Sift implements [broker.Sifter]. What is kept is not marked in any way.
func (b *Broker) Sift(
	ctx context.Context, queue string, opts broker.SiftOptions,
	pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	g, limit, err := b.startSifting(ctx, queue, opts.Limit)
	if err != nil {
		return broker.Sifted{}, err
	}
	defer g.finish()
	run := sift.Run{Options: opts, Pick: pick}
	for run.Sum.Seen < limit {
		e, err := g.next(ctx)
		if e == nil {
			return run.Sum, err
		}
		m := e.stored(queue, run.Sum.Seen)
		if over, err := run.Ask(ctx, m, one{g, e, m}); over || err != nil {
			return run.Sum, err
		}
	}
	return run.Sum, nil
}

func (b *Broker) startSifting(ctx context.Context, queue string, limit int) (*sifting, int, error) {
	b.server.lock()
	defer b.server.unlock()
	if err := b.usable(ctx); err != nil {
		return nil, 0, err
	}
	q := b.server.queues[queue]
	if q == nil {
		return nil, 0, fmt.Errorf("membroker: sift %q: %w", queue, broker.ErrMissing)
	}
	if limit <= 0 {
		limit = len(q.ready)
	}
	g := &sifting{ctx: ctx, broker: b, queue: q}
	b.server.siftings = append(b.server.siftings, g)
	return g, limit, nil
}

// next takes the next message, or none when there is none or the sift is over.
func (g *sifting) next(ctx context.Context) (*entry, error) {
	s := g.broker.server
	s.lock()
	defer s.unlock()
	switch {
	case g.err != nil:
		return nil, g.err
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case len(g.queue.ready) == 0:
		return nil, nil
	}
	e := g.queue.take()
	g.taken = append(g.taken, e)
	return e, nil
}

// one implements [sift.Hand].
type one struct {
	*sifting
	e *entry
	m *broker.Stored
}

func (h one) Copy(_ context.Context, a broker.Action) error {
	return h.replace(h.e.copyFor(h.m, a), a.Target)
}

func (h one) Reply(_ context.Context, r *broker.Reply) error {
	if r == nil {
		return fmt.Errorf("membroker: sift: no reply was given: %w", broker.ErrConfig)
	}
	to := broker.Target{Queue: h.e.message.ReplyTo}
	return h.replace(newEntry(replyMessage(r, &h.e.message), to), to)
}

// replace publishes the copy and removes the original in one step.
func (h one) replace(c *entry, to broker.Target) error {
	return h.broker.whenUnblocked(h.ctx, func() error {
		if h.err != nil {
			return h.err
		}
		if err := h.broker.server.store(c, to); err != nil {
			return err
		}
		h.remove(h.e)
		return sift.ErrReplaced
	})
}

func (h one) Remove(context.Context) error {
	s := h.broker.server
	s.lock()
	defer s.unlock()
	if h.err == nil {
		h.remove(h.e)
	}
	return h.err
}

func (g *sifting) remove(e *entry) {
	g.queue.remove(e)
	g.taken = slices.DeleteFunc(g.taken, func(t *entry) bool { return t == e })
}

func (g *sifting) finish() {
	s := g.broker.server
	s.lock()
	defer s.unlock()
	g.end(broker.ErrClosed)
	s.siftings = slices.DeleteFunc(s.siftings, func(o *sifting) bool { return o == g })
}

// end gives back what was kept, in order and uncharged.
func (g *sifting) end(reason error) {
	if g.err != nil {
		return
	}
	g.err = reason
	for _, e := range g.taken {
		g.queue.putBack(e)
		if e.over {
			g.broker.server.waitOver(g.queue, e)
		}
	}
	g.taken = nil
	g.queue.dispatch()
}

func (s *server) endSiftings(b *Broker, reason error) {
	for _, g := range s.siftings {
		if g.broker == b {
			g.end(reason)
		}
	}
}

// copyFor is the copy that a asks for. What goes to an exchange goes the way of
// producers; and a copy that goes on is believed no more than its original.
func (e *entry) copyFor(m *broker.Stored, a broker.Action) *entry {
	from := &e.message
	if inner, _ := m.Unwrapped(); a.Fresh && inner != m.Message {
		from, m = inner, &broker.Stored{Message: inner, Capture: m.Capture}
	}
	c := newEntry(from, a.Target)
	c.ours = a.Target.Queue != "" && (a.Fresh || e.ours)
	if a.Fresh {
		c.message.Headers = fresh(from.Headers, m.History(a.Target))
		c.message.Body = slices.Clone(m.FreshBody())
	}
	c.message.Headers = withStamp(c.message.Headers, a.Stamp)
	return c
}
