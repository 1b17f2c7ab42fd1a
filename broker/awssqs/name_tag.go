package awssqs

// SQS allows no slash, so shop/orders is the queue shop-orders. Since a-b/c, a/b-c and a-b-c would be one queue, a tag
// says which name with a slash a queue has, if any.

import (
	"context"
	"errors"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/holdfast-mq/holdfast/broker"
)

const tagName = "holdfast-name"

// checkNameTag refuses the queue at url unless it has the tag for a name with a slash.
func (b *Broker) checkNameTag(ctx context.Context, queue, url string) error {
	tagged, err := b.client.nameTag(ctx, url)
	switch {
	case err != nil, tagged == queue:
		return err
	case tagged != "":
		return errSharedName(queue, tagged)
	}
	return fmt.Errorf("awssqs: %[1]s would be the queue %[2]s, which was not created under that name: %[3]w. If you mean that queue, call it %[2]s, "+
		"or give it the tag %[4]s=%[1]s", queue, nameOf(queue), broker.ErrMismatch, tagName)
}

// checkNoOtherNameTag refuses the queue at url if its tag has another name.
func (b *Broker) checkNoOtherNameTag(ctx context.Context, queue, url string) error {
	tagged, err := b.client.nameTag(ctx, url)
	switch {
	case errors.Is(err, broker.ErrPermission) && !hasSlash(queue): // SQS's own name for a queue needs no such grant
		return nil
	case err != nil, tagged == "", tagged == queue:
		return err
	}
	return errSharedName(queue, tagged)
}

func errSharedName(queue, tagged string) error {
	return fmt.Errorf("awssqs: %s and %.100q would share the queue %s: %w; choose another name", queue, tagged, nameOf(queue), broker.ErrMismatch)
}

func (c *client) nameTag(ctx context.Context, url string) (name string, err error) {
	err = c.callWithTimeout(ctx, 0, "tags of queue "+nameOf(url), "ListQueueTags", func(ctx context.Context) error {
		out, err := c.api.ListQueueTags(ctx, &sqs.ListQueueTagsInput{QueueUrl: &url})
		if err == nil {
			name = out.Tags[tagName]
		}
		return err
	})
	return name, err
}
