//go:build servers

package upgrade

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/topology"
)

// strictFailures is more than the broker's count of deliveries could explain.
const strictFailures = 3

var strictPolicy = holdfast.Policy{Ladder: []time.Duration{time.Second, time.Second, time.Hour}}

// leaveStrictCounts stops a consumer with a strict order while a message waits in it for its next attempt.
func (s *deployment) leaveStrictCounts() {
	s.publish("waiting")
	failed := make(chan struct{}, strictFailures)
	consumer := s.startConsumer(holdfast.ConsumerConfig{
		StrictOrder: true, Concurrency: 1, Policy: strictPolicy,
		Handler: func(context.Context, *holdfast.Message) error {
			failed <- struct{}{}
			return errors.New("not yet")
		},
	})
	testenv.Eventually(s.t, waitTimeout, "it has failed", func() bool { return len(failed) == strictFailures })
	must(s.t, consumer.Stop(s.t.Context()))
}

func (s *deployment) leaveStrictCountsOnJetStream() {
	s.onJetStream().allowOneUnsettled()
	s.leaveStrictCounts()
}

func (s *deployment) leaveStrictCountsOnRabbitMQ() {
	s.onRabbitMQ().leaveStrictCounts()
	must(s.t, s.vhost.channel.Ack(s.getFromSource().DeliveryTag, false))
	s.saveRabbitMQ()
}

func TestStrictCountsOnJetStreamGoOn(t *testing.T) {
	eachWith(t, "strict-jetstream.zip", func(t *testing.T, from string) {
		const subject = "holdfast.wait.ORDERS.billing.retry.crashes"
		s := unpack(t, from, "strict-jetstream.zip").onJetStream()
		work, err := s.js.Stream(t.Context(), "holdfast-work")
		must(t, err)
		record, err := work.GetLastMsgForSubject(t.Context(), subject)
		must(t, err)
		must(t, work.Purge(t.Context(), jetstream.WithPurgeSubject(subject)))
		_, err = s.js.Publish(t.Context(), subject, s.makeDue(record.Data))
		must(t, err)
		s.expectNextAttempt()
	})
}

func TestStrictCountsOnRabbitMQGoOn(t *testing.T) {
	eachWith(t, "strict-rabbitmq.zip", func(t *testing.T, from string) {
		s := unpack(t, from, "strict-rabbitmq.zip").onRabbitMQ()
		s.loadRabbitMQ()
		queue := topology.Namespace("holdfast").CrashRecord(s.queue)
		record, _, err := s.vhost.channel.Get(queue, true)
		must(t, err)
		confirm, err := s.vhost.channel.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: s.makeDue(record.Body)})
		if err != nil || !confirm.Wait() {
			t.Fatalf("RabbitMQ did not take the record: %v", err)
		}
		s.publish("waiting")
		must(t, s.vhost.channel.Reject(s.getFromSource().DeliveryTag, true)) // nobody can publish a redelivery
		s.expectNextAttempt()
	})
}

// makeDue moves the times of a record with one message, whose wait then ends now. Its counts expire after a day.
func (s *deployment) makeDue(record []byte) []byte {
	type entry struct{ Retry struct{ Due time.Time } }
	for _, e := range decode[map[string]entry](s.t, string(record)) {
		return []byte(moveTimes(string(record), time.Since(e.Retry.Due)))
	}
	s.t.Fatalf("the record has no message: %s", record)
	return nil
}

func (s *deployment) expectNextAttempt() {
	var got *holdfast.Message
	consumer := s.startConsumer(holdfast.ConsumerConfig{
		StrictOrder: true, Concurrency: 1, Policy: strictPolicy,
		Handler: func(_ context.Context, m *holdfast.Message) error {
			got = m
			return nil
		},
	})
	testenv.Eventually(s.t, waitTimeout, "it is done", func() bool { return consumer.Books().Done == 1 })
	must(s.t, consumer.Stop(s.t.Context()))
	if got.Attempt != strictFailures+1 {
		s.t.Errorf("its attempt is %d, want %d", got.Attempt, strictFailures+1)
	}
}
