//go:build slow

package kafkaops

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestTotals_tell_a_backlog_from_a_marker_and_from_a_missing_commit(t *testing.T) {
	onEachKafka(t, func(s *site) {
		producer := s.newClient(kgo.TransactionalID(s.name))
		s.must(producer.BeginTransaction())
		s.must(producer.ProduceSync(s.Context(), orders(s.topic, 9)...).FirstErr())
		s.must(producer.EndTransaction(s.Context(), kgo.TryCommit))
		s.eventually("each partition has its marker", func() bool {
			ends, err := s.admin.ListCommittedOffsets(s.Context(), s.topic)
			of := ends[s.topic]
			return err == nil && of[0].Offset+of[1].Offset+of[2].Offset == 12
		})
		group := s.group + "-new"
		var offsets kadm.Offsets
		offsets.AddOffset(s.topic, 0, 3, -1)
		offsets.AddOffset(s.topic, 1, 1, -1)
		s.eventually("the group has offsets", func() bool { return s.admin.CommitAllOffsets(s.Context(), group, offsets) == nil })

		totals, err := s.driver.Sample(s.Context(), s.topic+"/"+group)
		s.must(err)
		type numbers struct{ backlog, offset, finished, end int64 }
		got := map[string]numbers{}
		for _, p := range totals.Partitions {
			got[p.Name] = numbers{p.Backlog, p.Offset.Or(-1), p.Finished.Or(-1), p.End}
		}
		want := map[string]numbers{s.topic + "/0": {0, 3, 3, 4}, s.topic + "/1": {2, 1, 1, 4}, s.topic + "/2": {3, -1, -1, 4}}
		if !maps.Equal(got, want) || totals.Ready.Or(-1) != 5 || totals.Consumers.Or(-1) != 0 {
			s.Errorf("%+v, want the partitions %+v", totals, want)
		}
	})
}

func TestTotals_count_the_records_behind_an_open_transaction(t *testing.T) {
	onEachKafka(t, func(s *site) {
		producer := s.newClient(kgo.TransactionalID(s.name))
		s.must(producer.BeginTransaction())
		s.must(producer.ProduceSync(s.Context(), orders(s.topic, 9)...).FirstErr())
		group := s.group + "-new"
		var offsets kadm.Offsets
		offsets.AddOffset(s.topic, 0, 0, -1)
		offsets.AddOffset(s.topic, 1, 0, -1)
		offsets.AddOffset(s.topic, 2, 3, -1) // it has read what is not committed
		s.eventually("the group has offsets", func() bool { return s.admin.CommitAllOffsets(s.Context(), group, offsets) == nil })

		totals, err := s.driver.Sample(s.Context(), s.topic+"/"+group)
		s.must(err)
		var blocked int64
		for _, p := range totals.Partitions {
			blocked += p.Blocked
		}
		if blocked != 6 || totals.Ready.Or(-1) != 6 {
			s.Errorf("%+v", totals)
		}
		s.must(producer.EndTransaction(s.Context(), kgo.TryAbort))
	})
}
