package gcppubsub

// This file creates and checks the driver's own queues for a source subscription. Each is a topic with one
// subscription, and receives copies of failed messages: -parked keeps them for a person, -hold and -retry until they
// are due, and -back returns them to the consumer.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/renewal"
)

const (
	// shortRetention is the retention below which the driver warns: messages could expire before anyone looks.
	shortRetention = 24 * time.Hour

	// deletedTopic is the topic of a subscription whose own was deleted.
	deletedTopic = "_deleted-topic_"
)

// The kinds of our queues. A subscription that the driver creates has its kind as the value of [label].
const (
	kindParked   = "parked"
	kindHold     = "hold"
	kindRetry    = "retry"
	kindBack     = "back"
	kindReceipts = "box" // for consumers' reports on replayed messages
)

// someRetryDelays is the argument of ownQueueKinds for a caller that does not know the consumer, and assumes that it
// retries.
const someRetryDelays = 1

// ownQueueKinds returns the suffixes of the queues that the source needs, by their kind. retryDelays is how many delays
// the consumer has. If Pub/Sub counts deliveries, a retry is a redelivery, and needs no queue.
func (f *sourceInfo) ownQueueKinds(retryDelays int) map[string]string {
	all := map[string]string{kindParked: parkedSuffix, kindHold: holdSuffix, kindBack: backSuffix}
	if retryDelays > 0 && !f.countsDeliveries() {
		all[kindRetry] = retrySuffix
	}
	return all
}

// desiredSubscription returns the settings for one of our subscriptions. The consumer reads -back along with the
// source, which info describes, so -back gets the source's ack deadline, ordering and dead-letter policy.
func desiredSubscription(queue ownQueue, kind string, info sourceInfo, retention time.Duration) *pubsubpb.Subscription {
	sub := &pubsubpb.Subscription{
		Name: queue.subscription(), Topic: queue.topic(), Labels: map[string]string{label: kind},
		AckDeadlineSeconds: int32(ownAckDeadline / time.Second), MessageRetentionDuration: durationpb.New(retention),
		ExpirationPolicy: &pubsubpb.ExpirationPolicy{}, // without a time: it stays when nobody consumes it
	}
	if kind == kindParked {
		sub.Labels[labelRetention] = retentionIsSet
	}
	if kind == kindBack {
		sub.AckDeadlineSeconds = int32(info.deadline / time.Second)
		sub.EnableMessageOrdering = info.ordering
		sub.DeadLetterPolicy = info.policy // returned copies are counted like the rest
	}
	return sub
}

// ensureTopology creates the missing queues in kinds, which maps a kind to its suffix, and refuses existing setups that
// would lose copies. It returns the subscriptions by their kind, and warnings.
func (c *conn) ensureTopology(ctx context.Context, n names, info sourceInfo, kinds map[string]string, retention time.Duration) (
	queues map[string]*pubsubpb.Subscription, warnings []string, err error,
) {
	queues = map[string]*pubsubpb.Subscription{}
	// New topics are modelled on the source's topic. ensureQueue calls this only if a subscription is missing.
	model := sync.OnceValues(func() (*pubsubpb.Topic, error) {
		topic, err := c.findTopic(ctx, info.topic)
		if errors.Is(err, broker.ErrPermission) {
			warnings = append(warnings, "the new topics for copies do not get the encryption key and the regions of their source, if it has any: "+err.Error())
			err = nil
		}
		return topic, err
	})
	for kind, suffix := range kinds {
		sub, warning, err := c.ensureQueue(ctx, desiredSubscription(n.ownQueue(info.source, suffix), kind, info, retention), model)
		// A starting consumer would take ErrMissing to mean the source, and stop. ErrDetached makes it try again.
		if errors.Is(err, broker.ErrMissing) {
			err = fmt.Errorf("gcppubsub: a companion queue of subscription %s is not known yet, or was deleted meanwhile: %w: %s", info.queue, broker.ErrDetached, err.Error())
		}
		if err != nil {
			return nil, nil, err
		}
		if warning != "" {
			warnings = append(warnings, warning)
		}
		queues[kind] = sub
	}
	return queues, warnings, nil
}

// findTopic returns nil for a topic that is unknown or gone.
func (c *conn) findTopic(ctx context.Context, name string) (topic *pubsubpb.Topic, err error) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	if name != "" && name != deletedTopic {
		topic, err = c.topics.GetTopic(ctx, &pubsubpb.GetTopicRequest{Topic: name}, noRetry)
	}
	if statusCode(err) == codes.NotFound {
		return nil, nil
	}
	return topic, classify("topic "+name, "pubsub.topics.get", err)
}

// topicModel returns the topic whose encryption key and regions a new one gets, or nil.
type topicModel func() (*pubsubpb.Topic, error)

// noModel is the topicModel that leaves a new topic with Pub/Sub's defaults.
func noModel() (*pubsubpb.Topic, error) { return nil, nil }

// ensureQueue creates a subscription and its topic if the subscription is missing. Otherwise it checks that the
// subscription keeps its copies, and updates a -back subscription whose source has changed.
func (c *conn) ensureQueue(ctx context.Context, want *pubsubpb.Subscription, model topicModel) (have *pubsubpb.Subscription, warning string, err error) {
	have, err = c.subscription(ctx, want.GetName())
	if errors.Is(err, broker.ErrMissing) {
		if err := c.makeTopic(ctx, want.GetTopic(), model); err != nil {
			return nil, "", err
		}
		want = withInstanceLabel(want)
		if want.GetLabels()[label] == kindParked {
			want.Labels[renewal.MarkName] = renewal.NewQueueMark()
		}
		have, err = c.makeSubscription(ctx, want)
		return have, "", err
	}
	if err != nil {
		return nil, "", err
	}
	if have.GetTopic() == deletedTopic {
		return nil, "", fmt.Errorf("gcppubsub: the topic of subscription %s was deleted: %w; delete the subscription once it is empty, and it is made again", want.GetName(), broker.ErrMismatch)
	}
	// This tests the label of have, so a -back subscription that somebody made without the label is left as it is.
	if have.GetLabels()[label] == kindBack {
		if have, err = c.syncBackSubscription(ctx, have, want); err != nil {
			return nil, "", err
		}
	}
	warning, err = checkLossless(have, want)
	if ttl := have.GetExpirationPolicy().GetTtl().AsDuration(); ttl > 0 {
		warning = cmp.Or(warning, expirationWarning(have, ttl)) // the subscription expires if it is not used
	}
	return have, warning, err
}

// makeTopic creates a topic unless it exists. The topic gets the driver's label without a value: the kind of a queue is
// recorded on its subscription.
func (c *conn) makeTopic(ctx context.Context, topic string, model topicModel) error {
	like, err := model()
	if err != nil {
		return err
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	_, err = c.topics.CreateTopic(ctx, &pubsubpb.Topic{
		Name: topic, Labels: map[string]string{label: ""}, KmsKeyName: like.GetKmsKeyName(), MessageStoragePolicy: like.GetMessageStoragePolicy(),
	}, noRetry)
	if statusCode(err) == codes.AlreadyExists {
		return nil
	}
	return classify("make topic "+topic, "pubsub.topics.create", err)
}

func (c *conn) makeSubscription(ctx context.Context, want *pubsubpb.Subscription) (*pubsubpb.Subscription, error) {
	callCtx, cancel := c.withTimeout(ctx)
	defer cancel()
	made, err := c.subs.CreateSubscription(callCtx, want, noRetry)
	if statusCode(err) == codes.InvalidArgument && want.GetMessageRetentionDuration().AsDuration() == maxRetention {
		// Emulators, such as pstest, still have Pub/Sub's former limit.
		want = proto.CloneOf(want)
		want.MessageRetentionDuration = durationpb.New(pubSubRetention)
		made, err = c.subs.CreateSubscription(callCtx, want, noRetry)
	}
	if statusCode(err) == codes.AlreadyExists { // made by somebody else meanwhile
		return c.subscription(ctx, want.GetName())
	}
	return made, classify("make subscription "+want.GetName(), "pubsub.subscriptions.create and pubsub.topics.attachSubscription", err)
}

// followsSource reports whether a -back subscription still has the dead-letter policy and the ack deadline of its
// source.
func followsSource(have, want *pubsubpb.Subscription) bool {
	return proto.Equal(have.GetDeadLetterPolicy(), want.GetDeadLetterPolicy()) && have.GetAckDeadlineSeconds() == want.GetAckDeadlineSeconds()
}

// syncBackSubscription gives the -back subscription the dead-letter policy of its source, which its owner may have
// changed since, and its ack deadline. Pub/Sub must count the deliveries of both, or of neither.
func (c *conn) syncBackSubscription(ctx context.Context, have, want *pubsubpb.Subscription) (*pubsubpb.Subscription, error) {
	if followsSource(have, want) {
		return have, nil
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	changed, err := c.subs.UpdateSubscription(ctx, &pubsubpb.UpdateSubscriptionRequest{
		Subscription: want, UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"dead_letter_policy", "ack_deadline_seconds"}},
	}, noRetry)
	return changed, classify("change subscription "+want.GetName(), "pubsub.subscriptions.update", err)
}

// updateSubscription sets some fields of a subscription to those of want. what names the change for an error.
func (c *conn) updateSubscription(ctx context.Context, what string, want *pubsubpb.Subscription, fields ...string) error {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	_, err := c.subs.UpdateSubscription(ctx, &pubsubpb.UpdateSubscriptionRequest{Subscription: want, UpdateMask: &fieldmaskpb.FieldMask{Paths: fields}}, noRetry)
	return classify(what+" of "+want.GetName(), permUpdate, err)
}

// lossReason says why sub does not keep every message that is published to topic. It is empty if sub does.
func lossReason(sub *pubsubpb.Subscription, topic string) string {
	switch {
	case sub.GetTopic() != topic:
		return "belongs to topic " + sub.GetTopic() + " and not to " + topic
	case sub.GetDetached():
		return "is detached from its topic"
	case !isPull(sub):
		return "is no pull subscription"
	case sub.GetFilter() != "":
		return "has a filter, which drops copies"
	}
	return ""
}

// checkLossless refuses a subscription of ours that somebody has set up so that it loses copies, and warns of settings
// that may lose them.
func checkLossless(have, want *pubsubpb.Subscription) (warning string, err error) {
	refuse := func(what string) (string, error) {
		return "", fmt.Errorf("gcppubsub: subscription %s %s: %w; fix it, or let Holdfast create a new one under another Config.Namespace",
			have.GetName(), what, broker.ErrMismatch)
	}
	if flaw := lossReason(have, want.GetTopic()); flaw != "" {
		return refuse(flaw)
	}
	// Only -back is meant to have a policy, that of its source. For the other kinds, want has none.
	if own := have.GetDeadLetterPolicy(); own != nil && !proto.Equal(own, want.GetDeadLetterPolicy()) {
		return refuse("has a dead-letter policy of its own, which takes copies away")
	}
	// kept is 0 if the server has reported no retention.
	if kept := have.GetMessageRetentionDuration().AsDuration(); kept > 0 && kept < shortRetention {
		return fmt.Sprintf("subscription %s drops messages after %v: raise its message retention", have.GetName(), kept), nil
	}
	return "", nil
}
