package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/bench/host"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

// queue is a new source, seen through the broker's plain client.
type queue interface {
	address() (url, name string)
	publish(ctx context.Context, first, n int) error

	// written counts all messages that clients have published, so the originals and their copies.
	written(ctx context.Context) (int, error)
	remove() error
}

type brokerKind struct {
	name   string
	create func(context.Context) (queue, error)
}

var (
	rabbitMQ    = brokerKind{"RabbitMQ", newRabbitQueue}
	apacheKafka = brokerKind{"Kafka", newKafkaTopic}
)

const source = "orders"

type rabbitQueue struct {
	url  string
	drop func() error
	conn *amqp.Connection
	ch   *amqp.Channel
}

func newRabbitQueue(context.Context) (queue, error) {
	url, drop, err := host.CreateVirtualHost()
	if err != nil {
		return nil, err
	}
	q := &rabbitQueue{url: url, drop: drop}
	q.conn, err = amqp.Dial(url)
	if err == nil {
		q.ch, err = q.conn.Channel()
	}
	if err == nil {
		_, err = q.ch.QueueDeclare(source, true, false, false, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum})
	}
	if err != nil {
		return nil, errors.Join(err, drop())
	}
	return q, nil
}

func (q *rabbitQueue) address() (url, name string) { return q.url, source }
func (q *rabbitQueue) remove() error               { return errors.Join(q.conn.Close(), q.drop()) }

func (q *rabbitQueue) publish(ctx context.Context, first, n int) error {
	for i := range n {
		id := strconv.Itoa(first + i)
		if err := q.ch.PublishWithContext(ctx, "", source, false, false, amqp.Publishing{MessageId: id, Body: []byte(id), DeliveryMode: amqp.Persistent}); err != nil {
			return err
		}
	}
	return nil
}

func (q *rabbitQueue) written(ctx context.Context) (int, error) {
	wait.Sleep(ctx, 12*time.Second) // the statistics lag by up to two samples
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, host.Setting(host.Management)+"/api/vhosts/"+q.conn.Config.Vhost, nil)
	if err != nil {
		return 0, errors.New(host.Management + " is not a URL") // the error would show the password
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	var vhost struct {
		Stats struct{ Publish int } `json:"message_stats"`
	}
	err = json.NewDecoder(response.Body).Decode(&vhost)
	if err == nil && vhost.Stats.Publish == 0 {
		err = fmt.Errorf("the management API has no statistics: %s", response.Status)
	}
	return vhost.Stats.Publish, err
}

type kafkaTopic struct {
	server, name string
	client       *kgo.Client
}

func newKafkaTopic(ctx context.Context) (queue, error) {
	server := host.Setting("HOLDFAST_KAFKA4_PLAINTEXT")
	if server == "" {
		return nil, errors.New("no Kafka runs: scripts/services start kafka4")
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(server), kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(50))
	if err != nil {
		return nil, err
	}
	k := &kafkaTopic{server, "bench" + strings.ToLower(rand.Text()), client}
	if _, err := kadm.NewClient(client).CreateTopic(ctx, 6, -1, nil, k.name); err != nil {
		client.Close()
		return nil, err
	}
	return k, nil
}

func (k *kafkaTopic) address() (url, name string) {
	return "kafka://" + k.server + "?start=earliest", k.name + "/" + k.name
}

func (k *kafkaTopic) publish(ctx context.Context, first, n int) error {
	var records []*kgo.Record
	for id := first; id < first+n; id++ {
		records = append(records, kgo.KeyStringRecord(strconv.Itoa(id%keys), strconv.Itoa(id)))
		records[id-first].Topic = k.name
	}
	return k.client.ProduceSync(ctx, records...).FirstErr()
}

// topics returns the source, and those that Holdfast has made for it.
func (k *kafkaTopic) topics(ctx context.Context) ([]string, error) {
	all, err := kadm.NewClient(k.client).ListTopics(ctx)
	return slices.DeleteFunc(all.Names(), func(name string) bool { return !strings.Contains(name, k.name) }), err
}

func (k *kafkaTopic) written(ctx context.Context) (n int, err error) {
	topics, err := k.topics(ctx)
	if err != nil {
		return 0, err
	}
	ends, err := kadm.NewClient(k.client).ListEndOffsets(ctx, topics...)
	ends.Each(func(end kadm.ListedOffset) { n += int(end.Offset) })
	return n, errors.Join(err, ends.Error())
}

func (k *kafkaTopic) remove() error {
	defer k.client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	topics, err := k.topics(ctx)
	if err == nil {
		_, err = kadm.NewClient(k.client).DeleteTopics(ctx, topics...)
	}
	return err
}
