package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// saramaSample has the partitions, of seven, that Sarama 1.62 picks by default.
func saramaSample() (sample []*kgo.Record) {
	for i, partition := range []int32{1, 6, 3, 1, 0, 2, 0, 3, 6, 6, 3, 0, 0, 5, 1, 2, 5, 5, 2, 0, 5, 3, 1, 2} {
		sample = append(sample, &kgo.Record{Key: fmt.Append(nil, i, "-order"), Partition: partition})
	}
	return sample
}

func TestPartitioner_agrees_with_Sarama(t *testing.T) {
	if wrong := misplacedBy(PartitionerSarama, saramaSample(), 7); len(wrong) > 0 {
		t.Errorf("%d keys go elsewhere", len(wrong))
	}
}

func TestPartitionerWarning(t *testing.T) {
	sample := append(saramaSample(), &kgo.Record{Key: []byte("0-order"), Partition: 0}) // put there by hand
	for _, c := range []struct {
		ours       string
		partitions int
		want       string
	}{
		{PartitionerSarama, 7, ""},
		{PartitionerMurmur2, 7, "Set partitioner=sarama"},
		{PartitionerSarama, 12, "more partitions"},
	} {
		if got := partitionerWarning(c.ours, sample, c.partitions); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s with %d partitions: %q", c.ours, c.partitions, got)
		}
	}
}
