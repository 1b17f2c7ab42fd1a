package gcppubsub

import (
	"sync"
	"testing"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestContract_publications_share_their_administrator_calls(t *testing.T) {
	t.Parallel()
	const toFindTheWay = 10 // enough for two minutes
	for _, c := range []struct{ publishers, each, most int }{{1, 50, 50}, {100, 10, 200}} {
		for _, consumed := range []bool{true, false} {
			s, b := newOrders(t, sourceKind{})
			if consumed {
				s.openSession(t, "orders")
			}
			s.behave(t, behaviour{})
			var all sync.WaitGroup
			for range c.publishers {
				all.Go(func() {
					for range c.each {
						if err := b.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{Body: []byte("{}")}); err != nil {
							t.Error(err)
							return
						}
					}
				})
			}
			all.Wait()
			t.Logf("%+v, consumed by Holdfast %t: %d calls", c, consumed, s.counted("admin"))
			if s.counted("admin") > c.most+toFindTheWay {
				t.Fail()
			}
		}
	}
}

// Terraform replaces a subscription to change its topic or its filter.
func TestNoLoss_when_a_subscription_is_replaced_between_two_publications(t *testing.T) {
	t.Parallel()
	s, b := newOrders(t, sourceKind{})
	s.behave(t, behaviour{})
	publish := func(body string) {
		must(t, b.Publish(ctx(t), broker.Target{Queue: "orders"}, &broker.Message{Body: []byte(body)}))
	}
	_, err := s.topics.CreateTopic(ctx(t), &pubsubpb.Topic{Name: topicName("events")})
	must(t, err)
	publish("before")
	must(t, s.subs.DeleteSubscription(ctx(t), &pubsubpb.DeleteSubscriptionRequest{Subscription: subName("orders")}))
	_, err = s.subs.CreateSubscription(ctx(t), &pubsubpb.Subscription{Name: subName("orders"), Topic: topicName("events"), AckDeadlineSeconds: ackDeadline})
	must(t, err)

	publish("after")

	pulled, err := s.subs.Pull(ctx(t), &pubsubpb.PullRequest{Subscription: subName("orders"), MaxMessages: 10})
	must(t, err)
	if got := pulled.GetReceivedMessages(); len(got) != 1 || string(got[0].GetMessage().GetData()) != "after" {
		t.Errorf("the new subscription has %v", got)
	}
}

func TestNoLoss_when_a_topic_is_replaced_between_two_publications(t *testing.T) {
	t.Parallel()
	for _, topic := range []string{"orders", "orders-back"} {
		s, b := newOrders(t, sourceKind{})
		if topic == "orders-back" {
			s.openSession(t, "orders")
		}
		s.behave(t, behaviour{})
		publish := func() error {
			return b.Publish(ctx(t), broker.Target{Queue: "orders"}, &broker.Message{Body: []byte("{}")})
		}
		must(t, publish())
		must(t, s.topics.DeleteTopic(ctx(t), &pubsubpb.DeleteTopicRequest{Topic: topicName(topic)}))
		_, err := s.topics.CreateTopic(ctx(t), &pubsubpb.Topic{Name: topicName(topic)})
		must(t, err)
		if publish() == nil {
			t.Errorf("a message was confirmed, although the new topic %s has no subscription", topic)
		}
	}
}
