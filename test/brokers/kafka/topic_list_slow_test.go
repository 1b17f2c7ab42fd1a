//go:build slow

package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/kafka"
)

func earliest(c *kafka.Config) { c.Start = kafka.StartEarliest }

func (s *scene) publishIn(topic string, partition int, body string, age time.Duration) {
	s.Helper()
	r := &kgo.Record{Topic: topic, Partition: int32(partition), Key: []byte(body), Value: []byte(body), Timestamp: time.Now().Add(-age)}
	must(s, s.cluster.client.ProduceSync(s.Context(), r).FirstErr())
}

func TestList_of_20_topics_costs_one_member_and_three_topics(t *testing.T) {
	onEachKafka(t, 2, func(s *scene) {
		topics := append(s.addTopics(19, 2), s.topic)
		s.read(topics...)
		log := &podLog{pods: map[string][]string{}}
		b := s.cluster.open(s)
		s.consume(b, log.everyDetour(b.name))
		for _, topic := range topics {
			s.publishIn(topic, 1, topic, 0)
		}
		s.finishDetours(len(topics))
		for _, m := range s.handled() {
			if m.Origin.Exchange != string(m.Body) || m.Origin.Queue != "*/"+s.group {
				s.Fatalf("a record of %s has the origin %+v", m.Body, m.Origin)
			}
		}
		all, err := s.cluster.admin.ListTopics(s.Context())
		must(s, err)
		own := slices.DeleteFunc(all.Names(), func(name string) bool { return !strings.Contains(name, s.group) })
		if members := s.cluster.members(s, s.queue); len(members) != 1 || len(own) != 3 || s.count(holdfast.EventBadCapture) > 0 {
			s.Errorf("%d members, and the topics %v", len(members), own)
		}
		s.eventually("the connections of the start are closed", func() bool { return b.openConnections() <= 8 })
		s.Logf("%d connections", b.openConnections())
	})
}

func TestList_keeps_partitions_and_their_copies_together(t *testing.T) {
	t.Parallel()
	for _, assignor := range []string{kafka.AssignorCooperative, kafka.AssignorRange, kafka.AssignorServer} {
		t.Run(assignor, func(t *testing.T) {
			onEachKafka(t, 4, func(s *scene) {
				twin, narrow := s.addTopics(1, 4)[0], s.addTopics(1, 3)[0]
				s.read(s.topic, twin, narrow)
				log := s.startPods(3, func(c *kafka.Config) { c.Assignor = assignor })
				owners := map[string]map[int32]string{s.topic: s.awaitOwners(s.topic, 4, 3), twin: s.awaitOwners(twin, 4, 3), narrow: s.awaitOwners(narrow, 3, 3)}
				if !maps.Equal(owners[s.topic], owners[twin]) {
					s.Errorf("the owners differ: %v", owners)
				}
				for topic, partitions := range owners {
					for p := range partitions {
						s.publishIn(topic, int(p), fmt.Sprint(topic, p), 0)
					}
				}
				s.finishDetours(11)
				for topic, partitions := range owners {
					for p, owner := range partitions {
						log.wantAllOn(s, fmt.Sprint(topic, p), owner)
					}
				}
			})
		})
	}
}

func TestList_parks_the_copies_of_a_topic_that_nobody_reads(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		others := s.addTopics(2, 1)
		s.read(s.topic, others[0])
		s.leaveCopies()
		s.read(others...)
		s.consume(s.cluster.open(s, func(c *kafka.Config) { c.SessionTimeout = 10 * time.Second }), holdfast.ConsumerConfig{Policy: holdfast.Policy{Hold: time.Second}})
		s.eventually("both are parked", func() bool { return len(s.parked()) == 2 })
		s.awaitComplaint("no member of the group reads topic " + s.topic)
		s.wantBodies()
	})
}

func TestLists_of_one_group_get_only_their_own_copies(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		topics := append(s.addTopics(3, 1), s.topic)
		log := &podLog{pods: map[string][]string{}}
		for _, list := range [][]string{topics[2:], topics[:2]} {
			s.read(list...)
			s.consume(s.cluster.open(s, earliest), log.everyDetour(list[0]))
		}
		for _, topic := range topics {
			s.publishIn(topic, 0, topic, 0)
		}
		s.finishDetours(len(topics))
		for i, topic := range topics {
			log.wantAllOn(s, topic, topics[i/2*2])
		}
	})
}

func TestList_takes_records_for_one_of_its_topics(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		other := s.addTopics(1, 1)[0]
		s.read(s.topic, other)
		s.start(holdfast.ConsumerConfig{Handler: failing("", holdfast.Park(errFail))})
		s.eventually("the group has its offsets", func() bool { return len(s.offsets()[other]) == 1 })
		s.wantError(s.operator.Publish(s.Context(), broker.Target{Queue: s.queue}, &broker.Message{}), broker.ErrUnrouted, "TOPIC/GROUP")
		must(s, s.operator.Publish(s.Context(), broker.Target{Queue: other + "/" + s.group}, &broker.Message{Body: []byte("a")}))
		s.await(holdfast.EventParked, 1)
		if m := s.handled()[0]; m.Origin.Exchange != other || s.endOf(other) != 0 {
			s.Errorf("its origin is %+v, and the topic has %d records", m.Origin, s.endOf(other))
		}
		if _, err := s.operator.FailureQueues(s.Context(), other+"/"+s.group); err == nil || !strings.Contains(err.Error(), "*/"+s.group) {
			s.Errorf("one topic of the list gets an all-clear: %v", err)
		}
	})
}

func TestPattern_finds_new_topics_and_leaves_out_its_own(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		s.read("^.*(" + s.topic + "|" + s.group + ")")
		b := s.cluster.open(s, latest)
		stop := s.consume(b, holdfast.ConsumerConfig{Handler: func(_ context.Context, m *holdfast.Message) error {
			if string(m.Body) == "bad" {
				return holdfast.Park(errFail)
			}
			return nil
		}})
		s.publish("bad")
		s.publishIn(s.addTopics(1, 2)[0], 1, "while it runs", 0)
		s.wantBodiesInAnyOrder("bad", "while it runs")
		stop()
		s.publishIn(s.addTopics(1, 1)[0], 0, "between two runs", 0)
		s.consume(b, holdfast.ConsumerConfig{})
		s.wantBodiesInAnyOrder("bad", "while it runs", "between two runs")
		if n := s.count(holdfast.EventDetached); n > 0 {
			s.Errorf("%d sessions have ended", n)
		}
	})
}

func TestList_that_grows_runs_no_old_history(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		others := s.addTopics(2, 1)
		s.publishIn(others[1], 0, "old", time.Hour)
		s.read(s.topic, others[0])
		stop := s.start(holdfast.ConsumerConfig{})
		s.publish("first")
		s.awaitCommit(1)
		stop()
		s.read("^" + s.topic)
		s.wantError(s.tryOpen(s.operator), broker.ErrConfig, others[1]+"/0", "start=latest")
		s.consume(s.cluster.open(s, latest), holdfast.ConsumerConfig{})
		s.publishIn(others[1], 0, "new", 0)
		s.wantBodies("first", "new")
	})
}

func TestList_with_a_mistake_is_refused(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		for topics, want := range map[string]string{
			"orders.*": "begins with ^", "^orders(": "missing closing )", "a,,b": "not the name of a topic", "*": "must name its topics",
			"^" + uniqueName(): "no topic matches", s.topic + ",missing": "topic missing",
		} {
			_, err := s.operator.Open(s.Context(), broker.Subscription{Queue: topics + "/" + s.group})
			if !broker.Permanent(err) || !strings.Contains(err.Error(), want) {
				s.Errorf("%s: got %v, want %q", topics, err, want)
			}
		}
	})
}

func TestPattern_runs_the_copies_of_a_topic_that_returns_with_fewer_partitions(t *testing.T) {
	onEachKafka(t, 1, func(s *scene) {
		topic := s.addTopics(1, 4)[0]
		s.read("^" + s.topic)
		s.start(holdfast.ConsumerConfig{Handler: failOnce, Policy: ladder(30 * time.Second)}) // the topic is back before then
		keyless := &kgo.Record{Topic: topic, Partition: 3}                                    // so that its retry is a copy
		must(s, s.cluster.client.ProduceSync(s.Context(), keyless).FirstErr())
		s.await(holdfast.EventDelayed, 1)
		s.cluster.deleteTopics(topic)
		s.await(holdfast.EventAttached, 2)
		s.cluster.createTopic(s, topic, 1)
		s.await(holdfast.EventDone, 1)
	})
}
