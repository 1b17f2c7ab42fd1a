//go:build servers

package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/kafka"
)

// withOrderingKey returns a record with that key. Its header has the key by which the body begins.
func withOrderingKey(key, body string) *kgo.Record {
	orderingKey, _, _ := strings.Cut(body, "-")
	return &kgo.Record{Key: []byte(key), Value: []byte(body), Headers: []kgo.RecordHeader{{Key: broker.HeaderOrderingKey, Value: []byte(orderingKey)}}}
}

// passesBlockedKeys lets the keys "stuck…" fail until the others are done, and then checks the order of all.
func (s *scene) passesBlockedKeys(b broker.Broker, bodies []string, keys int) {
	s.Helper()
	var done effects
	s.consume(b, holdfast.ConsumerConfig{
		OrderBy: holdfast.ByOrderingKey, Concurrency: 4, Policy: ladder(time.Hour),
		Handler: done.after(func(ctx context.Context, m *holdfast.Message) error {
			if strings.HasSuffix(string(m.Body), "-0") && m.Attempt == 1 {
				return failing("stuck", errFail)(ctx, m)
			}
			return nil
		}),
	})
	free := slices.DeleteFunc(slices.Clone(bodies), func(body string) bool { return strings.HasPrefix(body, "stuck") })
	s.await(holdfast.EventDone, len(free))
	s.awaitListed("retry", keys)
	s.wakeRetries()
	s.await(holdfast.EventDone, len(bodies))
	s.awaitCommit(int64(len(bodies)))
	done.wantOnceAndInOrder(s, bodies)
}

func TestNamedKey_keeps_the_order_of_more_keys_than_the_prefetch(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ keys, each int }{{manyKeys, 2}, {1, 3000}} {
		t.Run(fmt.Sprint(c.keys, "_keys"), func(t *testing.T) {
			onEachKafka(t, 1, func(s *scene) {
				bodies := interleaved(c.keys, c.each)
				var records []*kgo.Record
				for i, body := range bodies {
					key, _, _ := strings.Cut(body, "-")
					if records = append(records, withOrderingKey(key, body)); i%3 == 0 {
						records[i].Headers = nil
					}
				}
				s.produce(records...)
				s.passesBlockedKeys(s.cluster.open(s), bodies, c.keys)
			})
		})
	}
}

func TestNamedKey_orders_a_key_that_names_a_type(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		bodies := append(numbered("stuck-", 300), "free-0")
		var records []*kgo.Record
		for _, body := range bodies {
			records = append(records, &kgo.Record{Key: []byte(s.topic + "." + body[:4]), Value: []byte(body)})
		}
		s.produce(records...)
		s.passesBlockedKeys(s.cluster.open(s), bodies, 1)
	})
}

func TestNamedKey_goes_by_a_header_that_differs_from_the_key(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		s.produce(withOrderingKey("x", "stuck-0"), withOrderingKey("y", "stuck-1"), withOrderingKey("x", "free-0"))
		s.passesBlockedKeys(s.cluster.open(s), []string{"stuck-0", "stuck-1", "free-0"}, 1)
	})
}

func TestNamedKey_repeats_no_record_that_has_passed_its_blocked_record_key(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		var bodies []string
		var records []*kgo.Record
		for i := range 2500 {
			bodies = append(bodies, fmt.Sprint("stuck-", i))
			if i < 100 {
				bodies = append(bodies, fmt.Sprint("other-", i))
			}
		}
		for _, body := range bodies {
			records = append(records, withOrderingKey("stuck", body))
		}
		s.produce(append(records, withOrderingKey("free", "free-0"))...)
		s.passesBlockedKeys(s.cluster.open(s), append(bodies, "free-0"), 1)
	})
}

func TestNamedKey_has_its_order_with_ordered_false_too(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		bodies := []string{"stuck-0", "stuck-1", "free-0"}
		s.publish(bodies...)
		s.passesBlockedKeys(s.cluster.open(s, func(c *kafka.Config) { c.Unordered = true }), bodies, 1)
	})
}
