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

const compacted = "cleanup.policy=compact"

// failStuck fails each record of the keys that begin with "stuck", also a tombstone.
func failStuck(_ context.Context, m *holdfast.Message) error {
	if strings.HasPrefix(m.Origin.Key, "stuck") {
		return errFail
	}
	return nil
}

func (s *scene) parkedOf(key string) (bodies []string) {
	for _, m := range s.parked() {
		switch {
		case m.Message.Origin.Key != key:
		case kafka.IsTombstone(m.Message):
			bodies = append(bodies, "tombstone")
		default:
			bodies = append(bodies, string(m.Message.Body))
		}
	}
	return bodies
}

func TestCompaction_a_waiting_tombstone_is_parked_with_what_precedes_it(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ keys, each int }{"alone": {1, 0}, "buffered": {2, 2}, "tail": {2, 1000}, "pages": {manyKeys, 2}} {
		t.Run(name, func(t *testing.T) {
			onEachKafka(t, 1, func(s *scene) {
				bodies := interleaved(c.keys, c.each)
				s.publish(bodies...)
				s.produce(&kgo.Record{Key: []byte("stuck0")})
				s.publish("stuck0-after", "free-last")
				conf := holdfast.ConsumerConfig{Concurrency: 4, Policy: ladder(time.Hour), Handler: failStuck}
				stop := s.start(conf)
				s.await(holdfast.EventDone, len(bodies)/2+1)
				s.await(holdfast.EventDelayed, c.keys)
				stop()
				if parked := s.parked(); len(parked) > 0 {
					s.Fatalf("%d are parked a day early", len(parked))
				}

				s.setTopic(s.topic, "delete.retention.ms", "2000") // the cleaner leaves the newest segment alone
				s.start(conf)
				s.await(holdfast.EventParked, c.each+1)
				s.await(holdfast.EventDelayed, c.keys+1) // the record after it
				want := append(slices.DeleteFunc(bodies, func(body string) bool { return !strings.HasPrefix(body, "stuck0-") }), "tombstone")
				parked := s.parked()
				if got := s.parkedOf("stuck0"); !slices.Equal(got, want) || len(parked) != len(want) || !strings.Contains(parked[0].Capture.Error, "compaction") {
					s.Errorf("%d are parked, of the key %.100s", len(parked), fmt.Sprint(got))
				}
			}, compacted)
		})
	}
}

// Nothing succeeds, so the partition stops long before the tombstone.
func TestCompaction_parks_a_tombstone_behind_the_backlog_of_an_outage(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		bodies := make([]string, 8000)
		for i := range bodies {
			bodies[i] = fmt.Sprintf("stuck%d-0", i)
		}
		s.publish(bodies...)
		s.produce(&kgo.Record{Key: []byte("stuck0")})
		s.start(holdfast.ConsumerConfig{Concurrency: 4, Policy: ladder(time.Hour), Handler: failStuck})
		s.await(holdfast.EventParked, 2)
		if got := s.parkedOf("stuck0"); !slices.Equal(got, []string{"stuck0-0", "tombstone"}) {
			s.Errorf("parked: %q", got)
		}
	}, compacted, "delete.retention.ms=2000")
}

func TestCompaction_parks_no_tombstone_of_a_topic_that_is_not_compacted(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		s.produce(&kgo.Record{Key: []byte("a"), Timestamp: time.Now().Add(-48 * time.Hour)})
		s.start(holdfast.ConsumerConfig{Policy: ladder(2*time.Second, 2*time.Second), Handler: func(_ context.Context, m *holdfast.Message) error {
			if m.Attempt < 3 {
				return errFail
			}
			return nil
		}})
		s.awaitCommit(1)
		if parked := s.parked(); len(parked) > 0 {
			s.Errorf("parked: %+v", parked[0].Capture)
		}
	}, "delete.retention.ms=1000")
}

func TestCompaction_reports_the_waiting_records_that_it_has_deleted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ keys, each int }{"open": {1, 3}, "tail": {1, 2000}, "pages": {manyKeys, 2}} {
		t.Run(name, func(t *testing.T) {
			onEachKafka(t, 1, func(s *scene) {
				bodies := interleaved(c.keys, c.each)
				s.publish(bodies...)
				s.publish("stuck0-older", "stuck0-newest") // no other key follows, so no claim takes these into the ledger
				stop := s.start(holdfast.ConsumerConfig{Concurrency: 4, Policy: ladder(time.Hour), Handler: failStuck})
				s.await(holdfast.EventDone, len(bodies)/2)
				s.await(holdfast.EventDelayed, c.keys)
				s.eventually("the ledger has all records", func() bool {
					totals, err := s.operator.Sample(s.Context(), s.queue)
					return err == nil && totals.Partitions[0].Finished.Or(0) == int64(len(bodies)/2) && totals.BehindKey == int64(len(bodies)/2+2-c.keys)
				})
				stop()
				s.compact(s.topic)
				s.wakeRetries()

				before := len(s.handled())
				s.start(holdfast.ConsumerConfig{Concurrency: 4})
				s.awaitComplaint("compaction or retention has deleted")
				s.eventually("the keys have gone on", func() bool { return s.committed().At > int64(len(bodies)+2) })
				stuck := slices.DeleteFunc(s.bodies()[before:], func(body string) bool { return !strings.HasPrefix(body, "stuck") })
				if len(stuck) != c.keys || !slices.Contains(stuck, "stuck0-newest") || len(s.parked()) > 0 {
					s.Errorf("%d records have run for %d keys, and %d are parked", len(stuck), c.keys, len(s.parked()))
				}
				if name == "open" { // larger counts may come in parts, a minute apart
					s.awaitComplaint("has deleted 4 records")
				}
			}, compacted)
		})
	}
}

func TestCompaction_leaves_a_deleted_blocker_within_reach(t *testing.T) {
	t.Parallel()
	for _, keys := range []int{2, manyKeys} {
		t.Run(fmt.Sprint(keys, "_keys"), func(t *testing.T) {
			onEachKafka(t, 1, func(s *scene) {
				s.publish(interleaved(keys, 2)...)
				var done effects
				s.start(holdfast.ConsumerConfig{Concurrency: 4, Policy: ladder(time.Hour), Handler: done.after(func(ctx context.Context, m *holdfast.Message) error {
					if strings.HasSuffix(string(m.Body), "-0") && m.Attempt == 1 {
						return failStuck(ctx, m)
					}
					return nil
				})})
				s.await(holdfast.EventDelayed, keys)
				s.await(holdfast.EventDone, 2*keys)
				s.compact(s.topic)

				listed := 0
				_, err := s.operator.Sift(s.Context(), ownTopic(s.queue, "retry"), broker.SiftOptions{}, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
					if listed++; kafka.IsTombstone(m.Message) || m.Capture.Error != errFail.Error() || !strings.Contains(m.InPlace, "has deleted it") {
						s.Errorf("listed as %+v", m)
					}
					target := map[string]string{"stuck0": s.queue, "stuck1": ownTopic(s.queue, "parked")}[m.Message.Origin.Key]
					if target == "" {
						return broker.Action{}, nil
					}
					return broker.Action{Verb: broker.VerbCopy, Target: broker.Target{Queue: target}}, nil
				})
				if must(s, err); listed != keys {
					s.Fatalf("%d of %d are listed", listed, keys)
				}
				s.eventually("both keys have gone on", func() bool {
					return slices.Contains(s.bodies(), "stuck0-1") && slices.Contains(s.bodies(), "stuck1-1")
				})
				done.wantOnceAndInOrder(s, []string{"stuck0-0", "stuck0-1", "stuck1-1"})
				if parked := s.parkedOf("stuck1"); !slices.Equal(parked, []string{"stuck1-0"}) {
					s.Errorf("parked: %q", parked)
				}
			}, compacted)
		})
	}
}
