package rabbitmq

import (
	"context"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// minDepthForConsumer is the queue depth from which a consumer replaces basic.get, which costs a round trip for
	// each message. It is four of the largest batches, so that enough messages are left to fill that consumer, even if
	// other replicas take their batches first.
	minDepthForConsumer = 4 * holdWindow

	// batchArrivalWait is how long a consumer waits for a message that the queue had a moment ago.
	batchArrivalWait = time.Second
)

// batchReader takes batches of messages from the hold queue, which is a quorum queue. It never takes a message that its
// caller does not get. A [queueReader] reads ahead and gives the rest back, which can count as a delivery.
type batchReader struct {
	conn  *conn
	ch    *amqp.Channel
	queue string

	consumerSeq int    // numbers the consumers, so that each has its own tag
	prefetch    int    // as last set on ch
	ready       uint32 // a low estimate of the depth; 0 until basic.get has reported it
	unacked     int    // how many messages were taken and not acknowledged
	mayBuffer   bool   // the broker may buffer acknowledgements, which a close would lose: see ackBurst
}

// take returns up to n messages, and fewer only if no more are ready.
//
// A message on its way to a cancelled consumer goes back into the queue, and may count as delivered. So take uses a
// consumer only if the queue can fill its prefetch, and basic.get otherwise. A consumer whose prefetch is full is sent
// nothing more, because nothing is acknowledged before it is cancelled.
func (b *batchReader) take(ctx context.Context, n int) (batch []amqp.Delivery, err error) {
	defer func() { b.unacked += len(batch) }()
	for len(batch) < n {
		if b.ready >= minDepthForConsumer {
			b.ready /= 2 // a consumer learns no depth, so the estimate shrinks until basic.get reports it again
			rest, err := b.consume(ctx, n-len(batch))
			return append(batch, rest...), err
		}
		m, err := call(ctx, b.conn, func() (amqp.Delivery, error) {
			m, _, err := b.ch.Get(b.queue, manualAck)
			return m, err
		})
		if err != nil || m.DeliveryTag == 0 { // a tag of 0 means that the queue is empty
			return batch, refusedRead(b.queue, err)
		}
		batch = append(batch, m)
		b.ready = m.MessageCount
	}
	return batch, nil
}

// consume takes up to n messages with a consumer, and cancels it.
func (b *batchReader) consume(ctx context.Context, n int) (batch []amqp.Delivery, err error) {
	b.consumerSeq++
	// By this prefix, the command holdfast doctor tells a reader of Holdfast's from the consumer of a service.
	tag := fmt.Sprintf("holdfast sift %06d", b.consumerSeq)
	feed, err := b.subscribe(ctx, tag, n)
	if err != nil {
		return nil, err
	}
	for arriving := true; arriving && len(batch) < n; {
		select {
		case m, open := <-feed:
			if !open {
				return batch, nil // the broker has ended the consumer or the channel; the next request says why
			}
			batch = append(batch, m)
		case <-time.After(batchArrivalWait):
			arriving = false // another reader was faster; messages that the broker has sent still arrive below
		}
	}
	// For a quorum queue this is a plain cancel. The client then passes on what it has buffered, and closes feed.
	if err := cancelWithHandover(ctx, b.conn, b.ch, b.queue, queueQuorum, tag); err != nil {
		return batch, err
	}
	for m := range feed {
		batch = append(batch, m)
	}
	return batch, nil
}

func (b *batchReader) subscribe(ctx context.Context, tag string, prefetch int) (<-chan amqp.Delivery, error) {
	if prefetch != b.prefetch {
		if err := callErr(ctx, b.conn, func() error { return b.ch.Qos(prefetch, noByteLimit, perConsumer) }); err != nil {
			return nil, err
		}
		b.prefetch = prefetch
	}
	feed, err := call(ctx, b.conn, func() (<-chan amqp.Delivery, error) {
		return b.ch.Consume(b.queue, tag, manualAck, notExclusive, allowLocal, awaitReply, nil)
	})
	return feed, refusedRead(b.queue, err)
}

// ack acknowledges the given tags, which must ascend. If no other message stays unacknowledged, one frame covers them
// all.
func (b *batchReader) ack(tags []uint64) error {
	startTimeout := ackWriteTimeout(b.conn, ackTimeout) // drops the connection if the writes hang
	stopTimeout := startTimeout()
	defer stopTimeout()
	b.unacked -= len(tags)
	if b.unacked == 0 && len(tags) > 0 {
		return b.conn.preferConnError(b.ch.Ack(tags[len(tags)-1], andEarlier))
	}
	// Each tag takes a frame of its own, and so may each message that is still unacknowledged.
	b.mayBuffer = b.mayBuffer || len(tags)+b.unacked > ackBurst
	for _, tag := range tags {
		if err := b.ch.Ack(tag, onlyThis); err != nil {
			return b.conn.preferConnError(err)
		}
	}
	return nil
}

// close gives back the messages that were not acknowledged, and closes the channel. It nacks them only where that is
// free. On older brokers a nack would count as a delivery just as the close does, and would also change their order.
func (b *batchReader) close(ctx context.Context, nackIsFree bool) error {
	if b.unacked > 0 && nackIsFree {
		_ = b.ch.Nack(everyTag, andEarlier, withRequeue) // the close does the same if this fails
	}
	if b.mayBuffer {
		wait.Sleep(ctx, ackLinger) // time for the broker to pass the acknowledgements on to the queue
	}
	return closeChannel(ctx, b.conn, b.ch)
}
