package kafka

import (
	"bytes"
	"errors"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// Each case puts one large message among small ones of the same key. A plain client then reads what Kafka has stored.
func TestPublishBatch_keeps_a_key_in_order_whatever_the_sizes(t *testing.T) {
	t.Parallel()
	const messages, largeAt = 20, 10
	for name, test := range map[string]struct {
		topicLimit string
		large      []byte
		isRefused  bool // whether the large message fits in no way
	}{
		"a_message_that_needs_a_batch_of_its_own": {topicLimit: "1048588", large: noise(1_020_000)},
		"a_message_that_fits_only_compressed":     {topicLimit: "1048588", large: bytes.Repeat([]byte("large"), 1<<19)},
		"a_batch_that_is_too_large_for_the_topic": {topicLimit: "10000", large: noise(9000)},
		"a_message_that_is_too_large_even_alone":  {topicLimit: "10000", large: noise(20_000), isRefused: true},
	} {
		t.Run(name, func(t *testing.T) {
			onEachKafka(t, 1, func(s *scene) {
				p, err := holdfast.NewProducer(s.operator, holdfast.ProducerConfig{Exchange: s.topic})
				must(s, err)
				defer p.Close()
				random := noise(messages * 500) // each body is another part of it, so that a batch does not shrink either
				var batch []*holdfast.Message
				for body := range slices.Chunk(random, 500) {
					batch = append(batch, &holdfast.Message{ID: strconv.Itoa(len(batch)), OrderingKey: "customer", Body: body})
				}
				batch[largeAt].Body = test.large

				results := p.PublishBatch(s.Context(), "", batch)

				want := numbered("", messages)
				if test.isRefused {
					s.wantError(results[largeAt], broker.ErrRefused)
					results[largeAt] = nil
					want = slices.Delete(want, largeAt, largeAt+1)
				}
				must(s, errors.Join(results...))
				if got := s.storedIDs(); !slices.Equal(got, want) {
					s.Errorf("Kafka has stored %v", got)
				}
			}, "max.message.bytes="+test.topicLimit)
		})
	}
}

// storedIDs returns the id of each message in the topic, which has one partition.
func (s *scene) storedIDs() (ids []string) {
	s.Helper()
	reader := s.cluster.plainClient(s, kgo.ConsumeTopics(s.topic))
	for left := s.endOf(s.topic); left > 0; {
		fetched := reader.PollFetches(s.Context())
		must(s, fetched.Err())
		for r := range fetched.RecordsAll() {
			left--
			for _, h := range r.Headers {
				if h.Key == "message-id" {
					ids = append(ids, string(h.Value))
				}
			}
		}
	}
	return ids
}
