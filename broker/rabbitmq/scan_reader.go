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
)

const (
	// maxScanWindow and maxScanBytes bound what a scan has in memory: messages, and bytes by the average
	// of what it has seen.
	maxScanWindow = 8192
	maxScanBytes  = 64 << 20

	// arrivalWait is how long to wait for the next message while the broker is sending.
	arrivalWait     = 200 * time.Millisecond
	maxArrivalWaits = 10

	// requeueWait is how long the queue may take to count requeued messages.
	requeueWait = time.Second

	// delayedRequeueWait replaces it under delayed retry, where the count does not show them.
	delayedRequeueWait = 50 * time.Millisecond

	// fetchBatch is how many messages are taken at once without a consumer.
	fetchBatch = 32

	// fetchedRange is how many of those are requeued at once. Each is a request of its own to a quorum queue, and the
	// channel keeps back those beyond 32: they would lose their order, and count when it is closed.
	fetchedRange = 10

	// singleConsumers is how many messages a reader takes one by one. See [queueReader.nextWindow].
	singleConsumers = 24
)

// queueReader takes messages from the head of a queue, in order, never more than its limit and never
// more than a window ahead, and requeues none before the end.
//
// A consumer without bounds would pour the whole queue into memory. One with a prefetch is filled up
// by messages that are kept, and takes one more for each that is acknowledged. So there is a new
// consumer, with a window of its own, when the old one is half full of kept messages. A consumer is
// cancelled only when the broker has sent it all that it may: a message on its way to a cancelled one
// goes back into the queue, at another position. Until that is taken, acknowledgements that would
// trigger more deliveries are deferred.
type queueReader struct {
	conn      *conn
	ch        *amqp.Channel
	queue     string
	queueType queueType
	acks      *acker

	// useGet reads with basic.get and starts no consumer: see [queueInfo.mayAutoDelete].
	useGet bool
	singly bool // as in [queueScanner]
	taken  takenMessages

	window      int // of the next consumer
	remaining   int // still to be taken
	deliveries  <-chan amqp.Delivery
	tag         string // of the running consumer, or empty
	consumerSeq int
	kept        int // in the window of the running consumer
	buffer      []amqp.Delivery
	last        amqp.Delivery // without its content
	received    int
	bytes       int
	keptRanges  []keptRange // of the consumers, in order

	// consumersServed have got messages. A quorum queue counts each as a consumer until those are settled.
	consumersServed int

	mu           sync.Mutex
	firstTag     uint64 // the running consumer's first tag
	credit       int    // how many messages the broker may still send it
	ackBudget    int    // how many acknowledgements may trigger another delivery
	deferredAcks []pendingAck
	ackDeferred  chan struct{} // signalled when one is deferred
}

// keptRange marks the last kept message of one consumer.
type keptRange struct {
	consumer string
	tag      uint64
	messages int
}

// keep records messages that stay unacknowledged until the scan ends.
func (in *queueReader) keep(messages ...*amqp.Delivery) {
	for _, m := range messages {
		in.occupyWindow(m)
	}
	in.giveBackLater(messages...)
}

// keepBuffered keeps the messages that no pick will see.
func (in *queueReader) keepBuffered() {
	for i := range in.buffer {
		in.giveBackLater(&in.buffer[i])
	}
	in.buffer = nil
}

// occupyWindow records that a message keeps its place in the window for now.
func (in *queueReader) occupyWindow(m *amqp.Delivery) {
	if m.ConsumerTag == in.tag {
		in.kept++
	}
}

func (in *queueReader) giveBackLater(messages ...*amqp.Delivery) {
	for _, m := range messages {
		// One whose copy failed may be of an earlier consumer.
		i, there := slices.BinarySearchFunc(in.keptRanges, m.ConsumerTag, func(e keptRange, name string) int { return strings.Compare(e.consumer, name) })
		if !there {
			in.keptRanges = slices.Insert(in.keptRanges, i, keptRange{consumer: m.ConsumerTag})
		}
		e := &in.keptRanges[i]
		e.tag = max(e.tag, m.DeliveryTag)
		e.messages++
		in.taken.keep(m.DeliveryTag)
	}
}

// ack acknowledges a message. It may be called from any goroutine.
func (in *queueReader) ack(m pendingAck) {
	in.taken.forget(m.tag)
	in.mu.Lock()
	refills := in.firstTag > 0 && m.tag >= in.firstTag // it belongs to a running consumer
	if refills && in.ackBudget == 0 {
		in.deferredAcks = append(in.deferredAcks, m)
		in.mu.Unlock()
		select {
		case in.ackDeferred <- struct{}{}:
		default:
		}
		return
	}
	if refills {
		in.ackBudget--
		in.credit++
	}
	in.mu.Unlock()
	in.acks.settle(m)
}

// deferAcks defers further acknowledgements, so that they trigger no more deliveries.
func (in *queueReader) deferAcks() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.ackBudget = 0
}

// ackBudgetSpent reports whether further acknowledgements must be deferred.
func (in *queueReader) ackBudgetSpent() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.ackBudget == 0
}

// creditSpent reports whether the broker has sent the consumer all that it may.
func (in *queueReader) creditSpent() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.credit == 0
}

// ensureConsumer makes sure that a consumer runs while there is something to take. Once a consumer's
// ackBudget is spent, it receives its remaining messages and cancels it. Otherwise the
// acknowledgements would wait for the slowest pick, and a kill in that time would leave all those
// messages in both places.
//
// A request that ctx cancels leaves the channel in an unknown state, so ctx must last as long as the
// channel is needed.
func (in *queueReader) ensureConsumer(ctx context.Context) error {
	if in.tag != "" && (in.kept > in.window/2 || in.ackBudgetSpent()) {
		if err := in.finishConsumer(ctx); err != nil {
			return err
		}
	}
	// Use up the buffer first. If another client holds the remaining messages, a new consumer would wait in vain, once for
	// each buffered message.
	if in.deliveries == nil && in.remaining > 0 && len(in.buffer) == 0 {
		return in.start(ctx)
	}
	return nil
}

// onDelivery handles one receive from the deliveries channel.
func (in *queueReader) onDelivery(m amqp.Delivery, ok bool) {
	if !ok {
		in.deliveries = nil
		return
	}
	in.buffer = append(in.buffer, m)
	in.recordDelivery(m)
}

// poll takes a message that has arrived, and reports whether there was one.
func (in *queueReader) poll() bool {
	select {
	case m, ok := <-in.deliveries:
		in.onDelivery(m, ok)
		return ok
	default:
		return false
	}
}

func (in *queueReader) recordDelivery(m amqp.Delivery) {
	in.remaining--
	in.received++
	if in.received == 1 || m.ConsumerTag != in.last.ConsumerTag {
		in.consumersServed++
	}
	in.taken.add(m)
	in.bytes += len(m.Body)
	in.last = amqp.Delivery{ConsumerTag: m.ConsumerTag, DeliveryTag: m.DeliveryTag, Redelivered: m.Redelivered}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.credit--
}

// next takes a message out of the buffer.
func (in *queueReader) next() *amqp.Delivery {
	if len(in.buffer) == 0 {
		return nil
	}
	m := in.buffer[0]
	in.buffer[0] = amqp.Delivery{}
	in.buffer = in.buffer[1:]
	return &m
}

func (in *queueReader) start(ctx context.Context) error {
	if in.useGet {
		return in.fetch(ctx)
	}
	if in.singly || in.kept > in.window/2 {
		in.window = in.nextWindow()
	}
	in.consumerSeq++
	// Padded, since RabbitMQ sorts consumers by their tags when it requeues.
	tag := fmt.Sprintf("holdfast sift %06d", in.consumerSeq)
	prefetch := min(in.window, in.remaining)
	in.mu.Lock()
	in.firstTag = in.last.DeliveryTag + 1
	in.credit = prefetch
	in.ackBudget = in.remaining - prefetch
	if in.singly {
		in.ackBudget = 0
	}
	in.mu.Unlock()
	feed, err := startConsumer(ctx, in.conn, in.ch, in.queue, tag, prefetch)
	if err != nil {
		return err
	}
	in.deliveries = feed
	in.tag = tag
	in.kept = 0
	return nil
}

func startConsumer(ctx context.Context, c *conn, ch *amqp.Channel, queue, tag string, prefetch int) (<-chan amqp.Delivery, error) {
	feed, err := call(ctx, c, func() (<-chan amqp.Delivery, error) {
		if err := ch.Qos(prefetch, 0, false); err != nil {
			return nil, err
		}
		return ch.Consume(queue, tag, false, false, false, false, nil)
	})
	return feed, refusedRead(queue, err)
}

// errGetRefused means that a queue refuses basic.get, as a quorum queue with a single active consumer does.
var errGetRefused = errors.New("rabbitmq: a quorum queue")

// fetch gets the next few messages with basic.get, and puts them into a closed deliveries channel.
func (in *queueReader) fetch(ctx context.Context) error {
	feed := make(chan amqp.Delivery, fetchBatch)
	defer close(feed)
	in.deliveries = feed
	for range min(in.remaining, fetchBatch, in.window) {
		m, err := call(ctx, in.conn, func() (*amqp.Delivery, error) {
			m, there, err := in.ch.Get(in.queue, false)
			if !there {
				return nil, err
			}
			return &m, err
		})
		if amqpErr := serverError(err); amqpErr != nil && amqpErr.Code == amqp.ResourceLocked && strings.Contains(amqpErr.Reason, "quorum") {
			return errGetRefused
		}
		if err != nil {
			return refusedRead(in.queue, err)
		}
		if m == nil {
			return nil
		}
		if in.queueType == queueUnknown {
			m.ConsumerTag = fmt.Sprintf("fetched %09d", m.DeliveryTag/fetchedRange)
		}
		feed <- *m
	}
	return nil
}

func refusedRead(queue string, err error) error {
	return classifyRefusal(fmt.Sprintf("queue %q", queue), []grant{{Right: "read", Kind: "queue", Name: queue}}, err)
}

// nextWindow is the next window where messages are kept. RabbitMQ 3 requeues in order only for up to 32 consumers.
func (in *queueReader) nextWindow() int {
	average := max(1, in.bytes/max(1, in.received))
	most := min(maxScanWindow, maxScanBytes/average)
	if in.singly {
		return max(1, min(2*(in.received-singleConsumers), most))
	}
	return max(in.window, min(2*in.window, most))
}

// stop cancels the consumer. Messages in flight are still read, and later acknowledgements trigger no
// deliveries.
func (in *queueReader) stop(ctx context.Context) error {
	if in.tag != "" {
		if err := cancelWithHandover(ctx, in.conn, in.ch, in.queue, in.queueType, in.tag); err != nil {
			return err
		}
		in.tag = ""
	}
	in.mu.Lock()
	held := in.deferredAcks
	in.deferredAcks = nil
	in.firstTag = 0
	in.mu.Unlock()
	for _, m := range held {
		in.acks.settle(m)
	}
	return nil
}

// finishConsumer receives the messages that the broker is about to send, and cancels the consumer.
func (in *queueReader) finishConsumer(ctx context.Context) error {
	in.deferAcks()
	for in.deliveries != nil && in.tag != "" && !in.creditSpent() && in.awaitDelivery(ctx) {
	}
	if err := in.stop(ctx); err != nil {
		return err
	}
	for in.deliveries != nil {
		m, ok := <-in.deliveries
		in.onDelivery(m, ok)
	}
	return nil
}

// awaitDelivery takes one more message, and reports whether one came. A slow broker or network is no empty queue.
func (in *queueReader) awaitDelivery(ctx context.Context) bool {
	for range maxArrivalWaits {
		select {
		case m, ok := <-in.deliveries:
			in.onDelivery(m, ok)
			return ok
		case <-time.After(arrivalWait):
		case <-ctx.Done():
			return false
		}
		if q, err := in.inspect(ctx); err != nil || q.Messages == 0 || q.Consumers > 1 {
			break
		}
	}
	return in.poll()
}

// takeRedelivered takes the other messages that anybody has requeued before, up to most in total. A
// quorum queue keeps requeued messages in a separate list, ahead of the undelivered ones, and appends
// to that list. Requeuing only some of them would change their order. Requeuing all keeps it.
func (in *queueReader) takeRedelivered(ctx context.Context, most int) error {
	for window := 8; in.last.Redelivered && in.received < most; window *= 2 {
		took, err := in.takeMore(ctx, most-in.received, window)
		if err != nil || took == 0 {
			return err
		}
	}
	return nil
}

// takeMore takes up to n more and keeps them, and says how many it took. It starts
// a consumer and ends it: see [syncAcks].
func (in *queueReader) takeMore(ctx context.Context, n, window int) (int, error) {
	before := in.received
	in.remaining = n
	in.window = min(window, maxScanWindow)
	in.kept = 0
	if err := in.start(ctx); err != nil {
		return 0, err
	}
	if err := in.finishConsumer(ctx); err != nil {
		return 0, err
	}
	in.keepBuffered()
	return in.received - before, nil
}

// consumerLost reports whether deliveries have ended although we did not cancel the consumer.
func (in *queueReader) consumerLost() bool {
	return in.deliveries == nil && in.tag != "" && len(in.buffer) == 0
}

// requeueAll requeues the unacknowledged messages. If there is no time to keep their order, it still keeps their counts.
func (in *queueReader) requeueAll(ctx context.Context) (err error) {
	if n := len(in.keptRanges); n > 1 {
		err = in.requeueRanges(ctx, in.keptRanges[:n-1])
	}
	return cmp.Or(err, in.conn.preferConnError(in.ch.Nack(0, true, true)))
}

// requeueRanges waits for the queue to take each range, because the broker may reorder requests in its pipeline.
func (in *queueReader) requeueRanges(ctx context.Context, ranges []keptRange) error {
	patience := requeueWait
	if in.taken.cost.Delays {
		patience = delayedRequeueWait
	}
	q, err := in.inspect(ctx)
	for _, e := range ranges {
		if err != nil {
			break
		}
		if err := in.ch.Nack(e.tag, true, true); err != nil {
			return in.conn.preferConnError(err)
		}
		q, err = in.awaitDepth(ctx, q.Messages+e.messages, patience)
	}
	return err
}

// failDeferredAcks fails the deferred acknowledgements with [broker.ErrClosed].
func (in *queueReader) failDeferredAcks() {
	in.mu.Lock()
	held := in.deferredAcks
	in.deferredAcks = nil
	in.mu.Unlock()
	for _, m := range held {
		m.observer.onSettled(broker.ErrClosed, m.done)
	}
}
