//go:build slow

package kafkaops

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestStall_is_one_partition_for_the_doctor_and_for_park(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceOld(6*time.Minute, 1)
		s.join(s.group, "worker-1")
		s.run(testenv.ExitIncomplete, doctor, "HF135", "max.poll.interval.ms", "!too early to tell")
		s.run(testenv.ExitOK, "parked $Q", "partition 0 has not moved on", "suspect $T-0@0", "max.poll.interval.ms")
	})
}

// A member that commits less often than the watch lasts cannot be told from one that hangs.
func TestStall_says_what_was_seen_and_what_looks_the_same(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceOld(10*time.Minute, 1)
		s.join(s.group, "worker-1")
		s.run(testenv.ExitOK, "queue $Q", "HF135: nothing has been finished for ", "whose record is 10m old", "!stuck",
			"a slow batch looks the same", "a commit that is behind", "If the log shows that it fails", "holdfast park")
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
		s.eventually("a watch sees them", func() bool {
			left, joined := s.watch(flow.WatchTime).Turnover()
			return left > 0 && joined > 0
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
