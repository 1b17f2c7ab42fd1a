package gcppubsub

// Before a consumer starts, the driver reads and checks the settings of its subscription, the source.
// topology_queues.go then creates the driver's own subscriptions for it, to which failed messages are copied.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/api/iterator"
	"google.golang.org/grpc/codes"

	"github.com/holdfast-mq/holdfast/broker"
)

const (
	// ownAckDeadline is the ack deadline of the driver's own subscriptions. It is the shortest that Pub/Sub allows, so
	// that a message does not stay long with a process that has died.
	ownAckDeadline = 10 * time.Second

	// label marks a subscription as the driver's. Its value is the kind of queue, such as kindParked.
	label = "holdfast"
)

// sourceInfo holds the source's settings that a session needs.
type sourceInfo struct {
	source
	topic    string        // its topic's full name; empty if the subscription may not be read
	deadline time.Duration // its ack deadline
	ordering bool
	policy   *pubsubpb.DeadLetterPolicy // nil without one
	warnings []string
}

// countsDeliveries reports whether Pub/Sub counts the deliveries of a message, which it does only with a dead-letter
// policy.
func (f *sourceInfo) countsDeliveries() bool { return f.policy != nil }

func (f *sourceInfo) warn(format string, args ...any) {
	f.warnings = append(f.warnings, fmt.Sprintf(format, args...))
}

// describeSource reads the source and refuses one that cannot be consumed. It changes nothing. If it may not be read,
// the driver assumes that it has no dead-letter policy, and so no count of deliveries.
func (c *conn) describeSource(ctx context.Context, s source) (sourceInfo, error) {
	info := sourceInfo{source: s, deadline: ownAckDeadline}
	sub, err := c.sourceSubscription(ctx, s)
	switch {
	case errors.Is(err, broker.ErrPermission):
		info.warn("subscription %s cannot be read, so Holdfast assumes no dead-letter policy, no ordering and the default ack deadline: "+
			"grant pubsub.subscriptions.get (GetSubscription answered PermissionDenied)", s.queue)
		return info, nil
	case errors.Is(err, broker.ErrMissing):
		return info, fmt.Errorf("%w; declare it, or ask its owner to create it: gcloud pubsub subscriptions create %s --topic TOPIC --expiration-period never", err, s.queue)
	case err != nil:
		return info, err
	}
	if err := checkConsumable(s, sub); err != nil {
		return info, err
	}
	info.describe(sub)
	if wait := sub.GetRetryPolicy().GetMinimumBackoff().AsDuration(); wait > 0 {
		info.warn("subscription %s has a retry policy with a back-off of %v and more: Pub/Sub adds it to every retry delay and every release", s.queue, wait)
	}
	c.checkDeadLetters(ctx, &info)
	return info, nil
}

// describe copies the settings of sub into f.
func (f *sourceInfo) describe(sub *pubsubpb.Subscription) {
	f.topic = sub.GetTopic()
	f.ordering = sub.GetEnableMessageOrdering()
	f.deadline = deadlineOf(sub)
	f.policy = sub.GetDeadLetterPolicy()
}

// deadlineOf returns the ack deadline of sub. 0 stands for Pub/Sub's default, which is the same as ownAckDeadline.
func deadlineOf(sub *pubsubpb.Subscription) time.Duration {
	return cmp.Or(time.Duration(sub.GetAckDeadlineSeconds())*time.Second, ownAckDeadline)
}

// subscription looks one up by its full name, without the client's own retries. A missing one is [broker.ErrMissing].
func (c *conn) subscription(ctx context.Context, path string) (*pubsubpb.Subscription, error) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	sub, err := c.subs.GetSubscription(ctx, &pubsubpb.GetSubscriptionRequest{Subscription: path}, noRetry)
	return sub, classify("subscription "+path, "pubsub.subscriptions.get", err)
}

// sourceSubscription looks up a source. If that was named as TOPIC/SUBSCRIPTION, it refuses one of another topic.
func (c *conn) sourceSubscription(ctx context.Context, s source) (*pubsubpb.Subscription, error) {
	sub, err := c.subscription(ctx, s.path)
	if err != nil {
		return nil, err
	}
	return sub, s.checkTopic(sub)
}

func (s source) checkTopic(sub *pubsubpb.Subscription) error {
	if s.namedTopic == "" || s.namedTopic == sub.GetTopic() {
		return nil
	}
	return fmt.Errorf("gcppubsub: subscription %s belongs to topic %s, not to %s: %w; a project has one subscription of each name, so choose another",
		s.queue, sub.GetTopic(), s.namedTopic, broker.ErrMismatch)
}

// isPull reports whether sub neither pushes its messages nor exports them to another service.
func isPull(sub *pubsubpb.Subscription) bool {
	return sub.GetPushConfig().GetPushEndpoint() == "" && sub.GetBigqueryConfig() == nil && sub.GetCloudStorageConfig() == nil && sub.GetBigtableConfig() == nil
}

// checkConsumable refuses a subscription that cannot be pulled or is detached.
func checkConsumable(s source, sub *pubsubpb.Subscription) error {
	refuse := func(what string) error {
		return fmt.Errorf("gcppubsub: subscription %s %s: %w", s.queue, what, broker.ErrMismatch)
	}
	switch {
	case sub.GetPushConfig().GetPushEndpoint() != "":
		return refuse("is a push subscription; make a pull subscription")
	case !isPull(sub):
		return refuse("exports its messages and cannot be pulled; make a pull subscription")
	case sub.GetDetached():
		return refuse("is detached from its topic; make it again")
	}
	return nil
}

// checkDeadLetters adds a warning to f if its dead-letter topic keeps nothing: a topic without a subscription drops
// every message. It also warns if Pub/Sub refuses the lookup. Any other failure of that is ignored.
func (c *conn) checkDeadLetters(ctx context.Context, f *sourceInfo) {
	topic := f.policy.GetDeadLetterTopic()
	if topic == "" {
		return
	}
	err := c.checkHasSubscription(ctx, topic)
	switch {
	case err == nil:
	case statusCode(err) == codes.PermissionDenied || statusCode(err) == codes.Unimplemented || statusCode(err) == codes.Unauthenticated:
		f.warn("cannot check whether anybody subscribes to the dead-letter topic %s, without which Pub/Sub drops what it moves there: "+
			"grant pubsub.topics.get (ListTopicSubscriptions answered %v)", topic, statusCode(err))
	case statusCode(err) == codes.NotFound:
		f.warn("the dead-letter topic %s of subscription %s does not exist: Pub/Sub cannot move anything there", topic, f.queue)
	case errors.Is(err, iterator.Done):
		f.warn("the dead-letter topic %s has no subscription, so Pub/Sub drops what it moves there after %d deliveries; "+
			"make one: gcloud pubsub subscriptions create NAME --topic %s --expiration-period never", topic, f.policy.GetMaxDeliveryAttempts(), topic)
	}
}

// checkHasSubscription returns nil if a topic has a subscription, [iterator.Done] if it has none, or else the lookup's error.
func (c *conn) checkHasSubscription(ctx context.Context, topic string) error {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	_, err := c.topics.ListTopicSubscriptions(ctx, &pubsubpb.ListTopicSubscriptionsRequest{Topic: topic, PageSize: 1}, noRetry).Next()
	return err
}
