//go:build servers

package upgrade

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const recordedCrashes = 3

func TestCrashRecordOnJetStreamStillCounts(t *testing.T) {
	eachWith(t, "crashes-jetstream.zip", func(t *testing.T, from string) {
		unpack(t, from, "crashes-jetstream.zip").onJetStream().expectParkedWithoutARun()
	})
}

func TestCrashRecordOnRabbitMQStillCounts(t *testing.T) {
	eachWith(t, "crashes-rabbitmq.zip", func(t *testing.T, from string) {
		s := unpack(t, from, "crashes-rabbitmq.zip").onRabbitMQ()
		s.loadRabbitMQ()
		s.publish("crashes")
		for range recordedCrashes { // nobody can publish a delivery count
			must(t, s.vhost.channel.Reject(s.getFromSource().DeliveryTag, true))
		}
		s.expectParkedWithoutARun()
	})
}

func (s *deployment) getFromSource() (delivery amqp.Delivery) {
	testenv.Eventually(s.t, waitTimeout, "the message is in its queue", func() bool {
		m, found, err := s.vhost.channel.Get(s.queue, false)
		must(s.t, err)
		delivery = m
		return found
	})
	return delivery
}

func (s *deployment) leaveCrashesOnJetStream() {
	s.onJetStream().allowOneUnsettled()
	s.leaveCrashes()
}

// allowOneUnsettled prepares the queue on JetStream for a strict order.
func (s *deployment) allowOneUnsettled() {
	_, err := s.js.UpdateConsumer(s.t.Context(), "ORDERS",
		jetstream.ConsumerConfig{Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 5 * time.Second, MaxAckPending: 1})
	must(s.t, err)
}

func (s *deployment) leaveCrashesOnRabbitMQ() {
	s.onRabbitMQ().leaveCrashes()
	must(s.t, s.vhost.channel.Ack(s.getFromSource().DeliveryTag, false))
	s.saveRabbitMQ()
}

// leaveCrashes kills a strict sidecar during each call, until its message has no crash left.
func (s *deployment) leaveCrashes() {
	s.publish("crashes")
	for range recordedCrashes {
		ctx, kill := context.WithTimeout(s.t.Context(), waitTimeout)
		dead := make(chan struct{})
		service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			kill()
			<-dead
		}))
		out, err := s.command(ctx, current, "consume --strict-order --concurrency 1 --crashes 3 --queue "+s.queue+" --http "+service.URL).CombinedOutput()
		if ctx.Err() == nil {
			s.t.Errorf("the sidecar has ended by itself: %v\n%s", err, out)
		}
		kill()
		close(dead)
		service.Close()
	}
}

// expectParkedWithoutARun needs the record, because a strict consumer does not trust the delivery count alone.
func (s *deployment) expectParkedWithoutARun() {
	ctx, stop := context.WithCancel(s.t.Context())
	wait := s.consumeWith(ctx, holdfast.ConsumerConfig{
		StrictOrder: true, Concurrency: 1, Policy: holdfast.Policy{Crashes: recordedCrashes},
		Handler: func(context.Context, *holdfast.Message) error { return declined },
	})
	s.awaitParked()
	stop()
	wait()
	s.run(testenv.ExitOK, "parked --no-store -o json "+s.queue, "crash_loop")
}

func (s *deployment) awaitParked() {
	parked, _ := s.broker.ParkedPlace(s.queue)
	testenv.Eventually(s.t, waitTimeout, "a message is parked", func() bool {
		depth, err := s.broker.Depth(s.t.Context(), parked)
		return err == nil && depth.Messages > 0
	})
}
