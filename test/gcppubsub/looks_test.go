package gcppubsub

import (
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	driver "github.com/holdfast-mq/holdfast/broker/gcppubsub"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/test/looks"
)

func TestLooks(t *testing.T) {
	t.Parallel()
	looks.Run(t, looks.Column{
		Name: "dead-letter-policy", Places: []looks.Place{looks.Parked, looks.DeadLetters, looks.Work}, NewQueue: newQueueToLookAt,
		AtOnce: 6, // or the emulators answer so late that a scan ends early
		Unsupported: map[string]string{
			"park-dry-run":           "parking by hand works on",
			"parked/triage-list":     "Pub/Sub has no such call",
			"parked/sidecar-metrics": "has a dead-letter policy of its own",
		},
	})
}

// newQueueToLookAt gives a limit to all but the dead letters, which Holdfast would then take for work.
func newQueueToLookAt(t *testing.T, place looks.Place) looks.Queue {
	const limit = 5
	s := newTestEnv(t, sourceKind{mode: driver.ModePull})
	policy := func(topic string) *pubsubpb.DeadLetterPolicy {
		return &pubsubpb.DeadLetterPolicy{DeadLetterTopic: topicName(topic), MaxDeliveryAttempts: limit}
	}
	s.make(t, "orders-dead", func(sub *pubsubpb.Subscription) { sub.AckDeadlineSeconds = 10 })
	s.make(t, "orders", func(sub *pubsubpb.Subscription) {
		sub.AckDeadlineSeconds = 10
		sub.DeadLetterPolicy = policy("orders-dead")
	})
	q := looks.Queue{
		Broker: "gcppubsub:" + project + "?emulator=" + s.front.addr, Address: s.front.addr,
		Source: "orders", Name: "orders", Cost: looks.Limited, Limit: limit, Forwards: true, Unordered: true,
	}
	var attributes map[string]string
	if place == looks.DeadLetters {
		q.Name = "orders-dead"
		attributes = deadOfOrders
		q.Cost = looks.Counts
	}
	request := &pubsubpb.PublishRequest{Topic: topicName(q.Name)}
	for i := range looks.Messages {
		request.Messages = append(request.Messages, &pubsubpb.PubsubMessage{Data: []byte(looks.Body(i)), Attributes: attributes})
	}
	_, err := s.topics.Publish(ctx(t), request)
	must(t, err)
	if place == looks.Parked {
		q.Name = looks.ParkAll(t, q.Broker, q.Source)
		_, err := s.subs.UpdateSubscription(ctx(t), &pubsubpb.UpdateSubscriptionRequest{
			Subscription: &pubsubpb.Subscription{Name: subName(q.Name), DeadLetterPolicy: policy("dead")},
			UpdateMask:   &fieldmaskpb.FieldMask{Paths: []string{"dead_letter_policy"}},
		})
		must(t, err)
	}
	q.TakeAll = func() []looks.Message { return s.pullAllLookedAt(t, q.Name) }
	return q
}

// pullAllLookedAt also waits for the messages of a look that was killed.
func (s *testEnv) pullAllLookedAt(t *testing.T, queue string) (found []looks.Message) {
	forwarded := 0
	testenv.Eventually(t, 2*time.Minute, "each message is found", func() bool {
		found = append(found, s.pullLookedAt(t, queue)...)
		forwarded += len(s.pullLookedAt(t, "dead"))
		return len(found)+forwarded >= looks.Messages
	})
	return found
}

func (s *testEnv) pullLookedAt(t *testing.T, queue string) (found []looks.Message) {
	//nolint:staticcheck // the test server has no other way to say that nothing waits
	pulled, err := s.subs.Pull(ctx(t), &pubsubpb.PullRequest{Subscription: subName(queue), MaxMessages: 1000, ReturnImmediately: true})
	must(t, err)
	ack := &pubsubpb.AcknowledgeRequest{Subscription: subName(queue)}
	for _, m := range pulled.GetReceivedMessages() {
		ack.AckIds = append(ack.AckIds, m.GetAckId())
		found = append(found, looks.Message{Body: string(m.GetMessage().GetData()), Deliveries: int(m.GetDeliveryAttempt()) - 1})
	}
	if len(found) > 0 {
		must(t, s.subs.Acknowledge(ctx(t), ack))
	}
	return found
}
