package main

import (
	"context"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() { log.Fatal(consume(context.Background(), os.Getenv("BROKER"))) }

func consume(ctx context.Context, server string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(server), kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders", "orders.replay.billing"), kgo.AutoCommitMarks())
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		fetched := client.PollFetches(ctx)
		if err := fetched.Err(); err != nil {
			return err
		}
		for _, r := range fetched.Records() {
			if err := handle(r.Value); err != nil {
				letter := &kgo.Record{Topic: "orders-dlt", Key: r.Key, Value: r.Value, Headers: append(r.Headers,
					kgo.RecordHeader{Key: "x-error", Value: []byte(err.Error())},
					kgo.RecordHeader{Key: "x-original-queue", Value: []byte("orders/billing")})}
				if err := client.ProduceSync(ctx, letter).FirstErr(); err != nil {
					return err
				}
			}
			client.MarkCommitRecords(r)
		}
	}
}
