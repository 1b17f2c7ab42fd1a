package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/bench/figure"
	"github.com/holdfast-mq/holdfast/broker"
)

const (
	publishedBatch = 100
	publishedKey   = "customer"
)

// comparePublishing sends one batch after the other. Each message has an id and the same ordering key.
func comparePublishing(title, client string, newServer func(*testbed) (server, error), peer consumer) measurement {
	return func(b *testbed) ([]figure.Row, error) {
		s, err := newServer(b)
		if err != nil {
			return nil, err
		}
		r, err := contest{testbed: b, title: title + " publishing", server: s, roundTrip: near, publishes: true}.run(holdfastBatches, peer)
		if err != nil {
			return nil, err
		}
		return []figure.Row{r.row(onDefaults, "batches of 100 to a queue / "+client+" with confirms", 0, 1).Least(0.9), r.noise()}, nil
	}
}

func repeatBatch(ctx context.Context, c *contestant, publish func() error) error {
	for ctx.Err() == nil {
		if err := publish(); err != nil {
			return err
		}
		c.calls.Add(publishedBatch)
	}
	return nil
}

func holdfastBatches(ctx context.Context, c *contestant) error {
	b, err := openDriver(ctx, c.url)
	if err != nil {
		return err
	}
	defer b.Close()
	session, err := b.Open(ctx, broker.Subscription{Queue: c.queue, Hold: time.Hour}) // now the queue is Holdfast's
	if err != nil {
		return err
	}
	if err := session.Close(ctx); err != nil {
		return err
	}
	p, err := holdfast.NewProducer(b.(broker.Publisher), holdfast.ProducerConfig{Queue: c.queue})
	if err != nil {
		return err
	}
	defer p.Close()
	batch := slices.Repeat([]*holdfast.Message{{Body: smallBody, OrderingKey: publishedKey}}, publishedBatch)
	return repeatBatch(ctx, c, func() error { return errors.Join(p.PublishBatch(ctx, "", batch)...) })
}

func amqpBatches(ctx context.Context, c *contestant) error {
	conn, ch, err := openChannel(c.url)
	if err != nil {
		return err
	}
	defer conn.Close()
	confirms := make([]*amqp.DeferredConfirmation, publishedBatch)
	return repeatBatch(ctx, c, func() (err error) {
		for i := range confirms {
			m := amqp.Publishing{
				Body: smallBody, DeliveryMode: amqp.Persistent, MessageId: holdfast.NewMessageID(), Headers: amqp.Table{broker.HeaderOrderingKey: publishedKey},
			}
			if confirms[i], err = ch.PublishWithDeferredConfirm("", c.queue, true, false, m); err != nil {
				return err
			}
		}
		for _, confirm := range confirms {
			err = errors.Join(err, awaitConfirm(ctx, confirm))
		}
		return err
	})
}

// franzBatches compresses with snappy, which is the client's default. Holdfast uses gzip.
func franzBatches(ctx context.Context, c *contestant) error {
	topic, _, _ := strings.Cut(c.queue, "/")
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.TrimPrefix(c.url, kafkaScheme)), kgo.ProducerLinger(0))
	if err != nil {
		return err
	}
	defer client.Close()
	records := make([]*kgo.Record, publishedBatch)
	return repeatBatch(ctx, c, func() error {
		for i := range records {
			id := kgo.RecordHeader{Key: "message-id", Value: []byte(holdfast.NewMessageID())}
			records[i] = &kgo.Record{Topic: topic, Key: []byte(publishedKey), Value: smallBody, Headers: []kgo.RecordHeader{id}}
		}
		return client.ProduceSync(ctx, records...).FirstErr()
	})
}

func natsBatches(ctx context.Context, c *contestant) error {
	js, err := connectJetStream(c.url)
	if err != nil {
		return err
	}
	defer js.Conn().Close()
	acks := make([]jetstream.PubAckFuture, publishedBatch)
	return repeatBatch(ctx, c, func() (err error) {
		for i := range acks {
			header := nats.Header{"Message-Id": {holdfast.NewMessageID()}, broker.HeaderOrderingKey: {publishedKey}}
			if acks[i], err = js.PublishMsgAsync(&nats.Msg{Subject: stream, Header: header, Data: smallBody}); err != nil {
				return err
			}
		}
		for _, ack := range acks {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
}
