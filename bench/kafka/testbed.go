package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/bench/host"
)

// failMark begins the body of every hundredth record.
const failMark = '!'

// testbed makes topics, and removes all that have its prefix in their names.
type testbed struct {
	address, prefix string
	names           int
	client          *kgo.Client
	admin           *kadm.Client
}

func newTestbed() (*testbed, error) {
	address := host.Setting("HOLDFAST_KAFKA4_PLAINTEXT")
	if address == "" {
		return nil, errors.New("no Kafka runs: scripts/services start kafka4")
	}
	b := &testbed{address: address, prefix: fmt.Sprintf("bench-%016x-", rand.Uint64())}
	client, err := b.newProducer(kgo.ProducerBatchMaxBytes(16 << 10))
	if err != nil {
		return nil, err
	}
	b.client = client
	b.admin = kadm.NewClient(client)
	return b, nil
}

func (b *testbed) newProducer(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, kgo.SeedBrokers(b.address), kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(50))...)
}

func (b *testbed) newName() string {
	b.names++
	return fmt.Sprint(b.prefix, b.names)
}

func (b *testbed) newTopic(ctx context.Context, partitions, records int) (string, error) {
	topic := b.newName()
	if _, err := b.admin.CreateTopic(ctx, int32(partitions), -1, nil, topic); err != nil {
		return "", err
	}
	return topic, b.fill(ctx, topic, records)
}

// fill produces bodies of 256 bytes, with 1,000 keys in random order.
func (b *testbed) fill(ctx context.Context, topic string, records int) error {
	random := rand.NewChaCha8([32]byte{})
	var result kgo.FirstErrPromise
	for i := range records {
		var noise [128]byte
		_, _ = random.Read(noise[:]) // never fails
		body := fmt.Appendf(nil, "%x", noise[:])
		if i%100 == 50 {
			body[0] = failMark
		}
		b.client.Produce(ctx, &kgo.Record{Topic: topic, Key: fmt.Append(nil, random.Uint64()%1000), Value: body}, result.Promise())
	}
	return result.Err()
}

func (b *testbed) close() {
	defer b.client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	topics, _ := b.admin.ListTopics(ctx) // a leftover topic only takes space
	_, _ = b.admin.DeleteTopics(ctx, slices.DeleteFunc(topics.Names(), func(name string) bool { return !strings.Contains(name, b.prefix) })...)
}
