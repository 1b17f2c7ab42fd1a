package main

import (
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// publishOrders plays the rest of the system, which does not use Holdfast. It declares the queue, and publishes five
// orders with the plain AMQP client. It returns their ids, which contain the time, so that they differ from those of an
// earlier run.
func publishOrders(url string) (ids []string, err error) {
	conn, err := amqp.Dial(url)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return nil, err
	}
	const durable, autoDelete, exclusive, noWait = true, false, false, false
	if _, err := ch.QueueDeclare(queue, durable, autoDelete, exclusive, noWait, amqp.Table{"x-queue-type": "quorum"}); err != nil {
		return nil, err
	}
	if err := ch.Confirm(noWait); err != nil {
		return nil, err
	}
	runID := time.Now().Format("150405") // hour, minute and second
	for i, body := range []string{
		`{"ID":1,"Amount":9.99}`, `{"ID":2,"Amount":5000}`, `{"ID":3,"Amount":-1}`, `{"ID":4,"Amount":`, `{"ID":5,"Amount":5}`,
	} {
		id := fmt.Sprintf("order-%s-%d", runID, i+1)
		if err := publish(ch, id, body); err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// publish returns once the broker has the order.
func publish(ch *amqp.Channel, id, body string) error {
	const mandatory, immediate = true, false
	confirm, err := ch.PublishWithDeferredConfirm("", queue, mandatory, immediate, amqp.Publishing{
		MessageId: id, ContentType: "application/json", DeliveryMode: amqp.Persistent, Body: []byte(body),
	})
	if err != nil {
		return err
	}
	if !confirm.Wait() {
		return errors.New("the broker did not confirm " + id)
	}
	return nil
}
