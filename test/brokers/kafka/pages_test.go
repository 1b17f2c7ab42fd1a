//go:build servers

package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// manyKeys is more failing keys than a commit can list.
const manyKeys = 2000

func (s *scene) hasPages() bool { return strings.HasPrefix(s.committed().Metadata, "holdfast3:") }

// ownRecords returns all records of one of the driver's topics with a single partition.
func (s *scene) ownRecords(kind string) (all []*kgo.Record) {
	s.Helper()
	topic := ownTopic(s.queue, kind)
	ends, err := s.cluster.admin.ListEndOffsets(s.Context(), topic)
	must(s, err)
	reader := s.cluster.plainClient(s, kgo.ConsumeTopics(topic))
	for next := int64(0); next < ends[topic][0].Offset; next = all[len(all)-1].Offset + 1 {
		fetches := reader.PollFetches(s.Context())
		must(s, fetches.Err())
		all = append(all, fetches.Records()...)
	}
	return all
}

func (s *scene) pages() []*kgo.Record {
	s.Helper()
	return slices.DeleteFunc(s.ownRecords("hold"), func(r *kgo.Record) bool { return !strings.HasPrefix(string(r.Key), "page ") })
}

func (s *scene) setTopic(topic, name, value string) {
	s.Helper()
	_, err := s.cluster.admin.AlterTopicConfigs(s.Context(), []kadm.AlterConfig{{Name: name, Value: &value}}, topic)
	must(s, err)
}

// pageKeys lets the first record of manyKeys keys fail, with an hour's backoff, and stops the consumer.
func (s *scene) pageKeys(done *effects, each int) (bodies []string) {
	s.Helper()
	bodies = interleaved(manyKeys, each)
	s.publish(bodies...)
	stop := s.start(holdfast.ConsumerConfig{Concurrency: 4, Policy: ladder(time.Hour), Handler: done.after(failing("stuck", errFail))})
	s.await(holdfast.EventDone, manyKeys*each)
	s.await(holdfast.EventDelayed, manyKeys)
	stop()
	if !s.hasPages() {
		s.Fatalf("the commit is %+v", s.committed())
	}
	return bodies
}

func (s *scene) wakeRetries() {
	s.Helper()
	s.sift("retry", broker.Action{Verb: broker.VerbCopy, Target: broker.Target{Queue: s.queue}})
}

func TestPages_let_other_keys_pass_through_deploys(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ keys, each int }{{manyKeys, 3}, {300, 20}} {
		t.Run(fmt.Sprint(c.keys, "_keys"), func(t *testing.T) {
			onEachKafka(t, 1, func(s *scene) {
				bodies := interleaved(c.keys, c.each)
				var done effects
				conf := holdfast.ConsumerConfig{Concurrency: 4, Policy: ladder(time.Hour), Handler: done.after(failing("stuck", errFail))}
				for part := range slices.Chunk(bodies, len(bodies)/2) {
					s.publish(part...)
					want := s.count(holdfast.EventDone) + len(part)/2
					stop := s.start(conf)
					s.await(holdfast.EventDone, want)
					stop()
				}
				if failed, retrying := s.count(holdfast.EventDelayed), len(s.sift("retry", broker.Action{})); failed != c.keys || retrying != c.keys || !s.hasPages() {
					s.Errorf("%d calls have failed, %d records are listed, and the commit is %.40v", failed, retrying, s.committed())
				}
				s.awaitWaiting(c.keys * (c.each - 1))

				conf.Handler = done.after(failing("", nil))
				s.wakeRetries()
				s.start(conf)
				s.awaitCommit(int64(len(bodies)))
				done.wantOnceAndInOrder(s, bodies)
				if parked := s.parked(); len(parked) > 0 || s.hasPages() || s.complaints() != "" {
					s.Errorf("%d are parked, and the commit is %+v", len(parked), s.committed())
				}
			})
		})
	}
}

func TestPages_keep_the_attempts_and_the_order_through_retries(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		bodies := interleaved(manyKeys, 2)
		s.publish(bodies...)
		var done effects
		s.start(holdfast.ConsumerConfig{Concurrency: 4, Policy: ladder(5*time.Second, time.Second), Handler: done.after(func(_ context.Context, m *holdfast.Message) error {
			if body := string(m.Body); strings.HasPrefix(body, "stuck") && strings.HasSuffix(body, "-0") && m.Attempt < 3 {
				return errFail
			}
			return nil
		})})
		s.awaitCommit(int64(len(bodies)))
		done.wantOnceAndInOrder(s, bodies)
		if calls := len(s.handled()); calls != len(bodies)+2*manyKeys {
			s.Errorf("%d calls for %d records", calls, len(bodies))
		}
	})
}

func TestPages_are_not_written_for_healthy_traffic_or_a_few_failures(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		s.publish(interleaved(20, 300)...)
		s.start(holdfast.ConsumerConfig{Concurrency: 4, Policy: ladder(time.Hour), Handler: failing("stuck", errFail)})
		s.await(holdfast.EventDone, 6000)
		if n := len(s.pages()); n > 0 {
			s.Errorf("%d pages", n)
		}
	})
}

func TestPages_reach_the_good_records_after_a_bad_batch(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		s.publish(slices.DeleteFunc(interleaved(manyKeys, 1), func(body string) bool { return strings.HasPrefix(body, "free") })...)
		s.publish("free-0")
		s.start(holdfast.ConsumerConfig{Concurrency: 4, Policy: ladder(time.Hour), Handler: failing("stuck", errFail)})
		s.await(holdfast.EventDone, 1)
	})
}

func TestPages_obey_an_operator_while_their_owner_runs(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		var done effects
		s.pageKeys(&done, 2)
		s.start(holdfast.ConsumerConfig{Policy: ladder(time.Hour), Handler: done.after(failing("", nil))})
		_, err := s.operator.Sift(s.Context(), ownTopic(s.queue, "retry"), broker.SiftOptions{}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
			target := map[string]string{"stuck1-0": s.queue, "stuck2-0": ownTopic(s.queue, "parked")}[string(m.Message.Body)]
			if target == "" {
				return broker.Action{}, nil
			}
			return broker.Action{Verb: broker.VerbCopy, Target: broker.Target{Queue: target}}, nil
		})
		must(s, err)
		s.await(holdfast.EventDone, 2*manyKeys+3)
		done.wantOnceAndInOrder(s, []string{"stuck1-0", "stuck1-1", "stuck2-1"})
		if parked := s.parked(); len(parked) != 1 || string(parked[0].Message.Body) != "stuck2-0" || parked[0].Capture.Error != errFail.Error() {
			s.Errorf("parked: %+v", parked)
		}
	})
}

func TestPages_that_are_missing_repeat_records_and_lose_none(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		bodies := s.pageKeys(new(effects), 1)
		hold := ownTopic(s.queue, "hold")
		for _, page := range s.pages() { // the cleaner then deletes it, as it would after a day
			must(s, s.cluster.client.ProduceSync(s.Context(), &kgo.Record{Topic: hold, Key: page.Key}).FirstErr())
		}
		s.compact(hold)
		const missing = "a page of its ledger is missing"
		survey, err := s.operator.Survey(s.Context(), []string{s.queue})
		must(s, err)
		settings, err := s.operator.ReadSettings(s.Context(), s.queue)
		must(s, err)
		if !strings.Contains(fmt.Sprint(survey.Trouble), missing) || !strings.Contains(fmt.Sprint(settings.Warnings), missing) {
			s.Errorf("the doctor gets %q, and holdfast queue %q", survey.Trouble, settings.Warnings)
		}

		var done effects
		s.start(holdfast.ConsumerConfig{Concurrency: 4, Handler: done.after(failing("", nil))})
		s.awaitComplaint(missing)
		s.awaitCommit(int64(len(bodies)))
		done.wantOnceAndInOrder(s, bodies)
	})
}

func TestPages_that_cannot_be_written_stop_the_partition_until_they_can(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		var done effects
		var isFixed atomic.Bool
		s.start(holdfast.ConsumerConfig{Concurrency: 4, Policy: ladder(time.Hour), Handler: done.after(func(ctx context.Context, m *holdfast.Message) error {
			if isFixed.Load() {
				return nil
			}
			return failing("stuck", errFail)(ctx, m)
		})})
		hold := ownTopic(s.queue, "hold")
		s.setTopic(hold, "max.message.bytes", "1200") // enough for a note
		bodies := interleaved(manyKeys, 1)
		s.publish(bodies...)
		s.awaitComplaint("a page of the ledger cannot be written")
		s.await(holdfast.EventDone, manyKeys) // the pages get smaller
		s.await(holdfast.EventDelayed, manyKeys)

		s.setTopic(hold, "max.message.bytes", "1000000")
		isFixed.Store(true)
		s.wakeRetries()
		s.awaitCommit(int64(len(bodies)))
		done.wantOnceAndInOrder(s, bodies)
	})
}

func TestPages_are_parked_in_order_before_retention_deletes_them(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		bodies := s.pageKeys(new(effects), 2)
		s.setTopic(s.topic, "retention.bytes", "1") // Kafka keeps the newest segment whatever its size
		s.start(holdfast.ConsumerConfig{Policy: ladder(time.Hour), Handler: failing("stuck", errFail)})
		s.awaitCommit(int64(len(bodies)))
		var parked effects
		for _, m := range s.parked() {
			parked.add(string(m.Message.Body))
		}
		parked.wantOnceAndInOrder(s, slices.DeleteFunc(bodies, func(body string) bool { return strings.HasPrefix(body, "free") }))
	})
}
