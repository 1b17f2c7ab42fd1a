//go:build slow

package kafkaops

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const doctor = "doctor --queue $Q --timeout 2m --fail-on warning"

func TestDoctor_tells_a_stuck_partition_from_a_slow_one(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceOld(time.Hour, 30_000)
		member := s.newClient(kgo.ConsumerGroup(s.group), kgo.ConsumeTopics(s.topic), kgo.DisableAutoCommit())
		s.must(member.PollFetches(s.Context()).Err())
		go func() {
			for offset := int64(0); wait.Sleep(s.Context(), 100*time.Millisecond); offset++ {
				_ = member.CommitRecords(s.Context(), &kgo.Record{Topic: s.topic, Offset: offset}, &kgo.Record{Topic: s.topic, Partition: 2, Offset: 9999})
			}
		}()
		s.run(testenv.ExitIncomplete, doctor, "HF135", "partition $T/1 stays at offset 0", `its owner is "kgo" on 127.0.0.1`, "!has no offset there", "!partition $T/0", "!partition $T/2")
	})
}

func TestDoctor_says_that_a_quiet_partition_has_no_offset(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceOld(time.Hour, 3)
		group := s.group + "-new"
		s.queue = s.topic + "/" + group
		member := s.newClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics(s.topic), kgo.DisableAutoCommit())
		s.must(member.PollFetches(s.Context()).Err())
		s.must(member.CommitRecords(s.Context(), &kgo.Record{Topic: s.topic}))
		s.run(testenv.ExitOK, doctor, "!HF135", "2 partitions: the group has no offset there")
	})
}

func TestDoctor_finds_lag_that_retention_deletes(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.produceOld(6*24*time.Hour, 30)
		s.run(testenv.ExitIncomplete, doctor, "HF132", "HF130", "!HF131", "!HF135")
		var below kadm.Offsets
		below.AddOffset(s.topic, 1, 4, -1)
		_, err := s.admin.DeleteRecords(s.Context(), below)
		s.must(err)
		s.alter(s.topic, "retention.bytes", "100")
		s.run(testenv.ExitIncomplete, doctor, "HF131", "offsets 0 to 3 of partition 1 were deleted", "retention.bytes is 100")
		s.commit(s.group, 10)
		s.run(testenv.ExitOK, doctor, "!HF1")
	})
}

func TestDoctor_finds_a_dead_letter_topic_that_expires(t *testing.T) {
	onEachKafka(t, func(s *site) {
		topic := s.createTopic(s.topic + ".DLT")
		s.run(testenv.ExitIncomplete, doctor, "HF123", "$T.DLT deletes records after")
		s.alter(topic, "retention.ms", "-1")
		s.run(testenv.ExitOK, doctor, "!HF1")
		s.run(testenv.ExitIncomplete, "doctor --fail-on warning --queue "+s.createTopic(s.name+"-rejects", "cleanup.policy=compact"), "HF123", "last dead letter of each key")
	})
}

func TestDoctor_finds_wrong_settings_on_our_topics(t *testing.T) {
	onEachKafka(t, func(s *site) {
		s.parkOrders(2)
		s.run(testenv.ExitOK, doctor, "HF128", "2 failed messages")
		s.alter(s.parked, "cleanup.policy", "delete")
		s.alter(s.topic, "max.message.bytes", "5000000")
		s.run(testenv.ExitIncomplete, doctor, "HF126", s.parked+" deletes records after", "HF125", "no room")
	})
}
