package kafka

// When a consumer has handled a replayed message that asks for it, it reports the outcome ([broker.News]) in a receipt.
// A box is a named inbox for receipts, and has a topic with one partition. A failure store collects those of its own
// box, and removes them. A command that waits for its replay watches a shared box instead, and picks out its own
// receipts.

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// watchBox is the box of all replays that somebody waits for. There, a receipt's Copy field, which identifies one of
// the replay's messages, is prefixed with the replay's id.
const watchBox = "watch"

const watchInterval = 100 * time.Millisecond

// receiptTopic describes the topic of a box. It keeps receipts for a week.
func (n names) receiptTopic(box string) topicSpec {
	return topicSpec{name: n.build(box, "replay-receipts"), partitions: 1, settings: map[string]string{settingCleanup: "delete", settingRetention: "604800000"}}
}

// Collect implements [broker.Collector].
func (b *Broker) Collect(ctx context.Context, box string, most broker.Batch, keep func(context.Context, []broker.News) error) error {
	if err := broker.CheckReceiptQueue(box); err != nil {
		return err
	}
	spec := b.names.receiptTopic(box)
	if _, err := b.cluster.ensureShared(ctx, spec); err != nil {
		return err
	}
	// Kafka cannot delete a single record, so the removal of a receipt is recorded as a mark.
	if err := b.marks.prepare(ctx); err != nil {
		return err
	}
	return sift.Collect(ctx, b.newDrainReader(spec.name), most, keep)
}

// sendReceipts publishes receipts, and ignores failures. It waits for the outcome of the last one only. It looks for
// the topic first, because the client would wait for a missing one.
func (b *Broker) sendReceipts(ctx context.Context, box string, bodies [][]byte) {
	to, err := b.cluster.findDestination(ctx, b.names.receiptTopic(box).name)
	if err != nil {
		return
	}
	var last func() error
	for _, body := range bodies {
		last = b.producer.beginSend(ctx, &kgo.Record{Topic: to.name, Value: body})
	}
	if last != nil {
		_ = last() // best effort
	}
}

// tellWatcher sends the outcome of a replayed message to the command that waits for that replay.
func tellWatcher(s broker.ReceiptSender, replay string, n broker.News) {
	n.Copy = replay + " " + n.Copy
	s.SendReceipt(watchBox, n)
}

// Watch implements [broker.Watcher]. It polls for new receipts of replay, and passes them to report, until stop is
// called.
func (b *Broker) Watch(ctx context.Context, replay string, report func(broker.News)) (stop func(), err error) {
	info, err := b.cluster.ensureShared(ctx, b.names.receiptTopic(watchBox))
	if err == nil {
		err = info.checkGranted(kmsg.ACLOperationRead)
	}
	if err != nil {
		return nil, err
	}
	logs, err := b.logs.list(ctx, info.name)
	if err != nil {
		return nil, err
	}
	visit := func(r *kgo.Record) {
		var n broker.News
		if json.Unmarshal(r.Value, &n) == nil && strings.HasPrefix(n.Copy, replay+" ") {
			n.Copy = n.Copy[len(replay)+1:]
			report(n)
		}
	}
	watching, cancel := context.WithCancel(b.ctx)
	var reader sync.WaitGroup
	reader.Go(func() {
		// Start at the present end of the only partition, so that older receipts are skipped.
		for next := logs[0].to; wait.Sleep(watching, watchInterval); {
			_ = b.logs.readToEnd(watching, logs[0], &next, visit) // the next round goes on from there
		}
	})
	return func() {
		cancel()
		reader.Wait()
	}, nil
}
