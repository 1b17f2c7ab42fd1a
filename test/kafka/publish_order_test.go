package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/kafka"
)

// Each case puts one large message among small ones of the same key. A plain client then reads what Kafka has stored.
func TestPublishBatch_keeps_a_key_in_order_whatever_the_sizes(t *testing.T) {
	t.Parallel()
	const messages, largeAt = 20, 10
	for name, test := range map[string]struct {
		open       func(*scene) (p *holdfast.Producer, topic string)
		topicLimit string
		large      []byte
		isRefused  bool // whether the large message fits in no way
	}{
		"a_message_that_needs_a_batch_of_its_own": {open: producerToTopic, topicLimit: "1048588", large: noise(1_020_000)},
		"such_a_message_to_a_queue":               {open: producerToQueue, topicLimit: "1048588", large: noise(1_020_000)},
		"a_message_that_fits_only_compressed":     {open: producerToTopic, topicLimit: "1048588", large: bytes.Repeat([]byte("large"), 1<<19)},
		"more_than_the_topic_takes_in_one_batch":  {open: producerToTopic, topicLimit: "10000", large: noise(9000)},
		"as_much_under_a_hidden_limit":            {open: producerThatMayOnlyWrite, topicLimit: "10000", large: noise(9000)},
		"a_message_that_is_too_large_even_alone":  {open: producerToTopic, topicLimit: "10000", large: noise(20_000), isRefused: true},
		"such_a_message_under_a_hidden_limit":     {open: producerThatMayOnlyWrite, topicLimit: "10000", large: noise(20_000), isRefused: true},
	} {
		t.Run(name, func(t *testing.T) {
			onEachKafka(t, 1, func(s *scene) {
				p, topic := test.open(s)
				batch := messagesOfOneKey(messages, 500)
				batch[largeAt].Body = test.large

				results := p.PublishBatch(s.Context(), "", batch)

				want := numbered("", messages)
				if test.isRefused {
					s.wantError(results[largeAt], broker.ErrRefused)
					results[largeAt] = nil
					want = slices.Delete(want, largeAt, largeAt+1)
				}
				must(s, errors.Join(results...))
				if got := s.storedIDs(topic); !slices.Equal(got, want) {
					s.Errorf("Kafka has stored %v", got)
				}
			}, "max.message.bytes="+test.topicLimit)
		})
	}
}

// In Holdfast's own topics each record has a key of its own, so there only the partition shows what belongs together.
func TestReplay_keeps_a_large_message_in_its_place(t *testing.T) {
	onEachKafka(t, 2, func(s *scene) {
		batch := messagesOfOneKey(3, 10)
		batch[1].Body = noise(1_020_000)
		p, _ := producerToTopic(s)
		must(s, errors.Join(p.PublishBatch(s.Context(), "", batch)...))
		var isFixed atomic.Bool
		s.start(holdfast.ConsumerConfig{Handler: func(context.Context, *holdfast.Message) error {
			if isFixed.Load() {
				return nil
			}
			return holdfast.Park(errFail)
		}})
		s.await(holdfast.EventParked, len(batch))

		isFixed.Store(true)
		s.replay()

		s.await(holdfast.EventDone, len(batch))
		var got []string
		for _, m := range s.handled() {
			got = append(got, m.ID)
		}
		if want := []string{"0", "1", "2", "0", "1", "2"}; !slices.Equal(got, want) {
			s.Errorf("the handler got %v, want %v", got, want)
		}
	})
}

// If Kafka refused a batch here, each message would need a request of its own, and a later one could overtake.
func TestPublishBatch_fits_its_batches_to_a_topic_with_a_low_limit(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		const messages = 3000
		var m meter
		p := s.newProducer(s.cluster.open(s, m.install), holdfast.ProducerConfig{Exchange: s.topic})

		results := p.PublishBatch(s.Context(), "", messagesOfOneKey(messages, 200))

		must(s, errors.Join(results...))
		if requests := m.produces.Load(); requests > messages/10 {
			s.Errorf("%d messages took %d requests", messages, requests)
		}
		if got := s.storedIDs(s.topic); !slices.Equal(got, numbered("", messages)) {
			s.Errorf("Kafka has stored %v", got)
		}
	}, "max.message.bytes=100000")
}

// settingsCutter breaks its connection at each request for a topic's settings, while isCutting is set.
type settingsCutter struct {
	net.Conn
	isCutting *atomic.Bool
}

func (c settingsCutter) Write(request []byte) (int, error) {
	if c.isCutting.Load() && len(request) > 6 && kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.DescribeConfigs {
		_ = c.Close()
	}
	return c.Conn.Write(request)
}

func TestPublishBatch_learns_a_low_limit_after_a_failed_lookup(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		const messages = 3000
		var m meter
		var isCutting atomic.Bool
		b := s.cluster.open(s, m.install, func(c *kafka.Config) {
			dial := c.Dial
			c.CallTimeout = 3 * time.Second
			c.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := dial(ctx, network, address)
				if err != nil {
					return nil, err
				}
				return settingsCutter{conn, &isCutting}, nil
			}
		})
		isCutting.Store(true)
		s.wantError(b.Publish(s.Context(), broker.Target{Exchange: s.topic}, &broker.Message{ID: "early"}), broker.ErrUnreachable)
		isCutting.Store(false)

		results := s.newProducer(b, holdfast.ProducerConfig{Exchange: s.topic}).PublishBatch(s.Context(), "", messagesOfOneKey(messages, 200))

		must(s, errors.Join(results...))
		if requests := m.produces.Load(); requests > messages/10 {
			s.Errorf("%d messages took %d requests", messages, requests)
		}
	}, "max.message.bytes=100000")
}

// messagesOfOneKey returns numbered messages. Their bodies are random and differ, so that a batch does not shrink.
func messagesOfOneKey(count, bodySize int) (batch []*holdfast.Message) {
	for body := range slices.Chunk(noise(count*bodySize), bodySize) {
		batch = append(batch, &holdfast.Message{ID: strconv.Itoa(len(batch)), OrderingKey: "customer", Body: body})
	}
	return batch
}

func producerToTopic(s *scene) (p *holdfast.Producer, topic string) {
	return s.newProducer(s.operator, holdfast.ProducerConfig{Exchange: s.topic}), s.topic
}

// producerToQueue publishes to the queue's retry topic, where each record has a key of its own.
func producerToQueue(s *scene) (p *holdfast.Producer, topic string) {
	s.createOwnTopics()
	return s.newProducer(s.operator, holdfast.ProducerConfig{Queue: s.queue}), ownTopic(s.queue, "retry")
}

// producerThatMayOnlyWrite lacks the right to read the topic's settings.
func producerThatMayOnlyWrite(s *scene) (p *holdfast.Producer, topic string) {
	s.administer("--topic " + s.topic + " --operation Write")
	b := s.restricted()
	s.eventually("the grant applies", func() bool {
		outlet, err := b.OpenOutlet(s.Context(), s.topic, nil)
		return err == nil && outlet.Close(s.Context()) == nil
	})
	return s.newProducer(b, holdfast.ProducerConfig{Exchange: s.topic}), s.topic
}

func (s *scene) newProducer(b *driver, conf holdfast.ProducerConfig) *holdfast.Producer {
	s.Helper()
	p, err := holdfast.NewProducer(b, conf)
	must(s, err)
	s.Cleanup(func() { p.Close() })
	return p
}

// storedIDs returns the id of each message in the topic. They must all be in its first partition.
func (s *scene) storedIDs(topic string) (ids []string) {
	s.Helper()
	reader := s.cluster.plainClient(s, kgo.ConsumeTopics(topic))
	for left := s.endOf(topic); left > 0; {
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

// A compacted topic takes no record without a key, and Kafka refuses its whole batch.
func TestPublishMany_fails_an_invalid_record_alone(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		const messages, invalidAt = 20, 10
		batch := messagesOfOneKey(messages, 10)
		batch[invalidAt].OrderingKey = ""
		send, end := s.operator.PublishMany(s.Context()) // it collects the records, so they share a batch
		defer end()
		var outcomes []func() error
		for _, m := range batch {
			outcome, err := send(broker.Target{Exchange: s.topic}, m)
			must(s, err)
			outcomes = append(outcomes, outcome)
		}

		for i, outcome := range outcomes {
			if i == invalidAt {
				s.wantError(outcome(), broker.ErrRefused)
			} else {
				must(s, outcome())
			}
		}
		if got := s.storedIDs(s.topic); !slices.Equal(got, slices.Delete(numbered("", messages), invalidAt, invalidAt+1)) {
			s.Errorf("Kafka has stored %v", got)
		}
	}, "cleanup.policy=compact")
}
