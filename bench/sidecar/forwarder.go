package main

import (
	"bytes"
	"errors"
	"net/http"
	"os"

	amqp "github.com/rabbitmq/amqp091-go"
)

// forward posts each body, and acknowledges it. It sends no metadata, and ends at the first failure.
func forward(url string) error {
	const concurrency = 8
	conn, deliveries, err := subscribe()
	if err != nil {
		return err
	}
	defer conn.Close()
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: concurrency}}
	ended := make(chan error, concurrency)
	for range concurrency {
		go func() { ended <- postEach(client, url, deliveries) }()
	}
	return <-ended
}

func subscribe() (conn *amqp.Connection, deliveries <-chan amqp.Delivery, err error) {
	const prefetch = 100
	conn, err = amqp.Dial(os.Getenv("AMQP_URL"))
	if err != nil {
		return nil, nil, err
	}
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Qos(prefetch, 0, false)
	}
	if err == nil {
		deliveries, err = ch.Consume(os.Getenv("QUEUE"), "", false, false, false, false, nil)
	}
	if err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return conn, deliveries, nil
}

func postEach(client *http.Client, url string, deliveries <-chan amqp.Delivery) error {
	for d := range deliveries {
		resp, err := client.Post(url, "application/json", bytes.NewReader(d.Body))
		if err != nil {
			return err
		}
		_ = resp.Body.Close()
		if resp.StatusCode != http.StatusNoContent {
			return errors.New(resp.Status)
		}
		if err := d.Ack(false); err != nil {
			return err
		}
	}
	return amqp.ErrClosed
}
