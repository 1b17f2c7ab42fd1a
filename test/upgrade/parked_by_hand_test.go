package upgrade

import (
	"context"
	"regexp"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const (
	parkByHand       = "park --yes --why loops --observe 1s "
	kafkaReplayTopic = kafkaTopic + ".replay." + kafkaGroup
)

var suspectID = regexp.MustCompile(`\b[0-9a-f]{12}\b`)

func TestParkedByHandOnJetStreamIsReplayed(t *testing.T) {
	eachWith(t, "by-hand-jetstream.zip", func(t *testing.T, from string) {
		s := unpack(t, from, "by-hand-jetstream.zip").onJetStream()
		s.replayParkedByHand()
		s.expectHandled("blocker")
	})
}

func TestParkedByHandOnRabbitMQIsReplayed(t *testing.T) {
	eachWith(t, "by-hand-rabbitmq.zip", func(t *testing.T, from string) {
		s := unpack(t, from, "by-hand-rabbitmq.zip").onRabbitMQ()
		s.loadRabbitMQ()
		s.replayParkedByHand()
		if m := s.getFromSource(); string(m.Body) != "blocker" || m.RoutingKey != s.target.Key || m.Headers["tenant"] != "acme" {
			t.Errorf("the other client got %+v", m)
		}
	})
}

func TestParkedByHandOnKafkaJoinsTheReplayTopic(t *testing.T) {
	eachWith(t, "by-hand-kafka.zip", func(t *testing.T, from string) {
		k := unpack(t, from, "by-hand-kafka.zip").onKafka()
		k.load()
		k.replayParkedByHand()
		for _, topic := range []string{kafkaTopic, kafkaReplayTopic} {
			var values []string
			for _, r := range k.records(topic) {
				values = append(values, string(r.Value))
			}
			if !slices.Equal(values, []string{"replayed", "blocker"}) {
				t.Errorf("%s has %q", topic, values)
			}
		}
		if depth, err := k.broker.Depth(t.Context(), k.queue); err != nil || depth.Messages != 2 {
			t.Errorf("both copies should count as the group's backlog: %+v, %v", depth, err)
		}
	})
}

func (s *deployment) parkByHandOnJetStream() {
	s.onJetStream().publish("blocker")
	consumer, err := s.js.Consumer(s.t.Context(), "ORDERS", "billing")
	must(s.t, err)
	_, err = consumer.Next()
	must(s.t, err)
	s.run(testenv.ExitOK, parkByHand+s.queue+" 1")
}

func (s *deployment) parkByHandOnRabbitMQ() {
	s.onRabbitMQ().publish("blocker")
	for range 5 {
		must(s.t, s.getFromSource().Reject(true))
	}
	suspects := s.run(testenv.ExitOK, parkByHand+"--dry-run "+s.queue)
	s.run(testenv.ExitOK, parkByHand+s.queue+" "+suspectID.FindString(suspects))
	s.saveRabbitMQ()
}

// parkByHandOnKafka leaves a stopped group of another client, with one copy in its replay topic and one parked record.
func (s *deployment) parkByHandOnKafka() {
	k := s.onKafka()
	var offsets kadm.Offsets
	for _, topic := range []string{kafkaTopic, kafkaReplayTopic} {
		k.createTopic(topic, 1, map[string]*string{"retention.ms": new("-1")})
		offsets.Add(kadm.Offset{Topic: topic, LeaderEpoch: -1})
	}
	must(k.t, k.admin.CommitAllOffsets(k.t.Context(), kafkaGroup, offsets))
	k.publish("replayed")
	k.run(testenv.ExitOK, parkByHand+k.queue+" "+kafkaTopic+"-0@0")
	k.replayParkedByHand()
	k.publish("blocker")
	k.run(testenv.ExitOK, parkByHand+k.queue+" "+kafkaTopic+"-0@1")
	k.save()
}

func (s *deployment) replayParkedByHand() {
	s.run(testenv.ExitOK, "export --no-store "+s.queue, "parked by hand", "anna", "loops")
	s.run(testenv.ExitOK, "replay --no-store --yes "+s.queue, "replayed 1,")
}

// expectHandled runs a consumer until it has had these messages.
func (s *deployment) expectHandled(sorted ...string) {
	var got []string
	consumer := s.startConsumer(holdfast.ConsumerConfig{
		Concurrency: 1,
		Handler: func(_ context.Context, m *holdfast.Message) error {
			got = append(got, string(m.Body))
			if m.Origin.Key != s.target.Key || m.Headers["tenant"] != "acme" {
				s.t.Errorf("%s has the origin %+v and the headers %v", m.Body, m.Origin, m.Headers)
			}
			return nil
		},
	})
	testenv.Eventually(s.t, waitTimeout, "each message is handled", func() bool { return consumer.Books().Done >= int64(len(sorted)) })
	must(s.t, consumer.Stop(s.t.Context()))
	slices.Sort(got)
	if !slices.Equal(got, sorted) {
		s.t.Errorf("handled %q, want %q", got, sorted)
	}
}
