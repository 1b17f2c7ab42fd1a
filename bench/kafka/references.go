package main

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// copiesPerRequest is what the driver sends together at this prefetch.
const copiesPerRequest = prefetch / 16

// claimingLoop makes only the requests that Holdfast's guarantees need. It commits a claim before it runs a prefetch, and a failed
// record keeps its slot until its copy is stored. It keeps no state for a record, and does not read the copies back.
func claimingLoop(retryTopic string) func(context.Context, *run) error {
	return func(ctx context.Context, r *run) error {
		client, err := kgo.NewClient(kgo.SeedBrokers(r.address), kgo.ConsumeTopics(r.topic), kgo.DefaultProduceTopic(retryTopic), kgo.ProducerLinger(0))
		if err != nil {
			return err
		}
		defer client.Close()
		ctx, fail := context.WithCancelCause(ctx)
		defer fail(nil)
		copies := &copier{client: client, fail: fail}
		for ctx.Err() == nil {
			fetches := client.PollRecords(ctx, max(prefetch-int(copies.unconfirmed.Load()), 1))
			if err := fetches.Err(); err != nil {
				return err
			}
			records := fetches.Records()
			if err := commitClaim(ctx, client, r.group, records); err != nil {
				return err
			}
			for _, record := range records {
				if r.handle(record.Value, 1) != nil {
					copies.add(ctx, record)
				}
			}
		}
		return context.Cause(ctx)
	}
}

// commitClaim needs records of one partition.
func commitClaim(ctx context.Context, client *kgo.Client, group string, records []*kgo.Record) error {
	if len(records) == 0 {
		return nil
	}
	first := records[0]
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: first.Topic, Partition: first.Partition, At: first.Offset, LeaderEpoch: -1, Metadata: fmt.Sprint("claimed ", len(records))})
	return kadm.NewClient(client).CommitAllOffsets(ctx, group, offsets)
}

// copier publishes copies without waiting for them.
type copier struct {
	client      *kgo.Client
	fail        func(error)
	waiting     []*kgo.Record
	unconfirmed atomic.Int64
}

func (c *copier) add(ctx context.Context, original *kgo.Record) {
	c.unconfirmed.Add(1)
	c.waiting = append(c.waiting, &kgo.Record{Key: original.Key, Value: original.Value})
	if len(c.waiting) < copiesPerRequest {
		return
	}
	for _, record := range c.waiting {
		c.client.Produce(ctx, record, func(_ *kgo.Record, err error) {
			c.unconfirmed.Add(-1)
			if err != nil {
				c.fail(err)
			}
		})
	}
	c.waiting = nil
}
