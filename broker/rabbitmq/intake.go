package rabbitmq

import (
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
	// maxWindow and windowRoom bound what a sift has in memory: messages, and
	// bytes by the average of what it has seen.
	maxWindow  = 8192
	windowRoom = 64 << 20

	// arriving is how long to wait for the next message while the broker is sending.
	arriving = 200 * time.Millisecond

	// giveBackWait is how long the queue may take to show what came back.
	giveBackWait = time.Second

	// fetched is how many messages are taken at once without a consumer.
	fetched = 32
)

// intake takes messages from the head of a queue, in order, never more than
// its limit and never more than a window ahead, and gives none back.
//
// A consumer without bounds would pour the whole queue into memory. One with a prefetch is filled up by messages that are
// kept, and takes one more for each that is acknowledged. So there is a new consumer, with a window of its own, when the
// old one is half full of kept messages. A consumer is cancelled only when the broker has sent it all that it may: a
// message on its way to a cancelled one goes back into the queue, at another place. Until that is taken, acknowledgements
// that would draw more are held back.
type intake struct {
	conn  *conn
	ch    *amqp.Channel
	queue string
	kind  kind
	acks  *acker

	// fetches takes one message after the other and starts no consumer: see [source.vanishes].
	fetches bool

	window int // of the next consumer
	left   int // still to be taken
	feed   <-chan amqp.Delivery
	tag    string // of the running consumer, or empty
	tags   int
	kept   int // in the window of the running consumer
	buffer []amqp.Delivery
	last   amqp.Delivery // without its content
	taken  int
	bytes  int
	ends   []end // of the consumers, in order

	mu        sync.Mutex
	first     uint64 // the running consumer's first tag
	open      int    // how many messages the broker may still send it
	allowance int    // how many acknowledgements may draw one more
	held      []mark
	holds     chan struct{} // signalled when one is held
}

// end marks the last kept message of one consumer.
type end struct {
	consumer string
	tag      uint64
	messages int
}

// keep records messages that stay taken.
func (in *intake) keep(messages ...*amqp.Delivery) {
	for _, m := range messages {
		in.occupy(m)
		in.stay(m.ConsumerTag, m.DeliveryTag, 1)
	}
}

// occupy records that a message keeps its place in the window for now.
func (in *intake) occupy(m *amqp.Delivery) {
	if m.ConsumerTag == in.tag {
		in.kept++
	}
}

func (in *intake) stay(consumer string, tag uint64, messages int) {
	// One whose copy failed may be of an earlier consumer.
	i, there := slices.BinarySearchFunc(in.ends, consumer, func(e end, name string) int { return strings.Compare(e.consumer, name) })
	if !there {
		in.ends = slices.Insert(in.ends, i, end{consumer: consumer})
	}
	e := &in.ends[i]
	e.tag, e.messages = max(e.tag, tag), e.messages+messages
}

// remove acknowledges a message. It may be called from any goroutine.
func (in *intake) remove(m mark) {
	in.mu.Lock()
	draws := m.tag >= in.first && in.tagged()
	if draws && in.allowance == 0 {
		in.held = append(in.held, m)
		in.mu.Unlock()
		select {
		case in.holds <- struct{}{}:
		default:
		}
		return
	}
	if draws {
		in.allowance--
		in.open++
	}
	in.mu.Unlock()
	in.acks.settle(m)
}

// tagged reports whether a consumer runs. It is called with mu held.
func (in *intake) tagged() bool { return in.first > 0 }

// hold keeps acknowledgements from drawing more.
func (in *intake) hold() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.allowance = 0
}

// spent reports whether acknowledgements may draw no more.
func (in *intake) spent() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.allowance == 0
}

// full reports whether the broker has sent the consumer all that it may.
func (in *intake) full() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.open == 0
}

// flow makes sure that a consumer runs while there is something to take. Once a consumer's acknowledgements may draw no
// more, flow receives its remaining messages and cancels it. Otherwise the acknowledgements would wait for the slowest
// pick, and a kill in that time would leave all those messages in both places.
//
// A request that ctx cancels leaves the channel in an unknown state, so ctx must last as long as the channel is needed.
func (in *intake) flow(ctx context.Context) error {
	if in.tag != "" && (in.kept > in.window/2 || in.spent()) {
		if err := in.drain(ctx); err != nil {
			return err
		}
	}
	// Use up the buffer first. If another client holds the remaining messages, a new consumer would wait in vain, once for
	// each buffered message.
	if in.feed == nil && in.left > 0 && len(in.buffer) == 0 {
		return in.start(ctx)
	}
	return nil
}

// heard handles one receive from the feed.
func (in *intake) heard(m amqp.Delivery, ok bool) {
	if !ok {
		in.feed = nil
		return
	}
	in.buffer = append(in.buffer, m)
	in.count(m)
}

// poll takes a message that has arrived, and reports whether there was one.
func (in *intake) poll() bool {
	select {
	case m, ok := <-in.feed:
		in.heard(m, ok)
		return ok
	default:
		return false
	}
}

func (in *intake) count(m amqp.Delivery) {
	in.left--
	in.taken++
	in.bytes += len(m.Body)
	in.last = amqp.Delivery{ConsumerTag: m.ConsumerTag, DeliveryTag: m.DeliveryTag, Redelivered: m.Redelivered}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.open--
}

// next takes a message out of the buffer.
func (in *intake) next() *amqp.Delivery {
	if len(in.buffer) == 0 {
		return nil
	}
	m := in.buffer[0]
	in.buffer[0] = amqp.Delivery{}
	in.buffer = in.buffer[1:]
	return &m
}

func (in *intake) start(ctx context.Context) error {
	if in.fetches {
		return in.fetch(ctx)
	}
	if in.kept > in.window/2 {
		in.window = in.grown()
	}
	in.tags++
	// Padded, since RabbitMQ sorts consumers by their tags when it gives back.
	tag := fmt.Sprintf("holdfast sift %06d", in.tags)
	prefetch := min(in.window, in.left)
	in.mu.Lock()
	in.first, in.open, in.allowance = in.last.DeliveryTag+1, prefetch, in.left-prefetch
	in.mu.Unlock()
	feed, err := startConsumer(ctx, in.conn, in.ch, in.queue, tag, prefetch)
	if err != nil {
		return err
	}
	in.feed, in.tag, in.kept = feed, tag, 0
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

// errQuorum means that a queue refuses basic.get, as a quorum queue with a single active consumer does.
var errQuorum = errors.New("rabbitmq: a quorum queue")

// fetch makes a feed of the next few messages, which ends after them.
func (in *intake) fetch(ctx context.Context) error {
	feed := make(chan amqp.Delivery, fetched)
	defer close(feed)
	in.feed = feed
	for range min(in.left, fetched) {
		m, err := call(ctx, in.conn, func() (*amqp.Delivery, error) {
			m, there, err := in.ch.Get(in.queue, false)
			if !there {
				return nil, err
			}
			return &m, err
		})
		if said := serverError(err); said != nil && said.Code == amqp.ResourceLocked && strings.Contains(said.Reason, "quorum") {
			return errQuorum
		}
		if err != nil {
			return refusedRead(in.queue, err)
		}
		if m == nil {
			return nil
		}
		feed <- *m
	}
	return nil
}

func refusedRead(queue string, err error) error {
	return refusedRequest(fmt.Sprintf("queue %q", queue), []grant{{Right: "read", Kind: "queue", Name: queue}}, err)
}

// grown is the next window where messages are kept. RabbitMQ 3 requeues in order only for up to 32 consumers.
func (in *intake) grown() int {
	average := max(1, in.bytes/max(1, in.taken))
	return max(in.window, min(2*in.window, maxWindow, windowRoom/average))
}

// stop ends the consumer. What it had sent is still read, and what is
// acknowledged from now on draws nothing.
func (in *intake) stop(ctx context.Context) error {
	if in.tag != "" {
		if err := endConsumer(ctx, in.conn, in.ch, in.queue, in.kind, in.tag); err != nil {
			return err
		}
		in.tag = ""
	}
	in.mu.Lock()
	held := in.held
	in.held, in.first = nil, 0
	in.mu.Unlock()
	for _, m := range held {
		in.acks.settle(m)
	}
	return nil
}

// drain takes what the broker is about to send, and ends the consumer.
func (in *intake) drain(ctx context.Context) error {
	in.hold()
	for in.feed != nil && in.tag != "" && !in.full() && in.await(ctx) {
	}
	if err := in.stop(ctx); err != nil {
		return err
	}
	for in.feed != nil {
		m, ok := <-in.feed
		in.heard(m, ok)
	}
	return nil
}

// await takes one more message, and reports whether one came.
func (in *intake) await(ctx context.Context) bool {
	late := time.NewTimer(arriving)
	defer late.Stop()
	select {
	case m, ok := <-in.feed:
		in.heard(m, ok)
		return ok
	case <-late.C:
	case <-ctx.Done():
	}
	return false
}

// complete takes the other messages that anybody has requeued before, up to most in total. A quorum queue keeps requeued
// messages in a separate list, ahead of the undelivered ones, and appends to that list. Requeuing only some of them would
// change their order. Requeuing all keeps it.
func (in *intake) complete(ctx context.Context, most int) error {
	for window := 8; in.last.Redelivered && in.taken < most; window *= 2 {
		took, err := in.more(ctx, most-in.taken, window)
		if err != nil || took == 0 {
			return err
		}
	}
	return nil
}

// more takes up to n more and keeps them, and says how many it took. It starts
// a consumer and ends it: see [takeIn].
func (in *intake) more(ctx context.Context, n, window int) (int, error) {
	before := in.taken
	in.left, in.window, in.kept = n, min(window, maxWindow), 0
	if err := in.start(ctx); err != nil {
		return 0, err
	}
	if err := in.drain(ctx); err != nil {
		return 0, err
	}
	in.buffer = nil
	took := in.taken - before
	if took > 0 {
		in.stay(in.last.ConsumerTag, in.last.DeliveryTag, took)
	}
	return took, nil
}

// lost says that the flow has ended although nobody stopped it.
func (in *intake) lost() bool { return in.feed == nil && in.tag != "" && len(in.buffer) == 0 }

// giveBack requeues the messages in hand, one consumer's at a time. It waits for the queue to take each group, because
// the broker may reorder requests in its pipeline.
func (in *intake) giveBack(ctx context.Context) error {
	if n := len(in.ends); n > 1 {
		for _, e := range in.ends[:n-1] {
			if err := in.giveBackOne(ctx, e); err != nil {
				return err
			}
		}
	}
	return in.conn.explain(in.ch.Nack(0, true, true))
}

func (in *intake) giveBackOne(ctx context.Context, e end) error {
	before, err := inspect(ctx, in.conn, in.queue)
	if err != nil {
		return err
	}
	if err := in.ch.Nack(e.tag, true, true); err != nil {
		return in.conn.explain(err)
	}
	// Somebody else may be taking messages meanwhile; then there is no order
	// to keep, and no reason to wait for long.
	for deadline := time.Now().Add(giveBackWait); time.Now().Before(deadline); {
		now, err := inspect(ctx, in.conn, in.queue)
		if err != nil || now.Messages >= before.Messages+e.messages {
			return err
		}
	}
	return nil
}

// abandon tells those who wait that nothing more will be acknowledged.
func (in *intake) abandon() {
	in.mu.Lock()
	held := in.held
	in.held = nil
	in.mu.Unlock()
	for _, m := range held {
		m.told.settled(broker.ErrClosed, m.done)
	}
}
