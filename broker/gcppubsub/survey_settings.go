package gcppubsub

// This file answers holdfast queue NAME. Pub/Sub gives no counts, so the answer rests on a subscription's settings.

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/codes"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
)

// ReadSettings returns the settings that keep messages from a subscription's consumers, or bring them back.
func (b *Broker) ReadSettings(ctx context.Context, queue string) (flow.Settings, error) {
	src, err := b.names.source(queue)
	if err != nil {
		return flow.Settings{}, err
	}
	c, err := b.connection(ctx)
	if err != nil {
		return flow.Settings{}, err
	}
	sub, err := c.sourceSubscription(ctx, src)
	return flow.Settings{Notes: describeDelivery(sub)}, err
}

func describeDelivery(sub *pubsubpb.Subscription) (lines []string) {
	if endpoint, err := url.Parse(sub.GetPushConfig().GetPushEndpoint()); err == nil && endpoint.Host != "" { // the rest may have a token
		lines = append(lines, "Pub/Sub pushes its messages to "+endpoint.Host+", so a client cannot pull them. "+
			"A message comes again unless the endpoint answers with success within the ack deadline, and failures slow all deliveries down")
	} else if !isPull(sub) {
		lines = append(lines, "Pub/Sub exports its messages to another service, so a client cannot pull them")
	}
	if filter := sub.GetFilter(); filter != "" {
		lines = append(lines, fmt.Sprintf("it drops each message whose attributes do not match its filter: %.256s", filter))
	}
	if sub.GetEnableMessageOrdering() {
		lines = append(lines, "it keeps an order, so a message that is not acknowledged blocks the later ones of its ordering key")
	}
	if sub.GetEnableExactlyOnceDelivery() {
		lines = append(lines, "it delivers exactly once, so it refuses an acknowledgement that comes after the ack deadline, and delivers that message again")
	}
	if sub.GetDeadLetterPolicy() == nil && sub.GetRetryPolicy() == nil {
		lines = append(lines, "it has no retry policy and no dead-letter topic, so a message that its consumer rejects comes again at once, until it expires")
	}
	return lines
}

// QueuesNamed returns the subscriptions of the topic with this name, after the subscription with this name if there
// is one. It returns none if there is no such topic.
func (b *Broker) QueuesNamed(ctx context.Context, name string) (queues []string, err error) {
	if !validLengthAndID(name) {
		return nil, nil
	}
	c, err := b.connection(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	for path, err := range c.topics.ListTopicSubscriptions(ctx, &pubsubpb.ListTopicSubscriptionsRequest{Topic: b.names.topic(name)}, noRetry).All() {
		if statusCode(err) == codes.NotFound {
			return nil, nil
		} else if err != nil {
			return nil, classify("list the subscriptions of "+b.names.topic(name), permGetTopic, err)
		}
		if queue := b.names.shortSubscription(path); queue != name {
			queues = append(queues, queue)
		}
	}
	slices.Sort(queues)
	if _, err := c.subscription(ctx, "projects/"+b.names.project+"/subscriptions/"+name); errors.Is(err, broker.ErrMissing) {
		return queues, nil
	}
	return slices.Insert(queues, 0, name), nil
}
