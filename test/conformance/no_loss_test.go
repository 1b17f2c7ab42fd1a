package conformance

import (
	"strings"
	"testing"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/test/losstest"
)

func TestNoLossOnRabbitMQ(t *testing.T) {
	testenv.EachRabbitMQ(t, func(t *testing.T, server testenv.RabbitMQ) {
		r := newRabbitFixture(t, server, "classic")
		r.declareWith(t, losstest.FullQueue, amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		losstest.Run(t, losstest.Env{
			Env:    rabbitEnv(r, rabbitCapabilities()),
			Faults: []losstest.Fault{losstest.Refused, losstest.Unrouted, losstest.Unknown},
			OpenElsewhere: func(t *testing.T) broker.Broker {
				b, err := rabbitmq.Open(t.Context(), rabbitmq.Config{URL: r.url, SharedParked: true})
				if err != nil {
					t.Fatal(err)
				}
				return b
			},
			OpenFaulty: func(t *testing.T, injector *losstest.Injector) broker.Broker {
				b, err := rabbitmq.Open(t.Context(), rabbitmq.Config{URL: injector.BeforeRabbitMQ(t, r.url)})
				if err != nil {
					t.Fatal(err)
				}
				return b
			},
		})
	})
}

func TestNoLossOnJetStream(t *testing.T) {
	t.Parallel()
	external := startExternal(t)
	j := newJetFixture(t, external)
	env := jetEnv("JetStream", j)
	env.NewQueue = func(t *testing.T) string { // after an unknown outcome, a message waits that long
		return j.newQueueWith(t, func(c *natsjs.ConsumerConfig) { c.AckWait = 4 * time.Second })
	}
	losstest.Run(t, losstest.Env{
		Env:    env,
		Faults: []losstest.Fault{losstest.Refused, losstest.Unrouted, losstest.Unknown, losstest.Unanswered},
		OpenElsewhere: func(t *testing.T) broker.Broker {
			b, err := jetstream.Open(t.Context(), jetstream.Config{URL: external.server.URL(), Namespace: "acme.eu"})
			if err != nil {
				t.Fatal(err)
			}
			return b
		},
		AsDeadLetters: func(t *testing.T, queue string) string {
			stream, consumer, _ := strings.Cut(queue, "/")
			if err := j.plain.DeleteConsumer(t.Context(), stream, consumer); err != nil {
				t.Fatal(err)
			}
			return stream
		},
		OpenFaulty: func(t *testing.T, injector *losstest.Injector) broker.Broker {
			conf := jetstream.Config{URL: injector.BeforeNATS(t, external.server.URL())}
			if injector.Fault == losstest.Unanswered {
				conf.CallTimeout = 3 * time.Second
			}
			b, err := jetstream.Open(t.Context(), conf)
			if err != nil {
				t.Fatal(err)
			}
			return b
		},
	})
}
