package failures

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
)

func TestPlan_stops_once_if_its_copies_may_not_fit(t *testing.T) {
	withBrokerEnv(t, 8, func(s *brokerEnv) {
		s.config.Brokers[0].Limits = func(context.Context, string) []string {
			return []string{"the queue drops its oldest messages at a length of 4", "the queue drops its oldest messages at 1000000 bytes"}
		}
		s.serve()
		two := failures.Request{Kind: failures.Replay, NoTrial: true, Limit: 2}
		for range 2 {
			s.awaitStage(s.start(two), failures.Finished)
		}
		stopped := s.awaitStage(s.start(two), failures.Stopped)
		equal(s, "the queue's length", len(s.broker.Messages("orders")), 4)
		must(s, s.Plans.Start(s.ctx, stopped.ID, anna))
		s.awaitStage(stopped.ID, failures.Finished)

		warned := s.await(s.plan(two).ID, "the warning", func(p failures.Plan) bool { return p.WarnsOfOverflow(new(s.status())) })
		must(s, s.Plans.AcceptOverflow(s.ctx, warned.ID, anna))
		must(s, s.Plans.Start(s.ctx, warned.ID, anna))
		s.awaitStage(warned.ID, failures.Finished)
	})
}

// uncountable cannot count the queue orders at first, although it takes copies.
type uncountable struct {
	*membroker.Broker
	asked atomic.Int32
}

func (b *uncountable) Depth(ctx context.Context, queue string) (broker.Depth, error) {
	if _, polling := ctx.Deadline(); polling && queue == "orders" && b.asked.Add(1) <= 3 {
		return broker.Depth{}, broker.ErrUnreachable
	}
	return b.Broker.Depth(ctx, queue)
}

func TestPlan_sends_nothing_before_it_has_seen_its_target(t *testing.T) {
	withBrokerEnv(t, 8, func(s *brokerEnv) {
		s.config.Brokers[0].Driver = &uncountable{Broker: s.broker}
		s.config.Brokers[0].Rules = func(context.Context, string) failures.QueueRules {
			return failures.QueueRules{MaxLength: new(int64(4))}
		}
		s.serve()
		s.awaitStage(s.start(failures.Request{Kind: failures.Replay, NoTrial: true}), failures.Stopped)
		equal(s, "the queue's length", len(s.broker.Messages("orders")), 0)
	})
}
