package jetstream

// The queue of a drain is usually a source, or its parked queue. All parked queues are subjects of the parked stream,
// while the copies that wait for a retry are in the work stream.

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

// drainMarker names the consumer on the parked stream whose existence says that queue is drained. (The type source is
// any pair of a stream and a consumer.) The name has 12 bytes of a hash, because the queue's own could be too long.
func (n names) drainMarker(queue string) source {
	return source{n.parkedStream(), fmt.Sprintf("drain-%.12x", sha256.Sum256([]byte(queue)))}
}

// drainConfig is the configuration of a marker consumer, or of the consumer of receipts. -1 means no limit: the server
// must not give up on messages while the store is down.
func drainConfig(at source, filter, description string) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{
		Durable: at.consumer, Description: description, FilterSubject: filter,
		AckPolicy: jetstream.AckExplicitPolicy, AckWait: drainAckWait, MaxDeliver: -1, MaxAckPending: -1,
	}
}

// Drain passes batches of messages to keep, and then removes them. It implements [broker.Drainer]. It reads a parked
// queue through the marker consumer (see drainMarker). It consumes a source as any client does, together with the
// retries that are due for it, which Holdfast's own back consumer delivers.
func (b *Broker) Drain(ctx context.Context, queue string, limits broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	if isDeadLetterQueue(queue) { // a third kind: the failures of a service that does not use Holdfast
		return b.drainDeadLetters(ctx, queue, limits, keep)
	}
	ref, ok := parseQueueRef(queue)
	if !ok {
		return missingQueueError(queue)
	}
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	if err := b.prepareDrain(ctx, c, ref); err != nil {
		return err
	}
	// For a parked queue, the marker is also the consumer that reads it.
	marker, filter := b.names.drainMarker(queue), b.names.parkedSubject(ref.source)
	from := []source{marker}
	if ref.kind == kindSource {
		filter += ".mark" // nothing is published there, so this consumer is only a marker
		from = []source{{b.names.workStream(), ref.backConsumer()}, ref.source}
	}
	if err := c.makeConsumer(ctx, marker, drainConfig(marker, filter, "Holdfast: a failure store drains "+queue)); err != nil {
		return err
	}
	reader := &drainReader{conn: c, names: b.names, queue: queue, ref: ref}
	if err := reader.open(ctx, from...); err != nil {
		return err
	}
	return sift.Drain(ctx, reader, limits, keep)
}

// prepareDrain refuses a queue that cannot be drained, and makes the streams that it needs.
func (b *Broker) prepareDrain(ctx context.Context, c *conn, ref queueRef) error {
	if ref.scheduled() || ref.kind == kindDue { // the copies in the work stream: still waiting, or due
		return unsupported("to store held or retrying messages: they come back by themselves")
	}
	// Parked messages may outlive their source. So if there are any (ranges is then not empty), nothing more is checked.
	if ref.kind == kindParked {
		if ranges, err := ref.ranges(ctx, b.names, c); err != nil || len(ranges) > 0 {
			return err
		}
	}
	settings, err := c.describeSource(ctx, ref.source)
	switch {
	case err != nil:
		return err
	case ref.kind == kindParked: // empty, but its source exists; the marker needs the parked stream
		return c.ensureStream(ctx, &settings, parkedStream(b.names, cmp.Or(b.conf.Replicas, settings.replicas)))
	case settings.maxDeliver > 0:
		return fmt.Errorf("jetstream: consumer %v has MaxDeliver %d, and would give up on messages while the store is down: %w; set it to -1",
			ref.source, settings.maxDeliver, broker.ErrMismatch)
	}
	return c.ensureTopology(ctx, b.names, &settings, b.conf.Replicas) // both streams, and the back consumer
}

// Drained reports whether the marker consumer of queue exists, and implements [broker.Drainer].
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

// Undrain deletes the marker consumer of queue, and implements [broker.Drainer].
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	at := b.names.drainMarker(queue)
	apiSubject := "CONSUMER.DELETE." + at.stream + "." + at.consumer // by which request notices a missing permission
	_, err = request(ctx, c, "delete consumer "+at.String(), apiSubject, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, c.js.DeleteConsumer(ctx, at.stream, at.consumer)
	})
	if errors.Is(err, broker.ErrMissing) {
		return nil
	}
	return err
}
