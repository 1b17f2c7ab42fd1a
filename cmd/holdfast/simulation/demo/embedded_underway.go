package demo

import (
	"context"
	"errors"
	"fmt"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/broker/jetstream"
)

// Underway implements [Backend]. It asks JetStream's consumers rather than the streams, because after a kill a stream
// can keep an acknowledged message that is never delivered again.
//
// Holdfast retries an order by scheduling a copy in a stream of its own. When the copy is due, a second consumer
// delivers it, and if it fails again, a new copy is scheduled. Separate counts can miss a copy that moves meanwhile. So
// Underway reads that consumer before and after the schedules, and trusts a total of zero only if the consumer has
// delivered nothing in between. The source needs one read, since nothing returns to it.
func (s *Embedded) Underway(ctx context.Context) (int, error) {
	total, _, err := s.outstanding(ctx, sourceStream, sourceConsumer, sourceSubject)
	if err != nil {
		return 0, err
	}
	// These are the driver's own names: see the documentation of package jetstream.
	retryStream := jetstream.DefaultNamespace + "-work"
	retryConsumer := sourceStream + "+" + sourceConsumer
	dueSubject := jetstream.DefaultNamespace + ".back." + sourceStream + "." + sourceConsumer
	for {
		dueBefore, deliveredBefore, err := s.outstanding(ctx, retryStream, retryConsumer, dueSubject)
		if err != nil {
			return 0, err
		}
		scheduled, err := s.scheduled(ctx, retryStream)
		if err != nil {
			return 0, err
		}
		dueAfter, deliveredAfter, err := s.outstanding(ctx, retryStream, retryConsumer, dueSubject)
		total += scheduled + max(dueBefore, dueAfter)
		if err != nil || total > 0 || deliveredAfter == deliveredBefore {
			return total, err
		}
	}
}

// outstanding returns a consumer's pending and unacknowledged messages, and its total of deliveries.
func (s *Embedded) outstanding(ctx context.Context, streamName, consumerName, subject string) (messages int, delivered uint64, err error) {
	newest, err := s.lastSequence(ctx, streamName, subject)
	if err != nil {
		return 0, 0, fmt.Errorf("demo: counting what is under way: %w", err)
	}
	c, err := s.js.Consumer(ctx, streamName, consumerName)
	if errors.Is(err, natsjs.ErrStreamNotFound) || errors.Is(err, natsjs.ErrConsumerNotFound) {
		return 0, 0, nil // Holdfast creates its stream and its consumer only when the service attaches
	}
	if err != nil {
		return 0, 0, fmt.Errorf("demo: counting what is under way: %w", err)
	}
	info := c.CachedInfo()
	pending := int(info.NumPending)
	if newest > info.Delivered.Stream {
		pending = max(pending, 1) // a consumer counts a message only some time after the stream has stored it
	}
	return pending + info.NumAckPending, info.Delivered.Consumer, nil
}

// lastSequence is the sequence of the last message with a subject, or 0 if there is none.
func (s *Embedded) lastSequence(ctx context.Context, streamName, subject string) (uint64, error) {
	last := &natsjs.RawStreamMsg{}
	stream, err := s.js.Stream(ctx, streamName)
	if err == nil && stream.CachedInfo().State.Msgs > 0 { // a stream that is being created may not answer a read
		last, err = stream.GetLastMsgForSubject(ctx, subject)
	}
	switch {
	case errors.Is(err, natsjs.ErrStreamNotFound), errors.Is(err, natsjs.ErrMsgNotFound):
		return 0, nil
	case err != nil:
		return 0, err
	}
	return last.Sequence, nil
}

// scheduled counts the copies of failed orders that are not due yet.
func (s *Embedded) scheduled(ctx context.Context, streamName string) (n int, err error) {
	stream, err := s.js.Stream(ctx, streamName)
	if errors.Is(err, natsjs.ErrStreamNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("demo: counting what waits: %w", err)
	}
	info, err := stream.Info(ctx, natsjs.WithSubjectFilter(jetstream.DefaultNamespace+".wait.>"))
	if err != nil {
		return 0, fmt.Errorf("demo: counting what waits: %w", err)
	}
	for _, messages := range info.State.Subjects {
		n += int(messages)
	}
	return n, nil
}
