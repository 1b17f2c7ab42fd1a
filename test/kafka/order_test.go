package kafka

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/kafka"
)

func TestOrder_of_a_partition_is_kept_with_one_handler(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		var bodies []string
		for i := range 1000 {
			bodies = append(bodies, fmt.Sprint("k", i*i%7, "-", i))
		}
		s.publish(bodies...)
		s.start(holdfast.ConsumerConfig{})
		s.wantBodies(bodies...)
	})
}

func TestOrder_by_another_key_than_the_records(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		for i, body := range numbered("customer-", 30) {
			s.produce(&kgo.Record{Key: fmt.Append(nil, i/3), Value: []byte(body)})
		}
		s.start(holdfast.ConsumerConfig{Concurrency: 8, OrderBy: func(*holdfast.Message) string { return "customer" }, Handler: newKeyOrder(s).around(s.forwarder())})
		s.await(holdfast.EventDone, 30)
	})
}

func TestOrder_can_be_turned_off(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		s.publish("a-0", "a-1")
		session := s.session(s.cluster.open(s, func(c *kafka.Config) { c.Unordered = true }), 2)
		s.receive(session)
		must(s, acknowledge(s.receive(session)))
	})
}

func TestStrictOrder_lets_other_keys_pass_more_than_a_prefetch(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		s.publish(numbered("stuck-", 300)...)
		s.publish(numbered("free-", 50)...)
		order := newKeyOrder(s)
		stop := s.start(holdfast.ConsumerConfig{StrictOrder: true, Handler: order.around(failing("stuck", holdfast.Hold(errFail)))})
		s.await(holdfast.EventDone, 50)
		stop()
		s.start(holdfast.ConsumerConfig{StrictOrder: true, Concurrency: 4, Handler: order.around(failing("", nil))})
		s.await(holdfast.EventDone, 350)
		s.awaitCommit(350)
	})
}

func TestStrictOrder_survives_rebalances_while_records_fail(t *testing.T) {
	t.Parallel()
	for _, assignor := range []string{kafka.AssignorCooperative, kafka.AssignorRange} {
		t.Run(assignor, func(t *testing.T) {
			onEachKafka(t, 6, func(s *scene) {
				forward := s.forwarder()
				s.deploy(3, assignor, holdfast.ConsumerConfig{
					StrictOrder: true, Concurrency: 4, Policy: ladder(400 * time.Millisecond),
					Handler: newKeyOrder(s).around(func(ctx context.Context, m *holdfast.Message) error {
						if m.Attempt == 1 && strings.HasSuffix(string(m.Body), "3") {
							return errFail
						}
						return forward(ctx, m)
					}),
				})
			})
		})
	}
}

func TestStrictOrder_hands_over_a_record_that_waits_for_its_retry(t *testing.T) {
	onEachKafka(t, 2, func(s *scene) {
		s.publishTo(0, numbered("a-", 3)...)
		s.publishTo(1, numbered("b-", 3)...)
		order := newKeyOrder(s)
		patient := s.cluster.open(s, func(c *kafka.Config) { c.RevokeTimeout = 20 * time.Minute })
		stop := s.consume(patient, holdfast.ConsumerConfig{StrictOrder: true, Handler: order.around(failing("", holdfast.Hold(errFail)))})
		s.await(holdfast.EventHeld, 2)
		s.start(holdfast.ConsumerConfig{StrictOrder: true, Concurrency: 4, Handler: order.around(s.forwarder())})
		s.await(holdfast.EventDone, 3)
		stop()
		s.await(holdfast.EventDone, 6)
	})
}
