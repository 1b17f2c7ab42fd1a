// Watermill's router. libraries.go explains the settings.
package main

import (
	"context"
	"log"
	"maps"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wamqp "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/bench/scorecard/consumers/work"
)

// marshaler drops the numbers that a quorum queue adds to a redelivery, because the default marshaler refuses them.
type marshaler struct{ wamqp.DefaultMarshaler }

func (m marshaler) Unmarshal(d amqp.Delivery) (*message.Message, error) {
	maps.DeleteFunc(d.Headers, func(_ string, value any) bool { _, text := value.(string); return !text })
	read, err := m.DefaultMarshaler.Unmarshal(d)
	if err == nil {
		read.Metadata.Set("redelivered", strconv.FormatBool(d.Redelivered))
	}
	return read, err
}

func handle(m *message.Message) error {
	return work.Do(m.Payload, m.Metadata.Get("redelivered") == "true")
}

// finish lets the retries of a message go on during a shutdown.
func finish(next message.HandlerFunc) message.HandlerFunc {
	return func(m *message.Message) ([]*message.Message, error) {
		m.SetContext(context.WithoutCancel(m.Context()))
		return next(m)
	}
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	logger := watermill.NewStdLogger(false, false)
	config := wamqp.NewDurableQueueConfig(os.Getenv("AMQP_URL"))
	config.Marshaler = marshaler{}
	config.Queue.Arguments = amqp.Table{"x-queue-type": "quorum"}
	config.Consume.NoRequeueOnNack = true
	subscriber, err := wamqp.NewSubscriber(config, logger)
	if err != nil {
		return err
	}
	if err := subscriber.SubscribeInitialize("orders.dead"); err != nil {
		return err
	}
	router, err := message.NewRouter(message.RouterConfig{}, logger)
	if err != nil {
		return err
	}
	router.AddMiddleware(
		finish,
		middleware.Retry{MaxRetries: 5, InitialInterval: 200 * time.Millisecond, MaxInterval: 200 * time.Millisecond, Multiplier: 1}.Middleware,
		middleware.Recoverer,
	)
	for i := range 10 { // a subscription handles one message at a time
		router.AddConsumerHandler("orders-"+strconv.Itoa(i), "orders", subscriber, handle)
	}
	// Not plugin.SignalsHandler: it closes the subscriber, which nacks the unacknowledged messages, and they would be dead-lettered.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	return router.Run(ctx)
}
