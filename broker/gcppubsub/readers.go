package gcppubsub

// A Holdfast consumer also reads a second subscription, -back, through which a message can reach that consumer alone.
// Any other client can be reached only through its topic, and then the topic's other subscriptions get the message too.
// This file finds out which kind of reader a subscription has, and who else would get a message.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
)

// usesAnotherClient reports whether sub shows no sign of a Holdfast consumer, so that only its topic is known to reach
// its reader: it pushes or exports, or it lacks the -parked or the -back subscription that such a consumer creates. One
// of the two alone proves nothing: older producers have created -back, and anybody may call a subscription -parked.
func (b *Broker) usesAnotherClient(ctx context.Context, c *conn, src source, sub *pubsubpb.Subscription) (bool, error) {
	if !isPull(sub) {
		return true, nil
	}
	for _, suffix := range []string{parkedSuffix, backSuffix} {
		_, err := c.subscription(ctx, b.names.ownQueue(src, suffix).subscription())
		switch {
		case errors.Is(err, broker.ErrMissing):
			return true, nil
		case errors.Is(err, broker.ErrPermission): // assume that it exists: a producer needs no grant on -parked, and without one on -back it fails later
		case err != nil:
			return false, err
		}
	}
	return false, nil
}

// keepsFailures reports whether sub is known to keep failed messages. Then Holdfast's commands or its failure store
// read it, together with its -back subscription.
func (c *conn) keepsFailures(ctx context.Context, sub *pubsubpb.Subscription) bool {
	return new(deadLetterRoutes).keepsFailures(ctx, c, sub)
}

// keepsFailures is [conn.keepsFailures] by a list that may be some seconds old.
func (r *deadLetterRoutes) keepsFailures(ctx context.Context, c *conn, sub *pubsubpb.Subscription) bool {
	drained, _ := c.isDrained(ctx, sub) // after an error, it is not known to be drained
	return isPull(sub) && (drained || r.isDeadLetterSubscription(ctx, c, sub))
}

// fanout tells an operator who else gets copies that go through the topic of sub. It is empty if nobody does.
func (b *Broker) fanout(ctx context.Context, c *conn, sub *pubsubpb.Subscription) string {
	text := "its service does not use Holdfast, so copies go to the topic " + b.names.shortTopic(sub.GetTopic()) + " and also reach "
	others, err := b.otherSubscriptions(ctx, c, sub)
	switch {
	case err != nil:
		return text + "any other subscription of it (" + err.Error() + ")"
	case others != "":
		return text + others
	}
	return ""
}

// checkOnlySubscription refuses a message for sub that other subscriptions of its topic would get too.
func (b *Broker) checkOnlySubscription(ctx context.Context, c *conn, sub *pubsubpb.Subscription) error {
	others, err := b.otherSubscriptions(ctx, c, sub)
	if err != nil || others == "" {
		return err
	}
	return fmt.Errorf("gcppubsub: no consumer of Holdfast has attached to subscription %s, and its topic %s also reaches %s. "+
		"Publish to that topic, or start a consumer of Holdfast first: %w",
		b.names.shortSubscription(sub.GetName()), b.names.shortTopic(sub.GetTopic()), others, broker.ErrUnrouted)
}

// otherSubscriptions names the other subscriptions of the topic of sub.
func (b *Broker) otherSubscriptions(ctx context.Context, c *conn, sub *pubsubpb.Subscription) (string, error) {
	const maxNamed = 20
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	var others []string
	for name, err := range c.topics.ListTopicSubscriptions(ctx, &pubsubpb.ListTopicSubscriptionsRequest{Topic: sub.GetTopic()}, noRetry).All() {
		if err != nil {
			return "", classify("list the subscriptions of "+sub.GetTopic(), permGetTopic, err)
		}
		if name != sub.GetName() {
			others = append(others, b.names.shortSubscription(name))
		}
	}
	slices.Sort(others)
	if len(others) > maxNamed {
		others = append(others[:maxNamed], fmt.Sprintf("and %d more", len(others)-maxNamed))
	}
	return strings.Join(others, ", "), nil
}
