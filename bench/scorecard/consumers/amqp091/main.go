// A plain amqp091-go loop. libraries.go explains the settings.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/bench/scorecard/consumers/work"
)

const handlers = 10

// The handlers outlive a connection, so that a slow one does not delay the next.
var (
	busy    = make(chan struct{}, handlers)
	running sync.WaitGroup
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for ctx.Err() == nil {
		if err := consume(ctx); err != nil {
			log.Print(err)
			select {
			case <-time.After(5 * time.Second):
			case <-ctx.Done():
			}
		}
	}
}

// consume returns nil when the deliveries end, and an error if they never began.
func consume(ctx context.Context) error {
	conn, err := amqp.Dial(os.Getenv("AMQP_URL"))
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	defer ch.Close()
	if _, err := ch.QueueDeclare("orders.dead", true, false, false, false, amqp.Table{"x-queue-type": "quorum"}); err != nil {
		return err
	}
	if err := ch.Qos(handlers, 0, false); err != nil {
		return err
	}
	deliveries, err := ch.ConsumeWithContext(ctx, "orders", "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for d := range deliveries {
		busy <- struct{}{}
		running.Go(func() {
			defer func() { <-busy }()
			if err := handle(d); err != nil {
				log.Print(err)
			}
		})
	}
	if ctx.Err() != nil {
		running.Wait()
	}
	return nil
}

func handle(d amqp.Delivery) error {
	err := work.Do(d.Body, d.Redelivered)
	if work.ServiceIsSick(err) {
		time.Sleep(work.RetryAfter)
		return d.Nack(false, true)
	}
	if err != nil {
		return d.Reject(true) // RabbitMQ 4.3 does not count a nack towards the delivery limit
	}
	return d.Ack(false)
}
