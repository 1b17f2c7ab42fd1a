package main

// The plain clients here keep their libraries' defaults, unless a default is the fault.

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
)

const (
	busy  = 200 * time.Millisecond
	quiet = 20 * time.Second
)

// unique keeps the queues of two runs apart.
var unique = fmt.Sprint("-", time.Now().Unix())

func keyOf(n, keys int) string { return fmt.Sprint("key-", n%max(keys, 1)) }

// plainService is a consumer without Holdfast. Once it is broken, it does fault instead of taking takes and acknowledging.
type plainService struct {
	interval, takes time.Duration
	fault           string
	limit           int // of unacknowledged messages, if not the default
}

var plainServices = map[string]plainService{
	"quiet":        {interval: quiet},
	"busy":         {interval: busy},
	"long-jobs":    {interval: 30 * time.Second, takes: 20 * time.Second, limit: 1},
	"too-slow":     {interval: busy, takes: time.Second, limit: 5},
	"stops":        {interval: time.Second, fault: "stop"},
	"hangs":        {interval: time.Second, fault: "hang", limit: 3},
	"hangs-quiet":  {interval: quiet, fault: "hang"},
	"gives-back":   {interval: quiet, fault: "give back"},
	"rejects":      {interval: busy, fault: "reject"},
	"one-bad-part": {interval: time.Second, fault: "hang in one partition"},
}

// handle does the work on one message, and reports whether the service goes on.
func (p plainService) handle(s *stage, ack, giveBack, reject func()) bool {
	if !s.isBroken() || p.fault == "" {
		time.Sleep(p.takes)
		ack()
		return true
	}
	switch p.fault {
	case "stop":
		return false
	case "give back":
		time.Sleep(busy)
		giveBack()
	case "reject":
		reject()
	}
	return true // after a hang, the client's library still takes what the broker sends
}

func onRabbitMQ(ctx context.Context) *stage {
	url := os.Getenv("HOLDFAST_RABBITMQ4_URL")
	s := newStage(ctx, "rabbitmq", app.Config{URL: url, Management: os.Getenv("HOLDFAST_RABBITMQ4_MANAGEMENT_URL")})
	create := func(name string, interval time.Duration, keys int) string {
		ch, queue := get(get(amqp.Dial(url)).Channel()), name+unique
		get(ch.QueueDeclare(queue, true, false, false, false, nil))
		s.queues[name] = queue
		every(interval, func(n int) {
			must(ch.PublishWithContext(ctx, "", queue, false, false, amqp.Publishing{Body: []byte(keyOf(n, keys))}))
		})
		return queue
	}
	s.consumeWithHoldfast(ctx, create)
	for name, p := range plainServices {
		if name == "one-bad-part" {
			continue
		}
		conn := get(amqp.Dial(url))
		ch := get(conn.Channel())
		must(ch.Qos(p.limit, 0, false))
		deliveries := get(ch.Consume(create(name, p.interval, 0), "", false, false, false, false, nil))
		go func() {
			for d := range deliveries {
				if !p.handle(s, func() { must(d.Ack(false)) }, func() { must(d.Nack(false, true)) }, func() { must(d.Reject(false)) }) {
					must(conn.Close())
					return
				}
			}
		}()
	}
	return s
}

func onJetStream(ctx context.Context) *stage {
	node := get(server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, NoSigs: true, StoreDir: get(os.MkdirTemp("", "record"))}))
	node.Start()
	node.ReadyForConnections(time.Minute)
	s, js := newStage(ctx, "jetstream", app.Config{URL: node.ClientURL()}), get(jetstream.New(get(nats.Connect(node.ClientURL()))))
	createWithLimit := func(name string, interval time.Duration, keys, limit int) jetstream.Consumer {
		stream := get(js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}}))
		s.queues[name] = name + "/service"
		every(interval, func(n int) { get(js.Publish(ctx, name, []byte(keyOf(n, keys)))) })
		return get(stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "service", MaxAckPending: limit}))
	}
	s.consumeWithHoldfast(ctx, func(name string, interval time.Duration, keys int) string {
		createWithLimit(name, interval, keys, 0)
		return s.queues[name]
	})
	for name, p := range plainServices {
		if name == "one-bad-part" {
			continue
		}
		messages := get(createWithLimit(name, p.interval, 0, p.limit).Messages())
		go func() {
			for {
				m := get(messages.Next())
				if !p.handle(s, func() { must(m.Ack()) }, func() { must(m.Nak()) }, func() { must(m.Term()) }) {
					must(m.Ack())
					messages.Stop()
					return
				}
			}
		}()
	}
	return s
}

func onKafka(ctx context.Context) *stage {
	address := os.Getenv("HOLDFAST_KAFKA4_PLAINTEXT")
	s, producer := newStage(ctx, "kafka", app.Config{URL: "kafka://" + address + "?start=earliest"}), get(kgo.NewClient(kgo.SeedBrokers(address)))
	create := func(name string, interval time.Duration, keys int) string {
		topic := name + unique
		get(kadm.NewClient(producer).CreateTopic(ctx, 3, 1, nil, topic))
		s.queues[name] = topic + "/" + topic
		must(producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: []byte(keyOf(0, 0)), Value: []byte(keyOf(0, 0))}).FirstErr()) // waits for the topic
		every(interval, func(n int) {
			r := &kgo.Record{Topic: topic, Value: []byte(keyOf(n, keys)), Key: []byte(keyOf(n, 1000))}
			if keys > 0 {
				r.Key = r.Value
			}
			must(producer.ProduceSync(ctx, r).FirstErr())
		})
		return s.queues[name]
	}
	s.consumeWithHoldfast(ctx, create)
	for name, p := range plainServices {
		if p.fault != "give back" && p.fault != "reject" { // a group can do neither
			create(name, p.interval, 0)
			go p.readKafka(ctx, s, address, name+unique)
		}
	}
	return s
}

// readKafka commits what it has finished every five seconds.
func (p plainService) readKafka(ctx context.Context, s *stage, address, topic string) {
	client := get(kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), kgo.AutoCommitMarks()))
	for {
		for _, r := range client.PollRecords(ctx, 1).Records() {
			ack := func() { client.MarkCommitRecords(r) }
			if p.fault == "hang in one partition" && r.Partition != 1 {
				ack()
			} else if !p.handle(s, ack, nil, nil) {
				client.Close()
				return
			}
		}
	}
}
