package moves

import (
	"context"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/queues"
)

var _ = addHazards(
	hazard{
		name: "newer_value_in_a_compacted_topic", code: queues.Superseded,
		cases: "kafka replay edit import" + plans,
		reasons: map[string]string{
			discards: noCopy, "give-back": notToWork, resumes + "setaside": "their copies go to a topic of Holdfast",
			"rabbitmq jetstream": "they have no compacted topics",
		},
		test: func(s *site) {
			s.kafka().configure(s.queue, "cleanup.policy", "compact")
			s.kafka().deadLetter(2, "billing")
			s.server.publish(s.queue, liveBody, 2)
			s.wantRefusal(2, "newer value")
		},
	},
	hazard{
		name: "redriven_by_another_group", code: queues.Redriven,
		cases: "kafka replay edit import" + plans,
		reasons: map[string]string{
			discards: noCopy, "give-back": notToWork, resumes + "setaside": onlyOurs,
			"rabbitmq": "a redrive removes its dead letters", "jetstream": "its driver does not look at other consumers of a dead-letter stream",
		},
		test: func(s *site) {
			s.kafka().deadLetter(2, "billing")
			s.kafka().commit(s.from, s.namespace+"-redrive", 2)
			s.wantRefusal(2, s.namespace+"-redrive")
		},
	},
	hazard{
		name: "service_is_back_on_its_own_client", code: queues.Unread,
		cases:   "jetstream kafka" + replays + resumes,
		reasons: map[string]string{discards: noCopy, "give-back": notToWork, "rabbitmq": "every client gets the copies"},
		test: func(s *site) {
			s.fail(s.queue, 1)
			log := s.server.(logServer)
			log.addReader(s.queue, "shipping")
			log.consume(s.queue)
			s.wantMove(0, "takes no copies now")
		},
	},
)

func (j *jetStream) consume(queue string) {
	consumer, err := j.js.Consumer(j.Context(), logOf(queue), "billing")
	j.must(err)
	running, err := consumer.Consume(func(m jetstream.Msg) { _ = m.Ack() })
	j.must(err)
	j.Cleanup(running.Stop)
}

func (k *kafka) consume(queue string) {
	var joined atomic.Bool
	k.newClient(kgo.ConsumerGroup(logOf(queue)+"-billing"), kgo.ConsumeTopics(logOf(queue)),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { joined.Store(true) }))
	k.eventually("the service has joined", joined.Load)
}
