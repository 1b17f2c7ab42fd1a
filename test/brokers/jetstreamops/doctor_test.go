//go:build slow

package jetstreamops

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestDoctor_names_all_exhausted_messages(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"advisories", "work_queue", "push"} {
		t.Run(name, func(t *testing.T) {
			onEachVersion(t, func(s *site) {
				layouts[name].build(s)
				s.run(testenv.ExitIncomplete, "doctor", "HF121", "3, 6, 9", "holdfast parked ORDERS/billing", "!HF120", "!HF124", "!HF138")
			})
		})
	}
}

// This takes a minute, because the ack wait is the server's default.
func TestDoctor_finds_a_stuck_consumer_that_a_sidecar_frees(t *testing.T) {
	s := currentSite(t)
	s.orders(nats.WorkQueuePolicy, nats.ConsumerConfig{MaxAckPending: 3})
	v := s.startService("billing", ignore)
	s.eventually("each was delivered twice", func() bool { return s.info("billing").Delivered.Consumer >= 12 })
	s.eventually("and three times", func() bool { return s.info("billing").Delivered.Consumer >= 15 })
	s.awaitOutput("doctor", "HF129")
	v.stop()
	v.startSidecar()
	v.wantDone(goodOrders)
	v.fixed.Store(true)
	s.run(testenv.ExitOK, "replay ORDERS/billing --yes", "replayed 3")
	v.wantDone(allOrders)
}

func TestDoctor_finds_messages_that_fail_for_ever(t *testing.T) {
	t.Parallel()
	for id, maxAckPending := range map[string]int{"HF129": 3, "HF137": 0} {
		t.Run(id, func(t *testing.T) {
			onEachVersion(t, func(s *site) {
				s.orders(nats.LimitsPolicy, nats.ConsumerConfig{AckWait: 200 * time.Millisecond, MaxAckPending: maxAckPending})
				s.startService("billing", ignore)
				s.awaitOutput("doctor", id)
			})
		})
	}
}

func TestDoctor_blames_no_healthy_consumer(t *testing.T) {
	onEachVersion(t, func(s *site) {
		s.orders(nats.LimitsPolicy, threeDeliveries)
		s.consumer("pushed", nats.ConsumerConfig{DeliverSubject: "push", MaxDeliver: 2})
		for _, name := range []string{"billing", "pushed"} {
			s.startService(name, func(m *nats.Msg) { _ = m.Ack() }).wantDone(goodOrders)
		}
		_, err := s.js.SubscribeSync("orders.>", nats.OrderedConsumer())
		s.must(err)
		s.run(testenv.ExitOK, "doctor", "!HF1", "!--queue")
		s.run(testenv.ExitOK, "doctor --queue ORDERS/pushed --queue ORDERS/billing", "!HF1")
	})
}
