// Send-orders is the producer of docs/start/tutorial.md. The tutorial uses the broker that is built into the holdfast
// command: a NATS JetStream server that keeps its data in a folder. This program starts that server on the folder DIR,
// creates the queue ORDERS/billing (the consumer billing of the stream ORDERS), and publishes three orders.
//
//	go run ./examples/tutorial/send-orders DIR
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/internal/embedded"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: send-orders DIR")
	}
	server, err := embedded.Start(os.Args[1], embedded.Options{})
	if err != nil {
		log.Fatal(err)
	}
	publishErr := publish(context.Background(), server)
	closeErr := server.Close()
	if err := errors.Join(publishErr, closeErr); err != nil {
		log.Fatal(err)
	}
}

func publish(ctx context.Context, server nats.InProcessConnProvider) error {
	conn, err := nats.Connect("", nats.InProcessServer(server))
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}})
	if err != nil {
		return err
	}
	if _, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing"}); err != nil {
		return err
	}
	for i, currency := range []string{"EUR", "SEK", "EUR"} {
		body := fmt.Sprintf(`{"order":%d,"currency":%q}`, i+1, currency)
		if _, err := js.Publish(ctx, "orders.created", []byte(body), jetstream.WithMsgID(fmt.Sprintf("order-%d", i+1))); err != nil {
			return err
		}
		fmt.Println("sent", body)
	}
	return nil
}
