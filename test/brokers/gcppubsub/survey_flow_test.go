//go:build slow

package gcppubsub

import (
	"slices"
	"strings"
	"testing"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	"github.com/holdfast-mq/holdfast/broker/gcppubsub"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

func TestQueue_describes_a_push_subscription_and_finds_it_by_its_topic(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t, counting)
	var topic string
	queue := s.declare(t, "pushed", func(sub *pubsubpb.Subscription) {
		sub.PushConfig = &pubsubpb.PushConfig{PushEndpoint: "https://shop.example/in?token=secret"}
		topic = sub.GetTopic()[strings.LastIndexByte(sub.GetTopic(), '/')+1:]
	})
	if _, source := s.survey(t, queue); source.Err != nil || !source.OtherClient {
		t.Errorf("the survey is %+v", source)
	}
	b := s.open(t).(*gcppubsub.Broker)
	defer b.Close()
	r, err := b.ReadSettings(ctx(t), queue)
	if text := strings.Join(r.Notes, "\n"); err != nil || !strings.Contains(text, "shop.example") || strings.Contains(text, "secret") {
		t.Errorf("%+v, %v", r, err)
	}
	if sample, err := queues.TakeSample(ctx(t), b, queue); err == nil {
		t.Errorf("Pub/Sub gives no counts, but the sample is %+v", sample)
	}
	for name, want := range map[string][]string{topic: {queue}, "absent": nil} {
		if got, err := b.QueuesNamed(ctx(t), name); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s stands for %q: %v", name, got, err)
		}
	}
}
