// Publish is the producer for the examples of the sidecar, "holdfast consume", which hands messages to a service in
// any language. It declares a queue on RabbitMQ, and publishes six orders to it. It does not use Holdfast.
//
//	AMQP_URL=amqp://guest:guest@127.0.0.1:5672/ go run ./examples/sidecar/publish orders.shell
//
// Some orders are meant to fail: ../README.md says how to consume them, and what happens to each.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"

	amqp "github.com/rabbitmq/amqp091-go"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: publish QUEUE (the broker is $AMQP_URL)")
	}
	if err := run(os.Getenv("AMQP_URL"), os.Args[1]); err != nil {
		log.Fatal(err)
	}
	fmt.Println("published 6 orders to", os.Args[1])
}

func run(url, queue string) error {
	conn, err := amqp.Dial(url)
	if err != nil {
		return errors.New("AMQP_URL does not lead to a broker that takes us") // err itself may quote the password
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	const durable, autoDelete, exclusive, noWait = true, false, false, false
	if _, err := ch.QueueDeclare(queue, durable, autoDelete, exclusive, noWait, amqp.Table{"x-queue-type": "quorum"}); err != nil {
		return err
	}
	if err := ch.Confirm(noWait); err != nil {
		return err
	}
	for i, body := range []string{
		`{"id":1,"amount":9.99}`, `{"id":2,"amount":5000}`, `{"id":3,"amount":-1}`, `{"id":4,"amount":`, `{"id":5,"amount":5}`, `{"id":6,"amount":1}`,
	} {
		id := fmt.Sprintf("order-%d", i+1)
		headers := amqp.Table{"test": i == 5} // the last is a test order, which must not be charged
		if err := publish(ch, queue, amqp.Publishing{MessageId: id, Headers: headers, Body: []byte(body)}); err != nil {
			return fmt.Errorf("%s: %w", id, err)
		}
	}
	return nil
}

// publish returns once the broker has the message.
func publish(ch *amqp.Channel, queue string, m amqp.Publishing) error {
	m.ContentType = "application/json"
	m.DeliveryMode = amqp.Persistent
	const mandatory, immediate = true, false
	confirm, err := ch.PublishWithDeferredConfirm("", queue, mandatory, immediate, m)
	if err != nil {
		return err
	}
	if !confirm.Wait() {
		return errors.New("the broker did not confirm it")
	}
	return nil
}
