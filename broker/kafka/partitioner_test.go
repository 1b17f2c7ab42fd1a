package kafka

import (
	"fmt"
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

func TestOtherPartitioner_is_named_only_if_it_clearly_fits(t *testing.T) {
	var java []*kgo.Record
	for i := range 24 {
		r := &kgo.Record{Key: fmt.Append(nil, i, "-refund")}
		r.Partition = int32(keyPartitioner(PartitionerMurmur2).Partition(r, 7))
		java = append(java, r)
	}
	for name, c := range map[string]struct {
		sample     []*kgo.Record
		partitions int
		want       string
	}{
		"Sarama, and one by hand": {append(saramaSample(), &kgo.Record{Key: []byte("0-order"), Partition: 0}), 7, PartitionerSarama},
		"the default":             {java, 7, ""},
		"mixed":                   {append(saramaSample(), java...), 7, ""},
		"more partitions since":   {saramaSample(), 12, ""},
		"too few keys":            {saramaSample()[:4], 7, ""},
	} {
		if got := otherPartitioner(c.sample, c.partitions); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
