package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/linger"
	"github.com/holdfast-mq/holdfast/topology"
)

// leastPrefetch is what a drain takes before it knows how large the messages are, and
// whether the store works.
const leastPrefetch = 4

// errFlooded ends a channel on which more has arrived than a drain has room for.
var errFlooded = errors.New("rabbitmq: no room for the prefetched messages")

// Drain implements [broker.Drainer]. Messages have no Ref. A batch also ends where the
// prefetch does, so the first one is small.
//
// It refuses streams, and queues that the broker may delete when their consumer goes.
// Messages that RabbitMQ cannot convert are replaced as by [Broker.Sift].
func (b *Broker) Drain(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	v := &drain{broker: b, queue: queue, most: most, keep: keep}
	err := b.declaring(ctx, queue, func(d *declarer) (err error) {
		if v.kind, err = b.drainable(d); err != nil {
			return err
		}
		return d.exchange(topology.DrainMark(queue))
	})
	if err != nil {
		return err
	}
	return v.run(ctx)
}

func (b *Broker) drainable(d *declarer) (kind, error) {
	if err := d.exists(); err != nil {
		return 0, err
	}
	if topology.ServerNamed(d.queue) {
		return 0, classified(broker.ErrConfig, "queue %q is server-named, and may go with its last consumer: drain a queue with a name of your own", d.queue)
	}
	found, err := b.kinds.ask(d.ctx, d.conn, d.queue)
	if err == nil {
		err = found.check(d.queue)
	}
	if err == nil && found.vanishes(d.queue) {
		err = classified(broker.ErrPermission, "queue %q may be an auto-delete queue, which RabbitMQ would delete when the drain ends: "+
			"grant configure on it, so that Holdfast can find out", d.queue)
	}
	return found.kind, err
}

// Drained implements [broker.Drainer]. The broker logs a line each time the answer is no.
func (b *Broker) Drained(ctx context.Context, queue string) (marked bool, err error) {
	x := topology.DrainMark(queue)
	err = b.declaring(ctx, queue, func(d *declarer) error {
		err := d.try(exchangeText(x.Name), x.Needs(), func(ch *amqp.Channel) error {
			return ch.ExchangeDeclarePassive(x.Name, x.Type, x.Durable, x.Delete, x.Internal, false, nil)
		})
		if marked = err == nil; errors.Is(err, broker.ErrMissing) {
			return nil
		}
		return err
	})
	return marked, err
}

// Undrain implements [broker.Drainer].
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	x := topology.DrainMark(queue)
	return b.declaring(ctx, queue, func(d *declarer) error {
		// Only if it has no bindings: an exchange with bindings is somebody else's.
		return d.try(exchangeText(x.Name), x.Needs(), func(ch *amqp.Channel) error { return ch.ExchangeDelete(x.Name, true, false) })
	})
}

// declaring lends f a declarer for queue.
func (b *Broker) declaring(ctx context.Context, queue string, f func(*declarer) error) error {
	if err := checkName(queue); err != nil {
		return err
	}
	if err := b.begin(); err != nil {
		return err
	}
	defer b.work.Done()
	c, err := b.consume.get(ctx)
	if err != nil {
		return err
	}
	return b.declares.take(ctx, func() error {
		d := &declarer{layout: b.layout(c, broker.Subscription{Queue: queue}), ctx: ctx, conn: c}
		defer d.close()
		return f(d)
	})
}

// drain empties one queue, on one channel after the other. It only consumes, so an alarm
// does not stop it.
type drain struct {
	broker *Broker
	queue  string
	kind   kind
	most   broker.Batch
	keep   func(context.Context, []*broker.Stored) error

	largest int // the size of the largest recent message; 0 before the first
	careful int // how many more messages to take with the least prefetch
}

func (v *drain) run(ctx context.Context) error {
	b := v.broker
	if err := b.begin(); err != nil {
		return err
	}
	defer b.work.Done()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(b.ctx, func() { cancel(broker.ErrClosed) })()
	for {
		err := v.attach(ctx)
		if errors.Is(err, errFlooded) {
			continue
		}
		again, err := b.siftAgain(ctx, v.queue, false, v.fullPrefetch()+siftWindow, err)
		if !again {
			return err
		}
		b.pool.separate(v.queue) // there may be more such messages, and each ends the connection
	}
}

// fullPrefetch lets the broker send the next batch while this one is stored.
func (v *drain) fullPrefetch() int { return max(2*min(v.most.Messages, maxWindow), leastPrefetch) }

// room is how many bytes the drain has in memory at most, unless leastPrefetch messages take
// more. The prefetch aims at half of it.
func (v *drain) room() int { return 16 * min(max(v.most.Bytes, 64<<10), 8<<20) }

// prefetch returns the prefetch that fits the recent messages. It moves in large steps, because each change needs a new
// consumer.
func (v *drain) prefetch() int {
	if v.largest == 0 || v.careful > 0 {
		return leastPrefetch
	}
	n := v.fullPrefetch()
	for n > v.room()/2/v.largest {
		n /= 2
	}
	return max(n, leastPrefetch)
}

// attach drains on one channel, and gives back what it has not removed.
func (v *drain) attach(ctx context.Context) error {
	over := v.broker.pool.enter(v.queue)
	defer v.broker.pool.leave(over)
	c, err := over.consume.get(ctx)
	if err != nil {
		return err
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return err
	}
	last, end := linger.After(ctx, siftLinger)
	defer end()
	t := &tap{drain: v, conn: c, ch: ch, closed: whyClosed(c, ch, v.queue), last: last}
	defer t.giveBack()
	for err == nil {
		err = t.consume(ctx)
	}
	return err
}

// tap is a drain's channel, with one consumer at a time.
type tap struct {
	*drain
	conn   *conn
	ch     *amqp.Channel
	closed func() error    // why the channel is closed
	last   context.Context // for requests: one that is broken off leaves the channel unusable
	tag    string          // of the running consumer, or empty
	tags   int
}

// consume runs one consumer. It returns nil if another prefetch is due.
func (t *tap) consume(ctx context.Context) error {
	in, err := t.start()
	if err != nil {
		return err
	}
	for {
		batch := in.gather(ctx, t.most)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case t.ch.IsClosed():
			return t.closed()
		case len(batch) == 0:
			return t.ended(ctx, in)
		}
		if err := t.pass(ctx, in, batch); err != nil {
			return err
		}
	}
}

func (t *tap) start() (*inflow, error) {
	t.tags++
	// The doctor knows by the first two words that this consumer is not a service.
	tag, prefetch := fmt.Sprintf("holdfast sift for the failure store %06d", t.tags), t.prefetch()
	feed, err := startConsumer(t.last, t.conn, t.ch, t.queue, tag, prefetch)
	if err != nil {
		if costsTheConnection(err) {
			t.broker.pool.separate(t.queue)
		}
		return nil, err
	}
	t.tag = tag
	in := &inflow{ready: make(chan arrival, prefetch), room: int64(t.room())}
	go in.fill(feed, func(d *amqp.Delivery) *broker.Stored {
		return t.broker.withRoute(t.last, drained(d, namesOf(t.broker.conf.Namespace), t.conn.server, t.queue))
	})
	return in, nil
}

// pass hands a batch over, and removes it.
func (t *tap) pass(ctx context.Context, in *inflow, batch []arrival) error {
	list, size := make([]*broker.Stored, len(batch)), 0
	t.largest, t.careful = t.largest/2, max(t.careful-len(batch), 0)
	for i, a := range batch {
		list[i], size, t.largest = a.Stored, size+a.size, max(t.largest, a.size)
	}
	if err := t.keep(ctx, list); err != nil {
		return err
	}
	// The consumer ends before the acknowledgement draws more. For another prefetch it ends
	// only when it is full: a message on its way would be charged, and lose its place.
	if full := len(batch)+len(in.ready) == cap(in.ready); ctx.Err() != nil || in.flooded.Load() || full && t.prefetch() != cap(in.ready) {
		if err := t.stop(); err != nil {
			return t.explain(err)
		}
	}
	in.bytes.Add(-int64(size))
	defer boundAck(t.conn, ackTimeout)()()
	return t.explain(t.ch.Ack(batch[len(batch)-1].tag, true))
}

func (t *tap) explain(err error) error {
	if err != nil && t.ch.IsClosed() {
		return t.closed()
	}
	return t.conn.classify(err)
}

// ended says why no more messages come. It returns nil if we have ended the consumer.
func (t *tap) ended(ctx context.Context, in *inflow) error {
	if in.flooded.Load() {
		t.careful = cap(in.ready) // so no message goes back twice for this reason
		return errFlooded
	}
	if t.tag == "" {
		return nil
	}
	if _, err := inspect(ctx, t.conn, t.queue); err != nil {
		return err
	}
	return classified(broker.ErrDetached, "the broker cancelled the drain of queue %q: the queue was deleted or moved, "+
		"or a batch was not stored within the broker's consumer timeout", t.queue)
}

func (t *tap) stop() error {
	tag := t.tag
	if t.tag = ""; tag == "" {
		return nil
	}
	return endConsumer(t.last, t.conn, t.ch, t.queue, t.kind, tag)
}

// giveBack returns what is still taken: see [session.giveBack].
func (t *tap) giveBack() {
	if !t.ch.IsClosed() && t.conn.server.nacksFree() && t.stop() == nil {
		_ = t.ch.Nack(0, true, true) // the close does the same if this fails
	}
	_ = closeChannel(t.last, t.conn, t.ch) // it fails only with the connection
}

// inflow is what one consumer has received, and nobody has taken yet.
type inflow struct {
	ready   chan arrival // has room for the prefetch; closed when no more will come
	bytes   atomic.Int64 // of the messages that are not acknowledged
	room    int64        // for those bytes
	flooded atomic.Bool
}

type arrival struct {
	*broker.Stored
	tag  uint64
	size int
}

// fill reads feed until it ends. RabbitMQ has no prefetch in bytes, and the client buffers without a bound. So if large
// messages follow small ones, fill drops the first that does not fit and all after it. They are not acknowledged, and go
// back with the channel.
func (in *inflow) fill(feed <-chan amqp.Delivery, read func(*amqp.Delivery) *broker.Stored) {
	for d := range feed {
		if in.flooded.Load() {
			continue
		}
		size := len(d.Body) + tableSize(d.Headers)
		if in.bytes.Add(int64(size)) > in.room && cap(in.ready) > leastPrefetch || len(in.ready) == cap(in.ready) {
			in.flooded.Store(true)
			close(in.ready)
			continue
		}
		in.ready <- arrival{read(&d), d.DeliveryTag, size}
	}
	if !in.flooded.Load() {
		close(in.ready)
	}
}

// gather waits for a batch. That is empty only if ctx or the flow has ended.
func (in *inflow) gather(ctx context.Context, most broker.Batch) (batch []arrival) {
	var due <-chan time.Time
	for size := 0; !most.Full(len(batch), size) && len(batch) < cap(in.ready); {
		select {
		case a, ok := <-in.ready:
			if !ok {
				return batch
			}
			if due == nil {
				due = time.After(most.Wait)
			}
			batch, size = append(batch, a), size+len(a.Message.Body)
		case <-due:
			return batch
		case <-ctx.Done():
			return batch
		}
	}
	return batch
}
