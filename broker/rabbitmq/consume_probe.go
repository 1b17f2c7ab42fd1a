package rabbitmq

import (
	"context"
	"errors"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
)

// Probe implements [broker.Session]. AMQP reports only the number of consumers, so a lost consumer shows only if it was
// the sole one. A quorum queue's leader reports that number even when it has lost its majority and cannot deliver.
func (s *session) Probe(ctx context.Context) error {
	if err := s.Err(); err != nil {
		return err
	}
	receives, before := s.conn.trackInbound(), s.activeTag()
	q, err := pollQueue(ctx, s.conn, s.sub.Queue)
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) && receives() {
			return nil // the answer is behind a large message
		}
		if errors.Is(err, broker.ErrMissing) {
			return classified(broker.ErrDetached, "queue %q is gone", s.sub.Queue)
		}
		return err
	}
	if err := s.lock.probe(ctx, q.Consumers); err != nil {
		return err
	}
	if err := s.probeConsumer(ctx, before, q); err != nil {
		return err
	}
	return s.returnRoute.check(ctx)
}

// probeConsumer checks that the queue serves the consumer with this tag.
func (s *session) probeConsumer(ctx context.Context, tag string, q amqp.Queue) error {
	consuming, proven := s.consumerProgress(tag)
	if consuming && q.Consumers == 0 {
		return classified(broker.ErrDetached, "the broker lists no consumer for queue %q, although Holdfast is subscribed", s.sub.Queue)
	}
	if s.checkStarved(consuming && !proven && q.Messages > 0) {
		return classified(broker.ErrDetached, "%d messages wait in queue %q and the broker gives us none", q.Messages, s.sub.Queue)
	}
	if !consuming || proven || s.queueType == queueClassic {
		s.idleProbes.Store(0)
		return nil
	}
	if s.idleProbes.Add(1)%probesPerProof != 1 {
		return nil
	}
	before := s.latestTag.Load()
	err := s.broker.probeQuorum(ctx, s.sub.Queue, func() bool { return q.Messages == 0 && s.latestTag.Load() == before })
	if err != nil {
		s.idleProbes.Store(0)
	}
	return err
}

// probesPerProof spares the broker, which writes each proof of a majority to the disks of all members.
const probesPerProof = 3

func (s *session) activeTag() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.confirmedTag
}

// consumerProgress reports whether the consumer with this tag still runs. One that started or ended
// during a probe may not have been counted. It also reports whether there is nothing to prove: because
// something came since the last probe, or because nothing can while the whole prefetch is
// unacknowledged.
func (s *session) consumerProgress(tag string) (consuming, proven bool) {
	latest := s.latestTag.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	came := latest != s.tagAtLastProbe
	s.tagAtLastProbe = latest
	return tag != "" && tag == s.confirmedTag && tag == s.tag, came || s.acks.unsettled(latest) >= s.prefetch
}

// checkStarved reports whether messages wait for the second time in a row while there is
// room for them here and somebody waits for one. A quorum queue gives them out in the same step in which it takes
// them in. But RabbitMQ 3.10 can leave a consumer behind when its queue is deleted and
// declared again at once: the new queue counts it and sends it nothing.
func (s *session) checkStarved(now bool) bool {
	now = now && s.queueType == queueQuorum && !s.capabilities.SingleActive && s.awaitedTag.Load() > s.latestTag.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.starved
	s.starved = now
	return now && before
}
