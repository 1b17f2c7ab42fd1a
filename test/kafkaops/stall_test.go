package kafkaops

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// join adds a member that takes a batch, and commits nothing.
func (s *site) join(group, name string) *kgo.Client {
	member := s.newClient(kgo.ClientID(name), kgo.ConsumerGroup(group), kgo.ConsumeTopics(s.topic), kgo.DisableAutoCommit())
	s.must(member.PollFetches(s.Context()).Err())
	return member
}

func (s *site) survey() broker.SourceSurvey {
	all, err := s.driver.Survey(s.Context(), []string{s.queue})
	s.must(err)
	s.must(all.Sources[0].Err)
	return all.Sources[0]
}

func TestStall_is_only_a_fact_before_five_minutes(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceOld(2*time.Minute, 1)
		s.join(s.group, "worker-1")
		seen := s.survey()
		if !slices.Equal(seen.Clients, []broker.Client{{Name: "worker-1", Host: "127.0.0.1", Partitions: 3}}) || seen.Left+seen.Joined > 0 {
			s.Errorf("one steady member is surveyed as %+v", seen)
		}
		quick, err := queues.SurveySettings(s.Context(), s.driver, s.queue)
		if err != nil || quick.Ready != 1 || quick.Watched > 0 || seen.Watched == 0 {
			s.Errorf("only the whole survey should watch: %+v, %v", quick, err)
		}
		s.run(testenv.ExitOK, "doctor --queue $Q --fail-on info", "partition 0 stays at offset 0", "too early to tell", "!nothing found", "!HF135", "!not looked at")
		s.run(testenv.ExitOK, "parked $Q", "has not committed $T-0@0 yet", " old", "too early to tell", "!suspect")
	})
}

func TestStall_is_one_partition_for_the_doctor_and_for_park(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceOld(6*time.Minute, 1)
		s.join(s.group, "worker-1")
		s.run(testenv.ExitIncomplete, doctor, "HF135", "max.poll.interval.ms", "!too early")
		s.run(testenv.ExitOK, "parked $Q", "partition 0 has not moved on", "suspect $T-0@0", "max.poll.interval.ms")
	})
}

// A member that commits less often than the watch lasts cannot be told from one that hangs.
func TestStall_says_what_was_seen_and_what_looks_the_same(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceOld(10*time.Minute, 1)
		s.join(s.group, "worker-1")
		s.run(testenv.ExitOK, "queue $Q", "HF135: the committed offset of 1 partition did not move in ", "whose record is 10m old", "!stuck",
			"A slow consumer that commits rarely looks the same", "compare the offset", "Only if the offset has stayed", "holdfast park")
	})
}

func TestStall_counts_members_that_come_and_go(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceOld(time.Minute, 3)
		go func() {
			for s.Context().Err() == nil {
				member, err := kgo.NewClient(kgo.SeedBrokers(s.server.Address), kgo.ConsumerGroup(s.group), kgo.ConsumeTopics(s.topic), kgo.DisableAutoCommit())
				if err != nil {
					return
				}
				member.PollFetches(s.Context())
				member.Close()
			}
		}()
		s.eventually("a survey sees them", func() bool {
			seen := s.survey()
			return seen.Left > 0 && seen.Joined > 0
		})
		s.run(testenv.ExitOK, "parked $Q", "left and joined the group", "if they crash, or if a batch outlasts max.poll.interval.ms")
	})
}

func TestDoctor_knows_a_group_that_died_before_its_first_commit(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produce(orders(s.topic, 1)...)
		group := s.group + "-new"
		s.queue = s.topic + "/" + group
		s.run(testenv.ExitIncomplete, doctor, "HF120", "no offsets of this group", "!create the queue")
		s.join(group, "worker-1").Close()
		s.run(testenv.ExitIncomplete, doctor, "HF130", "partition 0 has no commit", "holdfast park", "!HF120")

		// A group that reads another topic is still not a reader of this one.
		s.queue = s.createTopic(s.name+"-other") + "/" + s.group
		s.join(s.group, "worker-1").Close()
		s.run(testenv.ExitIncomplete, doctor, "HF120")
	})
}
