package app

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"google.golang.org/api/option"

	"github.com/holdfast-mq/holdfast/broker/awssqs"
	"github.com/holdfast-mq/holdfast/broker/gcppubsub"
	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/broker/kafka"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/broker/rocketmq"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/store/postgres"
)

// TestNoConfigShowsASecret: services log what they were configured with, most of them in JSON.
func TestNoConfigShowsASecret(t *testing.T) {
	t.Parallel()
	const secret = "hunter2"
	for shown, c := range map[string]any{
		"amqp://rabbit":         rabbitmq.Config{URL: "amqp://svc:hunter2@rabbit"},
		"nats://nats":           jetstream.Config{URL: "nats://svc:hunter2@nats"},
		"rocketmq://names:9876": rocketmq.Config{URL: "rocketmq://key:hunter2@names:9876"},
		"kafka://kafka:9092":    kafka.Config{URL: "kafka://svc:hunter2@kafka"},
		"sqs:eu-west-1":         awssqs.Config{Region: "eu-west-1", Credentials: credentials.NewStaticCredentialsProvider("key", secret, "")},
		"gcppubsub:project":     gcppubsub.Config{Project: "project", Options: []option.ClientOption{option.WithAPIKey(secret)}},
		"postgres://db":         postgres.Config{URL: "postgres://svc:hunter2@db/orders"},
		"postgres":              postgres.Config{URL: "host=db user=svc password=hunter2"},
	} {
		var log bytes.Buffer
		slog.New(slog.NewJSONHandler(&log, nil)).Info("starting", "config", c)
		slog.New(slog.NewTextHandler(&log, nil)).Info("starting", "config", c)
		inJSON, err := json.Marshal(struct{ Config any }{c})
		for _, text := range []string{log.String(), string(inJSON), fmt.Sprintf("%v", c), fmt.Sprintf("%+v", c), fmt.Sprintf("%#v", c)} {
			if strings.Contains(text, secret) || !strings.Contains(text, shown) {
				t.Errorf("%T is shown as %s (%v)", c, text, err)
			}
		}
	}
}

// A service may log the broker that it has opened. Printing reaches its configuration without asking that for a text.
func TestBrokersShowNoSecret(t *testing.T) {
	t.Parallel()
	const secret = "hunter2"
	check := func(b io.Closer, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		var log bytes.Buffer
		slog.New(slog.NewTextHandler(&log, nil)).Info("starting", "broker", b)
		if text := fmt.Sprintf("%s %v %+v %#v", &log, b, b, b); strings.Contains(text, secret) {
			t.Errorf("%T is shown with its secret", b)
		}
		// A consumer, a relay or a service keeps it in such a field, where fmt calls no method.
		holder := &struct{ b io.Closer }{b}
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q"} {
			if strings.Contains(fmt.Sprintf(verb, holder), secret) {
				t.Errorf("%s of what holds a %T shows the secret", verb, b)
			}
		}
	}
	ctx := t.Context()
	check(rabbitmq.Open(ctx, rabbitmq.Config{URL: "amqp://svc:hunter2@rabbit"}))
	check(jetstream.Open(ctx, jetstream.Config{URL: "nats://svc:hunter2@nats"}))
	check(kafka.Open(ctx, kafka.Config{URL: "kafka://svc:hunter2@127.0.0.1:1"}))
	check(rocketmq.Open(ctx, rocketmq.Config{URL: "rocketmq://key:hunter2@names:9876"}))
	check(awssqs.Open(ctx, awssqs.Config{Region: "eu-west-1", Credentials: credentials.NewStaticCredentialsProvider("key", secret, "")}))
	check(gcppubsub.Open(ctx, gcppubsub.Config{Project: "project", Options: []option.ClientOption{option.WithAPIKey(secret)}}))
}

func TestAManagementClientShowsNoSecret(t *testing.T) {
	t.Parallel()
	client, err := management.New(management.Config{URL: "http://svc:hunter2@rabbit:15672"})
	if err != nil {
		t.Fatal(err)
	}
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q"} {
		if strings.Contains(fmt.Sprintf(verb, client), "hunter2") {
			t.Errorf("%s shows the password", verb)
		}
	}
}
