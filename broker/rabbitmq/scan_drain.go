package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq/internal/wire"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/drainbudget"
	"github.com/holdfast-mq/holdfast/topology"
)

// minPrefetch is a drain's prefetch until it knows how large the messages are, and whether the store works.
const minPrefetch = drainbudget.MinMessages

// errBufferOverflow ends a channel on which more has arrived than a drain has room for.
var errBufferOverflow = errors.New("rabbitmq: no room for the prefetched messages")

// errCrowded sends a drain to a spare connection.
var errCrowded = errors.New("rabbitmq: the shared connection has few channels left")

// Drain implements [broker.Drainer]. Messages have no Ref. A batch also ends where the
// prefetch does, so the first one is small.
//
// It refuses streams, and queues that the broker may delete when their consumer goes.
// Messages that RabbitMQ cannot convert are replaced as by [Broker.Sift].
func (b *Broker) Drain(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	v := &queueDrain{broker: b, queue: queue, batchLimits: most, store: keep}
	err := b.withDeclarer(ctx, queue, func(d *declarer) (err error) {
		if v.queueType, err = b.checkDrainable(d); err != nil {
			return err
		}
		return d.declareExchange(topology.DrainMark(queue))
	})
	if err != nil {
		return err
	}
	return v.run(ctx)
}

func (b *Broker) checkDrainable(d *declarer) (queueType, error) {
	if err := d.checkQueueExists(); err != nil {
		return 0, err
	}
	if topology.ServerNamed(d.queue) {
		return 0, classified(broker.ErrConfig, "queue %q is server-named, and may go with its last consumer: use a queue with a name of your own", d.queue)
	}
	found, err := b.queueInfos.refresh(d.ctx, d.conn, d.queue)
	if err == nil {
		err = found.check(d.queue)
	}
	if err == nil && found.mayAutoDelete(d.queue) {
		err = classified(broker.ErrPermission, "queue %q may be an auto-delete queue, which RabbitMQ would delete when serve stops reading it: "+
			"grant configure on it, so that Holdfast can find out", d.queue)
	}
	return found.queueType, err
}

// Drained implements [broker.Drainer]. The broker logs a line each time the answer is no.
func (b *Broker) Drained(ctx context.Context, queue string) (marked bool, err error) {
	x := topology.DrainMark(queue)
	err = b.withDeclarer(ctx, queue, func(d *declarer) error {
		err := d.request(exchangeText(x.Name), x.Needs(), func(ch *amqp.Channel) error {
			return ch.ExchangeDeclarePassive(x.Name, x.Type, x.Durable, x.Delete, x.Internal, false, nil)
		})
		marked = err == nil
		if errors.Is(err, broker.ErrMissing) {
			return nil
		}
		return err
	})
	return marked, err
}

// Undrain implements [broker.Drainer].
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	x := topology.DrainMark(queue)
	return b.withDeclarer(ctx, queue, func(d *declarer) error {
		// Only if it has no bindings: an exchange with bindings is somebody else's.
		return d.request(exchangeText(x.Name), x.Needs(), func(ch *amqp.Channel) error { return ch.ExchangeDelete(x.Name, true, false) })
	})
}

// withDeclarer calls f with a declarer for queue.
func (b *Broker) withDeclarer(ctx context.Context, queue string, f func(*declarer) error) error {
	if err := checkName(queue); err != nil {
		return err
	}
	if err := b.acquire(); err != nil {
		return err
	}
	defer b.connUsers.Done()
	c, err := b.consume.get(ctx)
	if err != nil {
		return err
	}
	return b.declareSlots.run(ctx, func() error {
		d := &declarer{layout: b.layout(c, broker.Subscription{Queue: queue}), ctx: ctx, conn: c}
		defer d.close()
		return f(d)
	})
}

// queueDrain empties one queue, on one channel after the other. It only consumes, so an alarm
// does not stop it.
type queueDrain struct {
	broker      *Broker
	queue       string
	queueType   queueType
	batchLimits broker.Batch
	store       func(context.Context, []*broker.Stored) error

	properties propertyReader
	share      *drainbudget.Share // of the present channel; nil without a budget

	largestRecent int // the size of the largest recent message; 0 before the first
	slowStartLeft int // how many more messages to take with the least prefetch
}

func (v *queueDrain) run(ctx context.Context) error {
	b := v.broker
	if err := b.acquire(); err != nil {
		return err
	}
	defer b.connUsers.Done()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(b.ctx, func() { cancel(broker.ErrClosed) })()
	v.properties = propertyReader{broker: b, queue: v.queue}
	for {
		err := v.runChannel(ctx)
		if errors.Is(err, errHiddenProperties) {
			v.properties.read(ctx)
			continue
		}
		if errors.Is(err, errCrowded) {
			b.pool.isolate(v.queue)
			continue
		}
		if errors.Is(err, errBufferOverflow) {
			continue
		}
		again, err := b.recoverScan(ctx, v.queue, false, v.fullPrefetch()+scanWindow, err)
		if !again {
			return err
		}
		b.pool.isolate(v.queue) // there may be more such messages, and each ends the connection
	}
}

// fullPrefetch lets the broker send the next batch while this one is stored.
func (v *queueDrain) fullPrefetch() int {
	return max(2*min(v.batchLimits.Messages, maxScanWindow), minPrefetch)
}

// memoryLimit is how many bytes the drain has in memory at most, unless minPrefetch messages take
// more. The prefetch aims at half of it.
func (v *queueDrain) memoryLimit() int { return 16 * min(max(v.batchLimits.Bytes, 64<<10), 8<<20) }

// prefetch returns the prefetch that fits the recent messages. It moves in large steps, because each change needs a new
// consumer.
func (v *queueDrain) prefetch() int {
	if v.largestRecent == 0 || v.slowStartLeft > 0 {
		return minPrefetch
	}
	n := v.fullPrefetch()
	for fitting := v.share.Room(v.memoryLimit()) / 2 / v.largestRecent; n > fitting; {
		n /= 2
	}
	return max(n, minPrefetch)
}

// runChannel drains on one channel, and requeues the messages that it has not removed.
func (v *queueDrain) runChannel(ctx context.Context) error {
	over := v.broker.pool.acquire(v.queue)
	defer v.broker.pool.release(over)
	c, err := over.consume.get(ctx)
	if err != nil {
		return err
	}
	if v.broker.pool.isCrowded(over, int(c.Config.ChannelMax)) {
		return errCrowded
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return err
	}
	last, end := wait.GracePeriod(ctx, scanCleanupTimeout)
	defer end()
	v.share = drainbudget.Join(ctx)
	defer v.share.Close()
	t := &drainChannel{queueDrain: v, conn: c, ch: ch, closedError: closedErrorFunc(c, ch, v.queue), cleanupCtx: last}
	defer t.requeueAndClose()
	for err == nil {
		err = t.consume(ctx)
	}
	return err
}

// drainChannel is a drain's channel, with one consumer at a time.
type drainChannel struct {
	*queueDrain
	conn        *conn
	ch          *amqp.Channel
	closedError func() error    // why the channel is closed
	cleanupCtx  context.Context // for requests: one that is broken off leaves the channel unusable
	tag         string          // of the running consumer, or empty
	consumerSeq int
}

// consume runs one consumer. It returns nil if another prefetch is due.
func (t *drainChannel) consume(ctx context.Context) error {
	in, err := t.start()
	if err != nil {
		return err
	}
	for {
		batch := in.nextBatch(ctx, t.batchLimits)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case t.ch.IsClosed():
			return t.closedError()
		case len(batch) == 0:
			return t.endReason(ctx, in)
		}
		whole := t.properties.restoreAll(ctx, batch)
		if len(whole) > 0 {
			if err := t.storeAndAck(ctx, in, whole); err != nil {
				return err
			}
		}
		if len(whole) < len(batch) {
			return errHiddenProperties
		}
	}
}

func (t *drainChannel) start() (*drainBuffer, error) {
	t.consumerSeq++
	// The doctor knows by the first two words that this consumer is not a service.
	tag, prefetch := fmt.Sprintf("holdfast sift for the failure store %06d", t.consumerSeq), t.prefetch()
	feed, err := startConsumer(t.cleanupCtx, t.conn, t.ch, t.queue, tag, prefetch)
	if err != nil {
		if breaksConnection(err) {
			t.broker.pool.isolate(t.queue)
		}
		return nil, err
	}
	t.tag = tag
	in := &drainBuffer{ready: make(chan bufferedMessage, prefetch), maxBytes: int64(t.memoryLimit()), share: t.share}
	go in.fill(feed, func(d *amqp.Delivery) *broker.Stored {
		return t.broker.withRoutes(t.cleanupCtx, storedFromDelivery(d, namesOf(t.broker.conf.Namespace), t.conn.server, t.queue))
	})
	return in, nil
}

// storeAndAck stores a batch, then acknowledges it.
func (t *drainChannel) storeAndAck(ctx context.Context, in *drainBuffer, batch []bufferedMessage) error {
	list, size := make([]*broker.Stored, len(batch)), 0
	t.largestRecent = t.largestRecent / 2
	t.slowStartLeft = max(t.slowStartLeft-len(batch), 0)
	for i, a := range batch {
		list[i], size, t.largestRecent = a.Stored, size+a.size, max(t.largestRecent, a.size)
	}
	if err := t.store(ctx, list); err != nil {
		return err
	}
	// Cancel the consumer before the acknowledgement triggers more deliveries. To change the prefetch,
	// cancel only when it is full: a message in flight would count as delivered, and lose its position.
	if full := len(batch)+len(in.ready) == cap(in.ready); ctx.Err() != nil || in.overflowed.Load() || full && t.prefetch() != cap(in.ready) {
		if err := t.stop(); err != nil {
			return t.classify(err)
		}
	}
	in.count(-size)
	defer ackWriteTimeout(t.conn, ackTimeout)()()
	return t.classify(t.ch.Ack(batch[len(batch)-1].tag, true))
}

func (t *drainChannel) classify(err error) error {
	if err != nil && t.ch.IsClosed() {
		return t.closedError()
	}
	return t.conn.classify(err)
}

// endReason says why no more messages come. It returns nil if we have ended the consumer.
func (t *drainChannel) endReason(ctx context.Context, in *drainBuffer) error {
	if in.overflowed.Load() {
		t.slowStartLeft = cap(in.ready) // so no message goes back twice for this reason
		return errBufferOverflow
	}
	if t.tag == "" {
		return nil
	}
	if _, err := inspectQueue(ctx, t.conn, t.queue); err != nil {
		return err
	}
	return classified(broker.ErrDetached, "the broker cancelled the failure store's consumer of queue %q: the queue was deleted or moved, "+
		"or a batch was not stored within the broker's consumer timeout", t.queue)
}

func (t *drainChannel) stop() error {
	tag := t.tag
	t.tag = ""
	if tag == "" {
		return nil
	}
	return cancelWithHandover(t.cleanupCtx, t.conn, t.ch, t.queue, t.queueType, tag)
}

// requeueAndClose requeues the unacknowledged messages: see [session.requeueAndClose].
func (t *drainChannel) requeueAndClose() {
	if !t.ch.IsClosed() && t.conn.server.nackIsFree() && t.stop() == nil {
		_ = t.ch.Nack(0, true, true) // the close does the same if this fails
	}
	_ = closeChannel(t.cleanupCtx, t.conn, t.ch) // it fails only with the connection
}

// drainBuffer holds the messages that one consumer has received, until they join a batch.
type drainBuffer struct {
	ready      chan bufferedMessage // has room for the prefetch; closed when no more will come
	bytes      atomic.Int64         // of the messages that are not acknowledged
	maxBytes   int64                // for those bytes
	share      *drainbudget.Share
	overflowed atomic.Bool
}

// count adds to the bytes in memory, and reports whether they fit.
func (in *drainBuffer) count(size int) bool {
	inBudget := in.share.Add(size)
	return in.bytes.Add(int64(size)) <= in.maxBytes && inBudget
}

type bufferedMessage struct {
	*broker.Stored
	tag  uint64
	size int
}

// fill reads feed until it ends. RabbitMQ has no prefetch in bytes, and the client buffers without a bound. So if large
// messages follow small ones, fill drops the first that does not fit and all after it. They are not acknowledged, and go
// back with the channel.
func (in *drainBuffer) fill(feed <-chan amqp.Delivery, read func(*amqp.Delivery) *broker.Stored) {
	for d := range feed {
		if in.overflowed.Load() {
			continue
		}
		size := len(d.Body) + wire.TableSize(d.Headers)
		if !in.count(size) && cap(in.ready) > minPrefetch || len(in.ready) == cap(in.ready) {
			in.count(-size)
			in.overflowed.Store(true)
			close(in.ready)
			continue
		}
		in.ready <- bufferedMessage{read(&d), d.DeliveryTag, size}
	}
	if !in.overflowed.Load() {
		close(in.ready)
	}
}

// nextBatch waits for a batch. That is empty only if ctx or the flow has ended.
func (in *drainBuffer) nextBatch(ctx context.Context, most broker.Batch) (batch []bufferedMessage) {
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
			batch = append(batch, a)
			size = size + len(a.Message.Body)
		case <-due:
			return batch
		case <-ctx.Done():
			return batch
		}
	}
	return batch
}
