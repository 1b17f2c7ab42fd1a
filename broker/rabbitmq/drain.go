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
	"github.com/holdfast-mq/holdfast/internal/base/drainbudget"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/topology"
)

// A drain consumes in batches, and acknowledges each batch once it is stored. RabbitMQ has no prefetch in bytes, so
// most of this file adapts the prefetch to the size of the messages.

// minPrefetch is a drain's prefetch until it knows how large the messages are, and whether the store works.
const minPrefetch = drainbudget.MinMessages

// errBufferOverflow ends a channel on which more has arrived than a drain has room for. The next channel starts with
// the least prefetch.
var errBufferOverflow = errors.New("rabbitmq: no room for the prefetched messages")

// errShortOfChannels sends a drain to a spare connection, because the shared one is short of channels.
var errShortOfChannels = errors.New("rabbitmq: the shared connection has few channels left")

// Drain implements [broker.Drainer]. It marks the queue as drained, by declaring an exchange named after it, so that
// other processes can ask: see [Broker.Drained]. [broker.Stored].Ref stays empty, since RabbitMQ gives messages no id.
// A batch also ends where the prefetch does, so the first one is small.
//
// It refuses streams, and queues that the broker may delete when their consumer goes. Messages that RabbitMQ cannot
// convert from AMQP 1.0 are replaced by readable copies, as by [Broker.Sift].
func (b *Broker) Drain(ctx context.Context, queue string, limits broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	q := &queueDrain{broker: b, queue: queue, batchLimits: limits, store: keep}
	err := b.withDeclarer(ctx, queue, func(d *declarer) (err error) {
		if q.queueType, err = b.checkDrainable(d); err != nil {
			return err
		}
		return d.declareExchange(topology.DrainMark(queue))
	})
	if err != nil {
		return err
	}
	return q.run(ctx)
}

// checkDrainable returns the type of d's queue, or an error if it cannot be drained.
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
	// check has refused what a consumer cannot use, such as a stream or a queue that is known to be auto-delete. What
	// remains is a queue whose arguments are not known, as when this user may not ask for them.
	if err == nil && found.mayAutoDelete(d.queue) {
		err = classified(broker.ErrPermission, "queue %q may be an auto-delete queue, which RabbitMQ would delete when serve stops reading it: "+
			"grant configure on it, so that Holdfast can find out", d.queue)
	}
	return found.queueType, err
}

// Drained implements [broker.Drainer]: it reports whether the exchange that marks queue exists. The broker logs a line
// each time the answer is no.
func (b *Broker) Drained(ctx context.Context, queue string) (marked bool, err error) {
	marker := topology.DrainMark(queue)
	err = b.withDeclarer(ctx, queue, func(d *declarer) error {
		err := d.request(exchangeText(marker.Name), marker.Needs(), func(ch *amqp.Channel) error {
			return ch.ExchangeDeclarePassive(marker.Name, marker.Type, marker.Durable, marker.Delete, marker.Internal, awaitReply, nil)
		})
		marked = err == nil
		if errors.Is(err, broker.ErrMissing) {
			return nil
		}
		return err
	})
	return marked, err
}

// Undrain implements [broker.Drainer]: it deletes the exchange that marks queue.
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	marker := topology.DrainMark(queue)
	return b.withDeclarer(ctx, queue, func(d *declarer) error {
		// Only if it has no bindings: an exchange with bindings is somebody else's.
		return d.request(exchangeText(marker.Name), marker.Needs(), func(ch *amqp.Channel) error { return ch.ExchangeDelete(marker.Name, onlyIfUnused, awaitReply) })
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
	return b.declareSlots.run(ctx, func() error { // limits how many declarations run at once
		d := &declarer{layout: b.layout(c, broker.Subscription{Queue: queue}), ctx: ctx, conn: c}
		defer d.close()
		return f(d)
	})
}

// queueDrain empties one queue, on one channel after the other. It only consumes, so a memory or disk alarm of the
// broker, which blocks publishers, does not stop it.
type queueDrain struct {
	broker      *Broker
	queue       string
	queueType   queueType
	batchLimits broker.Batch
	store       func(context.Context, []*broker.Stored) error

	properties propertyReader     // restores the properties of AMQP 1.0 messages, which AMQP 0.9.1 hides
	share      *drainbudget.Share // this channel's part of the memory that all drains share; nil without such a budget

	largestRecent int // the size of the largest recent message; 0 before the first
	slowStartLeft int // after an overflow: how many more messages to take with the least prefetch
}

// run drains until ctx ends or something fails. After an obstacle that it can remove, it goes on with a new channel.
func (q *queueDrain) run(ctx context.Context) error {
	b := q.broker
	if err := b.acquire(); err != nil {
		return err
	}
	defer b.connUsers.Done()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(b.ctx, func() { cancel(broker.ErrClosed) })()
	q.properties = propertyReader{broker: b, queue: q.queue}
	for {
		err := q.runChannel(ctx)
		if errors.Is(err, errHiddenProperties) {
			q.properties.read(ctx)
			continue
		}
		if errors.Is(err, errShortOfChannels) {
			b.pool.isolate(q.queue) // the next channel uses a spare connection
			continue
		}
		if errors.Is(err, errBufferOverflow) {
			continue
		}
		// A message that RabbitMQ cannot convert ends the connection. If err looks like that, search for it and replace
		// it.
		const done = false                           // unlike a scan, a drain has no end
		searchLimit := q.fullPrefetch() + scanWindow // what may have been on its way, and a margin
		again, err := b.recoverScan(ctx, q.queue, done, searchLimit, err)
		if !again {
			return err
		}
		b.pool.isolate(q.queue) // there may be more such messages, and each ends the connection
	}
}

// fullPrefetch is two batches, which lets the broker send the next while this one is stored.
func (q *queueDrain) fullPrefetch() int {
	return max(2*min(q.batchLimits.Messages, maxScanWindow), minPrefetch)
}

// memoryLimit returns how many bytes the drain has in memory at most, unless minPrefetch messages take more. That is 16
// batches, but between 1 MiB and 128 MiB.
func (q *queueDrain) memoryLimit() int {
	const batches, minBatchBytes, maxBatchBytes = 16, 64 << 10, 8 << 20
	batchBytes := max(q.batchLimits.Bytes, minBatchBytes)
	return batches * min(batchBytes, maxBatchBytes)
}

// prefetch returns the prefetch at which messages like the largest recent one fill at most half of the drain's memory.
// It halves the full prefetch until that fits: each change needs a new consumer, so the steps are large.
func (q *queueDrain) prefetch() int {
	if q.largestRecent == 0 || q.slowStartLeft > 0 {
		return minPrefetch
	}
	n := q.fullPrefetch()
	targetBytes := q.share.Room(q.memoryLimit()) / 2 // Room may be less, if other drains use the budget
	for n > targetBytes/q.largestRecent {
		n /= 2
	}
	return max(n, minPrefetch)
}

// runChannel drains on one channel, and requeues the messages that it has not removed.
func (q *queueDrain) runChannel(ctx context.Context) error {
	conns := q.broker.pool.acquire(q.queue)
	defer q.broker.pool.release(conns)
	c, err := conns.consume.get(ctx)
	if err != nil {
		return err
	}
	if q.broker.pool.isShortOfChannels(conns, int(c.Config.ChannelMax)) {
		return errShortOfChannels
	}
	ch, err := openChannel(ctx, c)
	if err != nil {
		return err
	}
	cleanupCtx, end := wait.GracePeriod(ctx, scanCleanupTimeout) // outlives ctx for a while
	defer end()
	q.share = q.batchLimits.Budget.Join()
	defer q.share.Close()
	dc := &drainChannel{queueDrain: q, conn: c, ch: ch, closedError: closedErrorFunc(c, ch, q.queue), cleanupCtx: cleanupCtx}
	defer dc.requeueAndClose()
	for err == nil {
		err = dc.consume(ctx)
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
func (dc *drainChannel) consume(ctx context.Context) error {
	buf, err := dc.start()
	if err != nil {
		return err
	}
	for {
		batch := buf.nextBatch(ctx, dc.batchLimits)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case dc.ch.IsClosed():
			return dc.closedError()
		case len(batch) == 0:
			return dc.endReason(ctx, buf)
		}
		// restored ends before the first message whose properties must be read over AMQP 1.0. For that read, the
		// channel gives the rest back.
		restored := dc.properties.restoreAll(ctx, batch)
		if len(restored) > 0 {
			if err := dc.storeAndAck(ctx, buf, restored); err != nil {
				return err
			}
		}
		if len(restored) < len(batch) {
			return errHiddenProperties
		}
	}
}

// start starts a consumer, and returns the buffer that its messages go into.
func (dc *drainChannel) start() (*drainBuffer, error) {
	dc.consumerSeq++
	// By the first two words, holdfast doctor knows that this consumer is not a service.
	tag, prefetch := fmt.Sprintf("holdfast sift for the failure store %06d", dc.consumerSeq), dc.prefetch()
	feed, err := startConsumer(dc.cleanupCtx, dc.conn, dc.ch, dc.queue, tag, prefetch)
	if err != nil {
		if breaksConnection(err) {
			dc.broker.pool.isolate(dc.queue) // so that further tries do not disturb the other queues
		}
		return nil, err
	}
	dc.tag = tag
	buf := &drainBuffer{ready: make(chan bufferedMessage, prefetch), maxBytes: int64(dc.memoryLimit()), share: dc.share}
	go buf.fill(feed, func(d *amqp.Delivery) *broker.Stored {
		// withRoutes may add the queues to which the message's original exchange and key lead.
		m := storedFromDelivery(d, namesOf(dc.broker.conf.Namespace), dc.conn.server, dc.queue)
		return dc.broker.withRoutes(dc.cleanupCtx, dc.broker.formats.Attach(m))
	})
	return buf, nil
}

// storeAndAck stores a batch, then acknowledges it. It also tracks the size of recent messages, and cancels the
// consumer if the drain is ending or needs another prefetch.
func (dc *drainChannel) storeAndAck(ctx context.Context, buf *drainBuffer, batch []bufferedMessage) error {
	list, size := make([]*broker.Stored, len(batch)), 0
	dc.largestRecent = dc.largestRecent / 2 // forget a large message gradually
	dc.slowStartLeft = max(dc.slowStartLeft-len(batch), 0)
	for i, m := range batch {
		list[i] = m.Stored
		size += m.size
		dc.largestRecent = max(dc.largestRecent, m.size)
	}
	if err := dc.store(ctx, list); err != nil {
		return err
	}
	if dc.shouldCancel(ctx, buf, len(batch)) { // before the acknowledgement triggers more deliveries
		if err := dc.stop(); err != nil {
			return dc.classify(err)
		}
	}
	buf.count(-size)
	// Drop the connection if the write hangs.
	startTimeout := ackWriteTimeout(dc.conn, ackTimeout)
	stopTimeout := startTimeout()
	defer stopTimeout()
	return dc.classify(dc.ch.Ack(batch[len(batch)-1].tag, andEarlier))
}

// shouldCancel reports whether the consumer should end after a batch of this length. To change the prefetch, it ends
// only when the broker has sent all that the prefetch allows: a message in flight would count as delivered, and lose
// its position.
func (dc *drainChannel) shouldCancel(ctx context.Context, buf *drainBuffer, batchLen int) bool {
	prefetch := cap(buf.ready)
	full := batchLen+len(buf.ready) == prefetch
	if ctx.Err() != nil || buf.overflowed.Load() {
		return true
	}
	return full && dc.prefetch() != prefetch
}

// classify prefers the channel's close reason, which err lacks.
func (dc *drainChannel) classify(err error) error {
	if err != nil && dc.ch.IsClosed() {
		return dc.closedError()
	}
	return dc.conn.classify(err)
}

// endReason says why no more messages come. It returns nil if we have ended the consumer. After an overflow, it makes
// the next channel start slowly.
func (dc *drainChannel) endReason(ctx context.Context, buf *drainBuffer) error {
	if buf.overflowed.Load() {
		// The dropped messages are among the next prefetch. Take those slowly, so that none overflows a second time.
		dc.slowStartLeft = cap(buf.ready)
		return errBufferOverflow
	}
	if dc.tag == "" {
		return nil
	}
	if _, err := inspectQueue(ctx, dc.conn, dc.queue); err != nil { // its error, such as a missing queue, is more exact
		return err
	}
	return classified(broker.ErrDetached, "the broker cancelled the failure store's consumer of queue %q: the queue was deleted or moved, "+
		"or a batch was not stored within the broker's consumer timeout", dc.queue)
}

// stop cancels the running consumer, if there is one.
func (dc *drainChannel) stop() error {
	tag := dc.tag
	dc.tag = ""
	if tag == "" {
		return nil
	}
	return cancelWithHandover(dc.cleanupCtx, dc.conn, dc.ch, dc.queue, dc.queueType, tag)
}

// requeueAndClose requeues the unacknowledged messages. The close does that, but counts as a delivery. From RabbitMQ
// 4.3 on a nack does not, so it nacks first. The consumer must be gone by then, or it would get them again.
func (dc *drainChannel) requeueAndClose() {
	if !dc.ch.IsClosed() && dc.conn.server.nackIsFree() && dc.stop() == nil {
		_ = dc.ch.Nack(everyTag, andEarlier, withRequeue) // the close does the same if this fails
	}
	_ = closeChannel(dc.cleanupCtx, dc.conn, dc.ch) // it fails only with the connection
}

// drainBuffer holds the messages that one consumer has received, until they join a batch.
type drainBuffer struct {
	ready      chan bufferedMessage // has room for the prefetch; closed when no more will come
	bytes      atomic.Int64         // of the messages that are not acknowledged
	maxBytes   int64                // for those bytes
	share      *drainbudget.Share
	overflowed atomic.Bool
}

// count adds size, which may be negative, to the bytes in memory, and reports whether they fit.
func (buf *drainBuffer) count(size int) bool {
	inBudget := buf.share.Add(size)
	return buf.bytes.Add(int64(size)) <= buf.maxBytes && inBudget
}

type bufferedMessage struct {
	*broker.Stored
	tag  uint64
	size int
}

// fill reads feed until it ends. RabbitMQ has no prefetch in bytes, and the client buffers without a bound. So if large
// messages follow small ones, fill drops the first that does not fit and all after it. They are not acknowledged, and go
// back with the channel.
func (buf *drainBuffer) fill(feed <-chan amqp.Delivery, read func(*amqp.Delivery) *broker.Stored) {
	for d := range feed {
		if buf.overflowed.Load() {
			continue // keep emptying the client's buffer
		}
		size := len(d.Body) + wire.TableSize(d.Headers)
		fits := buf.count(size)
		overBudget := !fits && cap(buf.ready) > minPrefetch // the smallest prefetch must get through, whatever its size
		// buf.ready is full here only if the broker has exceeded the prefetch.
		if overBudget || len(buf.ready) == cap(buf.ready) {
			buf.count(-size)
			buf.overflowed.Store(true)
			close(buf.ready)
			continue
		}
		buf.ready <- bufferedMessage{read(&d), d.DeliveryTag, size}
	}
	if !buf.overflowed.Load() {
		close(buf.ready)
	}
}

// nextBatch waits for a batch. That is empty only if ctx has ended, or no more messages will come.
func (buf *drainBuffer) nextBatch(ctx context.Context, limits broker.Batch) (batch []bufferedMessage) {
	var due <-chan time.Time // nil until the first message, so that an idle queue yields no empty batch
	for size := 0; !limits.Full(len(batch), size) && len(batch) < cap(buf.ready); {
		select {
		case m, ok := <-buf.ready:
			if !ok {
				return batch
			}
			if due == nil {
				due = time.After(limits.Wait)
			}
			batch = append(batch, m)
			size = size + len(m.Message.Body)
		case <-due:
			return batch
		case <-ctx.Done():
			return batch
		}
	}
	return batch
}
