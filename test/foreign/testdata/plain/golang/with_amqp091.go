package main

import (
	"log"
	"os"

	amqp "github.com/rabbitmq/amqp091-go"
)

func main() {
	channel := must(must(amqp.Dial(os.Getenv("BROKER"))).Channel())
	for m := range must(channel.Consume("orders", "", false, false, false, false, nil)) {
		if err := onMessage(m); err != nil {
			log.Fatal(err)
		}
	}
}

func onMessage(m amqp.Delivery) error {
	if err := handle(m.Body); err != nil {
		log.Println(m.MessageId, err)
		return m.Reject(false)
	}
	return m.Ack(false)
}
