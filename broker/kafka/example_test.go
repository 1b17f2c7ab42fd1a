package kafka_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/kafka"
)

// Consume a topic until the process is told to stop. A queue is TOPIC/GROUP.
// A new group needs a start position, so that a typo cannot process a whole topic again.
func Example() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	b, err := kafka.Open(ctx, kafka.Config{URL: "kafka://127.0.0.1:9092", Start: kafka.StartEarliest})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	type order struct{ ID int }
	err = holdfast.Consume(ctx, b, holdfast.ConsumerConfig{
		Queue: "orders/billing",
		Handler: holdfast.JSON(func(_ context.Context, o order, _ *holdfast.Message) error {
			fmt.Println("billing order", o.ID)
			return nil
		}),
		// Records with one key still run one after the other. If one fails, the later ones of its key wait for it.
		Concurrency: 32,
	})
	if err != nil {
		log.Fatal(err)
	}
}

// Publish a record. The producer's Exchange is the topic, and the OrderingKey is the record's key.
func Example_producer() {
	ctx := context.Background()
	b, err := kafka.Open(ctx, kafka.Config{URL: "kafka://127.0.0.1:9092"})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	p, err := holdfast.NewProducer(b, holdfast.ProducerConfig{Exchange: "orders"})
	if err != nil {
		log.Fatal(err)
	}
	defer p.Close()
	if err := p.Publish(ctx, "", &holdfast.Message{OrderingKey: "customer-7", Body: []byte(`{"ID":1}`)}); err != nil {
		log.Fatal(err)
	}
}
