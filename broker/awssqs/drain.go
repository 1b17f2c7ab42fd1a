package awssqs

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/sift"
)

// tagDrained is the tag that marks a queue as drained.
const tagDrained = "holdfast-drained"

// Drain implements [broker.Drainer]. It keeps a batch hidden for as long as keep takes. SQS
// waits in whole seconds, so a batch that is not full can be a second late.
func (b *Broker) Drain(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	if b.names.isHoldQueue(queue) {
		return unsupported("to drain a hold: its messages come back by themselves")
	}
	url, err := b.callTagAPI(ctx, queue, "TagQueue", func(ctx context.Context, url string) error {
		_, err := b.client.api.TagQueue(ctx, &sqs.TagQueueInput{QueueUrl: &url, Tags: map[string]string{tagDrained: "true"}})
		return err
	})
	if err != nil {
		return err
	}
	return sift.Drain(ctx, b.newDrainReader(queue, url), most, keep)
}

// Drained implements [broker.Drainer].
func (b *Broker) Drained(ctx context.Context, queue string) (marked bool, err error) {
	_, err = b.callTagAPI(ctx, queue, "ListQueueTags", func(ctx context.Context, url string) error {
		out, err := b.client.api.ListQueueTags(ctx, &sqs.ListQueueTagsInput{QueueUrl: &url})
		marked = err == nil && out.Tags[tagDrained] != ""
		return err
	})
	if errors.Is(err, broker.ErrMissing) {
		return false, nil
	}
	return marked, err
}

// Undrain implements [broker.Drainer].
func (b *Broker) Undrain(ctx context.Context, queue string) error {
	_, err := b.callTagAPI(ctx, queue, "UntagQueue", func(ctx context.Context, url string) error {
		_, err := b.client.api.UntagQueue(ctx, &sqs.UntagQueueInput{QueueUrl: &url, TagKeys: []string{tagDrained}})
		return err
	})
	if errors.Is(err, broker.ErrMissing) {
		return nil
	}
	return err
}

func (b *Broker) callTagAPI(ctx context.Context, queue, action string, call func(ctx context.Context, url string) error) (url string, err error) {
	if err := b.checkOpen(); err != nil {
		return "", err
	}
	if url, err = b.urlOf(ctx, queue); err != nil {
		return "", err
	}
	return url, b.client.callWithTimeout(ctx, 0, "tags of queue "+nameOf(queue), action, func(ctx context.Context) error { return call(ctx, url) })
}

// drainReader implements [sift.Queue].
type drainReader struct {
	storedReader
	leased *leasedMessages
}

func (b *Broker) newDrainReader(queue, url string) *drainReader {
	return &drainReader{storedReader{broker: b, queue: queue}, newLeasedMessages(b.client, url, b.conf.Lease)}
}

func (t *drainReader) Fetch(ctx context.Context, room broker.Batch, _ bool) ([]*rawMessage, error) {
	if err := t.broker.checkOpen(); err != nil {
		return nil, err
	}
	got, _, err := t.broker.client.receive(ctx, receiveRequest{url: t.leased.url, maxMessages: min(room.Messages, maxBatch), visibility: t.leased.lease, wait: room.Wait})
	var list []*rawMessage
	for _, raw := range got {
		if l := parseRawMessage(raw, t.broker.conf.KeepEnvelopes); t.leased.add(l) {
			list = append(list, l)
		}
	}
	return sortByAge(list), err
}

func (t *drainReader) Read(ctx context.Context, l *rawMessage) (*broker.Stored, error) {
	m, err := t.toStored(ctx, l)
	if err != nil {
		return nil, err
	}
	m.Ref, m.Redelivered = l.id, l.receiveCount != 1
	m.Native, err = nativeFields(l, m.Message)
	return m, err
}

func (t *drainReader) Remove(ctx context.Context, list []*rawMessage) error {
	errs := make([]error, len(list))
	var all sync.WaitGroup
	all.Add(len(list))
	deletions := &batcher[int]{send: func(batch []int) {
		receipts := make([]string, len(batch))
		t.leased.mu.Lock() // a message that comes again gets a new receipt
		for i, n := range batch {
			receipts[i] = list[n].receipt
		}
		t.leased.mu.Unlock()
		for i, err := range t.broker.client.deleteBatch(ctx, t.leased.url, receipts) {
			errs[batch[i]] = err
			all.Done()
		}
	}}
	for n := range list {
		deletions.add(n)
	}
	all.Wait()
	t.leased.forget(list...)
	// A message that SQS refuses alone comes again.
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil && !isMessageRejected(err) }); i >= 0 {
		return errs[i]
	}
	return nil
}

func (t *drainReader) Close([]*rawMessage) { t.leased.releaseAll() }
