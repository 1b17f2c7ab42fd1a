package awssqs_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker/awssqs"
)

// Consume a queue until Ctrl-C.
// A queue is the name or URL of an existing SQS queue. Credentials come from the AWS SDK's default chain.
func Example() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	b, err := awssqs.Open(ctx, awssqs.Config{Region: "eu-west-1"})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	type order struct{ ID int }
	c, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{
		Queue: "orders",
		Handler: holdfast.JSON(func(_ context.Context, o order, _ *holdfast.Message) error {
			fmt.Println("billing order", o.ID)
			return nil
		}),
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := c.Run(ctx); err != nil {
		log.Fatal(err)
	}
}

// Find the name of the queue that holds parked messages. Neither call connects to the broker.
func ExampleBroker_ParkedPlace() {
	b, err := awssqs.Open(context.Background(), awssqs.Config{
		AWS:      &aws.Config{Region: "eu-west-1", Credentials: credentials.NewStaticCredentialsProvider("test", "test", "")},
		Endpoint: "http://127.0.0.1:9324", // an emulator
	})
	if err != nil {
		log.Fatal(err)
	}
	defer b.Close()

	parked, _ := b.ParkedPlace("orders")
	fmt.Println(parked)
	// Output: orders-parked
}
