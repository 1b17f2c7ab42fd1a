package jetstream

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// drainAckWait is how long the batch of a crashed drain stays hidden from other drains. It is never renewed: a slow drain
// costs only a redelivery.
const drainAckWait = 10 * time.Second

// drainMarker is the consumer whose existence says that queue is drained. The queue's own name could
// be too long for it.
func (n names) drainMarker(queue string) source {
	return source{n.parkedStream(), fmt.Sprintf("drain-%.12x", sha256.Sum256([]byte(queue)))}
}

func drainConfig(at source, filter, description string) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{
		Durable: at.consumer, Description: description, FilterSubject: filter,
		AckPolicy: jetstream.AckExplicitPolicy, AckWait: drainAckWait, MaxDeliver: -1, MaxAckPending: -1,
	}
}

// Drain implements [broker.Drainer]. It reads a parked queue through a durable consumer, which also marks the queue as
// drained. It consumes a source as any client does.
func (b *Broker) Drain(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	if isDeadLetterQueue(queue) {
		return b.drainDeadLetters(ctx, queue, most, keep)
	}
	p, ok := parseQueueRef(queue)
	if !ok {
		return missingQueueError(queue)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	if err := b.prepareDrain(ctx, c, p); err != nil {
		return err
	}
	mark, filter := b.names.drainMarker(queue), b.names.parked(p.source)
	from := []source{mark}
	if p.kind == kindSource {
		filter += ".mark" // nothing is published there
		from = []source{{b.names.workStream(), p.backConsumer()}, p.source}
	}
	if err := c.makeConsumer(ctx, mark, drainConfig(mark, filter, "Holdfast: a failure store drains "+queue)); err != nil {
		return err
	}
	t := &drainReader{conn: c, names: b.names, queue: queue, ref: p}
	if err := t.open(ctx, from...); err != nil {
		return err
	}
	return sift.Drain(ctx, t, most, keep)
}

// prepareDrain refuses a queue that cannot be drained, and makes the streams that it needs.
func (b *Broker) prepareDrain(ctx context.Context, c *conn, p queueRef) error {
	if p.scheduled() || p.kind == kindDue {
		return unsupported("to store held or retrying messages: they come back by themselves")
	}
	if p.kind == kindParked { // parked messages may outlive their source
		if ranges, err := p.ranges(ctx, b.names, c); err != nil || len(ranges) > 0 {
			return err
		}
	}
	f, err := c.describeSource(ctx, p.source)
	switch {
	case err != nil:
		return err
	case p.kind == kindParked:
		return c.ensureStream(ctx, &f, parkedStream(b.names, cmp.Or(b.conf.Replicas, f.replicas)))
	case f.maxDeliver > 0:
		return fmt.Errorf("jetstream: consumer %v has MaxDeliver %d, and would give up on messages while the store is down: %w; set it to -1",
			p.source, f.maxDeliver, broker.ErrMismatch)
	}
	return c.ensureTopology(ctx, b.names, &f, b.conf.Replicas)
}

// Drained implements [broker.Drainer].
func (b *Broker) Drained(ctx context.Context, queue string) (bool, error) {
	c, err := b.connection(ctx)
	if err != nil {
		return false, err
	}
	if _, err = c.consumerInfo(ctx, b.names.drainMarker(queue)); errors.Is(err, broker.ErrMissing) {
		return false, nil
	}
	return err == nil, err
}

// Undrain implements [broker.Drainer].
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	at := b.names.drainMarker(queue)
	_, err = request(ctx, c, "delete consumer "+at.String(), "CONSUMER.DELETE."+at.stream+"."+at.consumer, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, c.js.DeleteConsumer(ctx, at.stream, at.consumer)
	})
	if errors.Is(err, broker.ErrMissing) {
		return nil
	}
	return err
}
