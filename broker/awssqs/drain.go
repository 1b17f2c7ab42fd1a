package awssqs

// To drain a queue is to move its failed messages into the failure store. A tag on the queue records that, so that
// Holdfast's commands know that its messages are in the store.

import (
	"context"
	"errors"

	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// tagDrained is the tag that marks a queue as drained.
const tagDrained = "holdfast-drained"

// Drain tags queue as drained, and passes its messages in batches to the function keep, which stores them. It
// implements [broker.Drainer]. A batch stays hidden for as long as keep takes. SQS waits in whole seconds, so a batch
// that is not full can be a second late.
func (b *Broker) Drain(ctx context.Context, queue string, most broker.Batch, keep func(context.Context, []*broker.Stored) error) error {
	// Messages in a hold queue only wait for their next attempt.
	if b.names.isHoldQueue(queue) {
		return unsupported("to store held messages: they come back by themselves")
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

// Drained reports whether queue has the tag. It implements [broker.Drainer].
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

// Undrain removes the tag. It implements [broker.Drainer].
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

// callTagAPI looks up the URL of queue, and makes a call on its tags. A refusal for another account's queue is no
// error: no policy can allow such a call, so that queue counts as untagged.
func (b *Broker) callTagAPI(ctx context.Context, queue, action string, call func(ctx context.Context, url string) error) (url string, err error) {
	if err := b.checkOpen(); err != nil {
		return "", err
	}
	if url, err = b.urlOf(ctx, queue); err != nil {
		return "", err
	}
	err = b.client.callWithTimeout(ctx, 0, "tags of queue "+nameOf(queue), action, func(ctx context.Context) error { return call(ctx, url) })
	if errors.Is(err, broker.ErrPermission) && b.identify(ctx, queue).foreign {
		err = nil
	}
	return url, err
}

// drainReader implements [sift.Queue].
type drainReader struct {
	*storedReader
	*sift.Leases[*rawMessage]
}

func (b *Broker) newDrainReader(queue, url string) *drainReader {
	q := &leaseQueue{storedReader: storedReader{broker: b, queue: queue}, url: url}
	return &drainReader{&q.storedReader, sift.NewLeases(q, b.conf.Lease, maxBatch)}
}

// Read converts a message for the store, with the SQS details that a later copy needs.
func (t *drainReader) Read(ctx context.Context, r received) (*broker.Stored, error) {
	msg := r.Message
	m, err := t.toStored(ctx, msg)
	if err != nil {
		return nil, err
	}
	m.Ref = msg.id
	m.Redelivered = msg.receiveCount != 1
	m.Native, err = nativeFields(msg, m.Message)
	return m, err
}
