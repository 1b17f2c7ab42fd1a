//go:build servers

package kafka

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast"
)

// An offset expires by the time of its last commit, which only the broker's own topic shows.
func TestOffsets_of_idle_partitions_are_committed_again_at_a_stop(t *testing.T) {
	const partitions, commits = 3, "__consumer_offsets"
	onEachKafka(t, partitions, func(s *scene) {
		stop := s.start(holdfast.ConsumerConfig{})
		for partition := range partitions {
			s.publishTo(partition, "only")
		}
		s.eventually("the commits reserve nothing", func() bool {
			offsets, err := s.cluster.admin.FetchOffsets(s.Context(), s.group)
			must(s, err)
			for _, o := range offsets[s.topic] {
				if o.At != 1 || o.Metadata != "" {
					return false
				}
			}
			return true
		})
		ends, err := s.cluster.admin.ListEndOffsets(s.Context(), commits)
		must(s, err)
		stop()

		reader := s.cluster.plainClient(s, kgo.ConsumePartitions(ends.KOffsets()))
		ctx, cancel := context.WithTimeout(s.Context(), patience)
		defer cancel()
		for renewed := map[int32]bool{}; len(renewed) < partitions; {
			fetches := reader.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				s.Fatalf("only %v were committed: %v", renewed, err)
			}
			fetches.EachRecord(func(r *kgo.Record) {
				var key kmsg.OffsetCommitKey
				if key.ReadFrom(r.Key) == nil && key.Version <= 1 && key.Group == s.group && key.Topic == s.topic {
					renewed[key.Partition] = true
				}
			})
		}
	})
}
