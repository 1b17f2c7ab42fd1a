package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// The queueReader is a scan's AMQP side: it takes the messages, and gives the kept ones back in their old order.

const (
	// maxScanWindow and maxScanBytes bound how far a scan reads ahead: in messages, and in bytes at their average size
	// so far.
	maxScanWindow = 8192
	maxScanBytes  = 64 << 20

	// arrivalWait is how long to wait for the next message while the broker is sending. The wait is repeated at most
	// maxArrivalWaits times.
	arrivalWait     = 200 * time.Millisecond
	maxArrivalWaits = 10

	// requeueWait is how long the queue may take to count requeued messages.
	requeueWait = time.Second

	// delayedRequeueWait replaces requeueWait for a queue with RabbitMQ's delayed retry, whose depth does not show
	// requeued messages.
	delayedRequeueWait = 50 * time.Millisecond

	// fetchBatch is how many messages are taken at once without a consumer.
	fetchBatch = 32

	// fetchedRange is how many messages from basic.get are requeued at once. Each is a request of its own to a quorum
	// queue, which is only certain to accept 32 at a time. The channel buffers the others: they would lose their order,
	// and count as delivered when it is closed.
	fetchedRange = 10

	// singleConsumers is how many messages a reader with singly takes one by one, each with a consumer of its own,
	// before its window begins to grow. RabbitMQ 3 requeues in order only for up to 32 consumers, so this leaves a few
	// for the growing windows.
	singleConsumers = 24
)

// queueReader takes messages from the head of a queue, in order. It takes no more than its limit, reads at most a
// window ahead, and requeues nothing before the end.
//
// A consumer without a prefetch would pour the whole queue into memory. But a prefetch fills up with kept messages. So
// the reader starts a new consumer, with a window (prefetch) of its own, when the old one is half full of them.
//
// A message on its way to a cancelled consumer goes back into the queue at another position. So a consumer is cancelled
// only when the broker has sent it all that it may. Each acknowledgement allows one more delivery, so acknowledgements
// are deferred when no more deliveries are wanted.
type queueReader struct {
	conn      *conn
	ch        *amqp.Channel
	queue     string
	queueType queueType
	acks      *acker // writes the acknowledgements, in batches

	// useGet reads with basic.get and starts no consumer, because an auto-delete queue goes with its last consumer.
	useGet bool
	// singly reads ahead as little as possible, since each message that is taken gets marked as redelivered.
	singly bool
	taken  takenMessages // their delivery counts, and their content if it may be needed again

	window      int                  // the prefetch of the running consumer, and the basis for the next
	remaining   int                  // still to be taken
	deliveries  <-chan amqp.Delivery // nil once the channel has ended
	tag         string               // of the running consumer, or empty
	consumerSeq int                  // numbers the consumers' tags
	kept        int                  // how many kept messages occupy the running consumer's window
	buffer      []amqp.Delivery      // received, and not yet handed to the scan
	last        amqp.Delivery        // the latest delivery, without its content
	received    int                  // how many deliveries it has had
	bytes       int                  // of all received bodies
	keptRanges  []keptRange          // one for each consumer with kept messages, in order

	// consumersServed is how many of the reader's consumers have got messages. A quorum queue goes on counting each as
	// a consumer until those are settled.
	consumersServed int

	mu           sync.Mutex // guards the fields below, which ack uses from other goroutines
	firstTag     uint64     // the running consumer's first delivery tag; 0 if none runs
	credit       int        // how many messages the broker may still send it
	ackBudget    int        // how many acknowledgements may trigger another delivery
	deferredAcks []pendingAck
	ackDeferred  chan struct{} // signalled when one is deferred
}

// keptRange describes the kept messages of one consumer, which one nack requeues together.
type keptRange struct {
	consumer string
	tag      uint64 // the highest delivery tag among them
	messages int
}

// keep records messages that stay unacknowledged until the scan ends.
func (r *queueReader) keep(messages ...*amqp.Delivery) {
	for _, m := range messages {
		r.occupyWindow(m)
	}
	r.giveBackLater(messages...)
}

// keepBuffered keeps the messages that were read ahead, and that the scan will not see.
func (r *queueReader) keepBuffered() {
	for i := range r.buffer {
		r.giveBackLater(&r.buffer[i])
	}
	r.buffer = nil
}

// occupyWindow records that a message keeps its place in the running consumer's window for now. A message of an earlier
// consumer has no place there.
func (r *queueReader) occupyWindow(m *amqp.Delivery) {
	if m.ConsumerTag == r.tag {
		r.kept++
	}
}

// giveBackLater adds messages to the ranges that are requeued at the end.
func (r *queueReader) giveBackLater(messages ...*amqp.Delivery) {
	for _, m := range messages {
		// The ranges are sorted by consumer. The last one does not always fit: a message that is kept because its copy
		// failed may belong to an earlier consumer.
		i, there := slices.BinarySearchFunc(r.keptRanges, m.ConsumerTag, func(span keptRange, name string) int { return strings.Compare(span.consumer, name) })
		if !there {
			r.keptRanges = slices.Insert(r.keptRanges, i, keptRange{consumer: m.ConsumerTag})
		}
		span := &r.keptRanges[i]
		span.tag = max(span.tag, m.DeliveryTag)
		span.messages++
		r.taken.keep(m.DeliveryTag) // may move its content from memory to a file
	}
}

// ack acknowledges a message, or defers that if it would trigger an unwanted delivery. It may be called from any
// goroutine.
func (r *queueReader) ack(m pendingAck) {
	r.taken.forget(m.tag)
	r.mu.Lock()
	// It belongs to the running consumer, and so frees a place in its prefetch.
	refills := r.firstTag > 0 && m.tag >= r.firstTag
	if refills && r.ackBudget == 0 {
		r.deferredAcks = append(r.deferredAcks, m)
		r.mu.Unlock()
		select {
		case r.ackDeferred <- struct{}{}:
		default:
		}
		return
	}
	if refills {
		r.ackBudget--
		r.credit++
	}
	r.mu.Unlock()
	r.acks.settle(m)
}

// deferAcks defers further acknowledgements, so that they trigger no more deliveries.
func (r *queueReader) deferAcks() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ackBudget = 0
}

// ackBudgetSpent reports whether further acknowledgements must be deferred.
func (r *queueReader) ackBudgetSpent() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ackBudget == 0
}

// creditSpent reports whether the broker has sent the consumer all that it may.
func (r *queueReader) creditSpent() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.credit == 0
}

// ensureConsumer makes sure that a consumer runs while there is something to take. It replaces one whose window is half
// full of kept messages. It also ends one whose ackBudget is spent, so that the deferred acknowledgements can go out.
// Otherwise they would wait for the end of a slow scan, and a kill in that time would leave those messages in the queue
// although they were copied.
//
// A request that ctx cancels leaves the channel in an unknown state, so ctx must last as long as the channel is needed.
func (r *queueReader) ensureConsumer(ctx context.Context) error {
	if r.tag != "" && (r.kept > r.window/2 || r.ackBudgetSpent()) {
		if err := r.finishConsumer(ctx); err != nil {
			return err
		}
	}
	// Use up the buffer first. If another client holds the remaining messages, a new consumer would wait in vain, once for
	// each buffered message.
	if r.deliveries == nil && r.remaining > 0 && len(r.buffer) == 0 {
		return r.start(ctx)
	}
	return nil
}

// onDelivery handles one receive from the deliveries channel.
func (r *queueReader) onDelivery(m amqp.Delivery, ok bool) {
	if !ok {
		r.deliveries = nil
		return
	}
	r.buffer = append(r.buffer, m)
	r.recordDelivery(m)
}

// poll takes a message that has arrived, and reports whether there was one.
func (r *queueReader) poll() bool {
	select {
	case m, ok := <-r.deliveries:
		r.onDelivery(m, ok)
		return ok
	default:
		return false
	}
}

func (r *queueReader) recordDelivery(m amqp.Delivery) {
	r.remaining--
	r.received++
	// The first message always counts, even from basic.get, whose consumer tag is empty.
	if r.received == 1 || m.ConsumerTag != r.last.ConsumerTag {
		r.consumersServed++
	}
	r.taken.add(m)
	r.bytes += len(m.Body)
	r.last = amqp.Delivery{ConsumerTag: m.ConsumerTag, DeliveryTag: m.DeliveryTag, Redelivered: m.Redelivered}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.credit--
}

// next takes a message out of the buffer.
func (r *queueReader) next() *amqp.Delivery {
	if len(r.buffer) == 0 {
		return nil
	}
	m := r.buffer[0]
	r.buffer[0] = amqp.Delivery{} // so that the array does not keep the body in memory
	r.buffer = r.buffer[1:]
	return &m
}

// start asks for more messages, with a new consumer or with basic.get.
func (r *queueReader) start(ctx context.Context) error {
	if r.useGet {
		return r.fetch(ctx)
	}
	if r.singly || r.kept > r.window/2 {
		r.window = r.nextWindow()
	}
	r.consumerSeq++
	// The number is padded, since RabbitMQ sorts consumers by their tags when it requeues. By the first two words,
	// holdfast doctor knows that this consumer is not a service.
	tag := fmt.Sprintf("holdfast sift %06d", r.consumerSeq)
	prefetch := min(r.window, r.remaining)
	r.mu.Lock()
	r.firstTag = r.last.DeliveryTag + 1 // a channel numbers its deliveries across all consumers
	r.credit = prefetch
	r.ackBudget = r.remaining - prefetch // the messages that are wanted beyond the first window
	if r.singly {
		r.ackBudget = 0
	}
	r.mu.Unlock()
	feed, err := startConsumer(ctx, r.conn, r.ch, r.queue, tag, prefetch)
	if err != nil {
		return err
	}
	r.deliveries = feed
	r.tag = tag
	r.kept = 0
	return nil
}

func startConsumer(ctx context.Context, c *conn, ch *amqp.Channel, queue, tag string, prefetch int) (<-chan amqp.Delivery, error) {
	feed, err := call(ctx, c, func() (<-chan amqp.Delivery, error) {
		if err := ch.Qos(prefetch, noByteLimit, perConsumer); err != nil {
			return nil, err
		}
		return ch.Consume(queue, tag, manualAck, notExclusive, allowLocal, awaitReply, nil)
	})
	return feed, refusedRead(queue, err)
}

// errGetRefused means that a queue refuses basic.get, as a quorum queue with a single active consumer does.
var errGetRefused = errors.New("rabbitmq: a quorum queue")

// fetch gets the next few messages with basic.get, and puts them into a closed deliveries channel.
func (r *queueReader) fetch(ctx context.Context) error {
	feed := make(chan amqp.Delivery, fetchBatch)
	defer close(feed)
	r.deliveries = feed
	for range min(r.remaining, fetchBatch, r.window) {
		m, err := call(ctx, r.conn, func() (*amqp.Delivery, error) {
			m, there, err := r.ch.Get(r.queue, manualAck)
			if !there {
				return nil, err
			}
			return &m, err
		})
		if amqpErr := serverError(err); amqpErr != nil && amqpErr.Code == amqp.ResourceLocked && strings.Contains(amqpErr.Reason, "quorum") {
			return errGetRefused
		}
		if err != nil {
			return refusedRead(r.queue, err)
		}
		if m == nil {
			return nil
		}
		if r.queueType == queueUnknown {
			// It may be a quorum queue. A made-up consumer tag splits the messages into ranges of fetchedRange, because
			// giveBackLater makes one range for each tag.
			m.ConsumerTag = fmt.Sprintf("fetched %09d", m.DeliveryTag/fetchedRange)
		}
		feed <- *m
	}
	return nil
}

func refusedRead(queue string, err error) error {
	return classifyRefusal(fmt.Sprintf("queue %q", queue), []grant{{Right: "read", Kind: "queue", Name: queue}}, err)
}

// nextWindow returns the next consumer's prefetch. It doubles, as far as memory allows, so that a long queue needs few
// consumers: RabbitMQ 3 requeues in order only for up to 32. With singly it starts at 1, and later is twice the
// messages received beyond singleConsumers.
func (r *queueReader) nextWindow() int {
	averageBytes := r.bytes / max(r.received, 1)
	fitInMemory := maxScanBytes / max(averageBytes, 1)
	maxWindow := min(maxScanWindow, fitInMemory)
	if r.singly {
		grown := min(2*(r.received-singleConsumers), maxWindow)
		return max(grown, 1)
	}
	doubled := min(2*r.window, maxWindow)
	return max(doubled, r.window) // it never shrinks
}

// stop cancels the consumer, and sends the deferred acknowledgements, which now trigger no deliveries. Messages in
// flight can still be read.
func (r *queueReader) stop(ctx context.Context) error {
	if r.tag != "" {
		if err := cancelWithHandover(ctx, r.conn, r.ch, r.queue, r.queueType, r.tag); err != nil {
			return err
		}
		r.tag = ""
	}
	r.mu.Lock()
	deferred := r.deferredAcks
	r.deferredAcks = nil
	r.firstTag = 0
	r.mu.Unlock()
	for _, m := range deferred {
		r.acks.settle(m)
	}
	return nil
}

// finishConsumer receives the messages that the broker is about to send, and cancels the consumer.
func (r *queueReader) finishConsumer(ctx context.Context) error {
	r.deferAcks()
	for r.deliveries != nil && r.tag != "" && !r.creditSpent() {
		if arrived := r.awaitDelivery(ctx); !arrived {
			break
		}
	}
	if err := r.stop(ctx); err != nil {
		return err
	}
	for r.deliveries != nil { // the client closes the channel after the cancel
		m, ok := <-r.deliveries
		r.onDelivery(m, ok)
	}
	return nil
}

// awaitDelivery takes one more message, and reports whether one came. The broker or the network may be slow, so it
// waits several times while the queue has messages and no other consumer.
func (r *queueReader) awaitDelivery(ctx context.Context) bool {
	for range maxArrivalWaits {
		select {
		case m, ok := <-r.deliveries:
			r.onDelivery(m, ok)
			return ok
		case <-time.After(arrivalWait):
		case <-ctx.Done():
			return false
		}
		// Then nothing may be on its way: the queue is empty, or its messages may go to somebody else.
		if q, err := r.inspect(ctx); err != nil || q.Messages == 0 || q.Consumers > 1 {
			break
		}
	}
	return r.poll()
}

// takeRedelivered takes the other messages that anybody has requeued before, until it has limit messages in total. A
// quorum queue keeps requeued messages in a separate list, ahead of the undelivered ones, and appends to that list.
// Requeuing only some of them would change their order. Requeuing all keeps it. The length of that list is unknown, so
// it takes growing windows until one ends with a message that is not redelivered.
func (r *queueReader) takeRedelivered(ctx context.Context, limit int) error {
	const firstWindow = 8 // a small one takes few messages needlessly, and a large one needs fewer consumers
	for window := firstWindow; r.last.Redelivered && r.received < limit; window *= 2 {
		took, err := r.takeMore(ctx, limit-r.received, window)
		if err != nil || took == 0 {
			return err
		}
	}
	return nil
}

// takeMore takes further messages with one consumer, keeps them, and returns how many it took. That is at most n, and
// normally at most window. Starting and cancelling the consumer also makes a quorum queue process earlier
// acknowledgements: see [syncAcks].
func (r *queueReader) takeMore(ctx context.Context, n, window int) (int, error) {
	before := r.received
	r.remaining = n
	r.window = min(window, maxScanWindow)
	r.kept = 0
	if err := r.start(ctx); err != nil {
		return 0, err
	}
	if err := r.finishConsumer(ctx); err != nil {
		return 0, err
	}
	r.keepBuffered()
	return r.received - before, nil
}

// consumerLost reports whether deliveries have ended although we did not cancel the consumer.
func (r *queueReader) consumerLost() bool {
	return r.deliveries == nil && r.tag != "" && len(r.buffer) == 0
}

// requeueAll requeues the unacknowledged messages, one range after the other, to keep their order. The last nack covers
// all that is left. That is the last range, or more if an earlier one has failed, so that closing the channel does not
// count as their delivery.
func (r *queueReader) requeueAll(ctx context.Context) (err error) {
	if n := len(r.keptRanges); n > 1 {
		err = r.requeueRanges(ctx, r.keptRanges[:n-1])
	}
	return cmp.Or(err, r.conn.preferConnError(r.ch.Nack(everyTag, andEarlier, withRequeue)))
}

// requeueRanges nacks each range, and waits until the queue's depth has risen by it, because the broker may reorder
// requests in its pipeline.
func (r *queueReader) requeueRanges(ctx context.Context, ranges []keptRange) error {
	maxWait := requeueWait
	if r.taken.cost.Delays { // the queue has delayed retry
		maxWait = delayedRequeueWait
	}
	q, err := r.inspect(ctx)
	for _, span := range ranges {
		if err != nil {
			break
		}
		if err := r.ch.Nack(span.tag, andEarlier, withRequeue); err != nil {
			return r.conn.preferConnError(err)
		}
		q, err = r.awaitDepth(ctx, q.Messages+span.messages, maxWait)
	}
	return err
}

// failDeferredAcks fails the deferred acknowledgements with [broker.ErrClosed].
func (r *queueReader) failDeferredAcks() {
	r.mu.Lock()
	deferred := r.deferredAcks
	r.deferredAcks = nil
	r.mu.Unlock()
	for _, m := range deferred {
		m.observer.onSettled(broker.ErrClosed, m.done)
	}
}

// This section gives the kept messages back at the end of a scan, in their old order and, where the broker allows it,
// without raising their delivery counts.

// requeueAndClose requeues the unacknowledged messages, and reports whether the channel was closed cleanly. From
// RabbitMQ 4.3 on it nacks them, which counts no delivery. Before that, the close requeues them. See also
// [session.requeueAndClose].
func (s *scanRun) requeueAndClose(ctx context.Context) (closed bool, err error) {
	closes := s.ch.NotifyClose(make(chan *amqp.Error, 1))
	if s.queueType != queueClassic && !s.ch.IsClosed() && !s.refused { // a refused scan must not cost more messages a delivery
		err = s.takeRest(ctx)
	}
	if err == nil && s.checksShortfall() {
		s.beforeReturn, err = s.reader.inspect(ctx) // to see afterwards whether a delivery limit has dropped any
	}
	if s.conn.server.nackIsFree() && !s.ch.IsClosed() { // also after an error: the end of the channel would count
		err = cmp.Or(err, s.reader.requeueAll(ctx))
	}
	if err != nil || s.ch.IsClosed() {
		return false, err
	}
	if err := closeChannel(ctx, s.conn, s.ch); err != nil {
		return false, err
	}
	closeErr := <-closes // closing also succeeds if the channel has just been lost, so ask why it is closed
	return closeErr == nil, nil
}

// takeRest prepares a quorum queue for the requeue. It lets the queue process the last acknowledgements, and then takes
// all messages that were requeued before, because giving back only some of those would reorder them.
func (s *scanRun) takeRest(ctx context.Context) error {
	hasKept := !s.allRemoved()
	// A close would lose acknowledgements that the broker still buffers. Taking one more message flushes them, but is
	// skipped if a single delivery would bring that message too near its limit.
	if s.reader.acks.inBurst() && !s.reader.taken.isTooHigh(countAfterFirstRead) {
		const messages, window = 1, 1
		took, err := s.reader.takeMore(ctx, messages, window)
		if err != nil {
			return err
		}
		hasKept = hasKept || took > 0
	}
	if !hasKept {
		return nil
	}
	return s.reader.takeRedelivered(ctx, s.depth)
}

// awaitDepth waits until the queue counts requeued messages again, for which a quorum queue needs a moment. Somebody
// else may take messages meanwhile, so it returns the last count after maxWait.
func (r *queueReader) awaitDepth(ctx context.Context, depth int, maxWait time.Duration) (amqp.Queue, error) {
	return r.await(ctx, maxWait, func(q amqp.Queue) bool { return q.Messages >= depth })
}

func (r *queueReader) await(ctx context.Context, maxWait time.Duration, reached func(amqp.Queue) bool) (amqp.Queue, error) {
	for deadline := time.Now().Add(maxWait); ; {
		q, err := r.inspect(ctx)
		if err != nil || reached(q) || time.Now().After(deadline) {
			return q, err
		}
		if !wait.Sleep(ctx, recountPoll) {
			return q, ctx.Err()
		}
	}
}

// inspect returns the queue's counts. It prefers the reader's own channel, which saves two round trips.
func (r *queueReader) inspect(ctx context.Context) (amqp.Queue, error) {
	if ctx.Err() != nil {
		return amqp.Queue{}, ctx.Err()
	}
	if r.ch.IsClosed() {
		return inspectQueue(ctx, r.conn, r.queue)
	}
	q, err := call(ctx, r.conn, func() (amqp.Queue, error) {
		return r.ch.QueueDeclarePassive(r.queue, durable, noAutoDelete, notExclusive, awaitReply, nil)
	})
	return q, refusedRead(r.queue, err)
}
