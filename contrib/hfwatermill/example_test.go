package hfwatermill_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/contrib/hfwatermill"
)

func Example() {
	ctx, stop := context.WithCancel(context.Background())
	b := membroker.New() // or rabbitmq.Open, kafka.Open, …
	b.DeclareQueue("orders_billing")
	if err := b.Publish(ctx, broker.Target{Queue: "orders_billing"}, &holdfast.Message{Body: []byte("-5")}); err != nil {
		log.Fatal(err)
	}

	subscriber := hfwatermill.NewSubscriber(b, hfwatermill.Config{
		Consumer: func(topic string) holdfast.ConsumerConfig {
			return holdfast.ConsumerConfig{Queue: topic + "_billing"}
		},
	})
	router := message.NewDefaultRouter(nil)
	router.AddMiddleware(hfwatermill.Middleware) // before all others
	router.AddConsumerHandler("charge", "orders", subscriber, func(*message.Message) error {
		stop()
		return holdfast.Park(errors.New("negative amount"))
	})
	if err := router.Run(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println(b.Messages("orders_billing.parked")[0].Capture.Error)
	// Output: negative amount
}
