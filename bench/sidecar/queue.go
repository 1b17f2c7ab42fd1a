package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/bench/host"
)

const (
	queue             = "orders"
	managementSetting = "HOLDFAST_RABBITMQ4_MANAGEMENT_URL"
)

// createVHost makes a virtual host for one run. RabbitMQ grants it to the user who creates it.
func createVHost() (address string, drop func() error, err error) {
	u, err := url.Parse(host.Setting("HOLDFAST_RABBITMQ4_URL"))
	if err != nil || u.Host == "" {
		return "", nil, errors.New("HOLDFAST_RABBITMQ4_URL is not set to a URL: scripts/services start rabbitmq4")
	}
	u.Path, u.RawPath = "/bench-"+rand.Text(), ""
	path := "/api/vhosts" + u.Path
	return u.String(), func() error { return callManagement(http.MethodDelete, path) }, callManagement(http.MethodPut, path)
}

func callManagement(method, path string) error {
	req, err := http.NewRequest(method, strings.TrimSuffix(host.Setting(managementSetting), "/")+path, nil)
	if err != nil {
		return errors.New(managementSetting + " is not a URL") // the error would show the password
	}
	resp, err := (&http.Client{Timeout: time.Minute}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("management API: %s %s: %s", method, path, resp.Status)
	}
	return nil
}

// fill returns when the queue has all messages.
func fill(ctx context.Context, address string, v variant, messages int) error {
	conn, err := amqp.Dial(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	_, err = ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
	for i := 0; i < messages && err == nil; i++ {
		err = ch.PublishWithContext(ctx, "", queue, false, false, v.message(i))
	}
	if err != nil {
		return err
	}
	return await(ctx, func() bool {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		return err == nil && q.Messages == messages
	})
}
