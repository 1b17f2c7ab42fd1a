package kafka

import (
	"cmp"
	"slices"
)

// retryLayout says what the partitions of a retry topic are for:
//
//	0              replays
//	1 to delays    copies that wait, one partition for each delay
//	the rest       due copies; the last is for partition 0 of the source, the one before it for partition 1, and so on
//
// Any copy is valid in any partition. So members that disagree about the layout can only make a copy late.
type retryLayout struct{ partitions, delays int }

// retryPartitions is the size of a full layout. A source with one partition has one owner, which gets the copies anyway.
func retryPartitions(delays, sourcePartitions int) int {
	if sourcePartitions <= 1 {
		return 1 + delays
	}
	return 1 + delays + sourcePartitions
}

// isDue reports whether a partition is for due copies.
func (l retryLayout) isDue(partition int32) bool { return int(partition) > l.delays }

// dueFor returns the partition for the due copies of a source partition, if the topic is large enough to have one.
func (l retryLayout) dueFor(source int32) (partition int32, ok bool) {
	partition = int32(l.partitions) - 1 - source
	return partition, l.isDue(partition)
}

// compare puts those partitions first in which a due copy is least likely to wait behind others: the due partitions
// from the last one down, then the one for replays, and then the delays from the shortest up.
func (l retryLayout) compare(a, b int32) int {
	if l.isDue(a) || l.isDue(b) {
		return cmp.Compare(b, a)
	}
	return cmp.Compare(a, b)
}

// choose picks one of a member's retry partitions for the due copies of a source partition.
func (l retryLayout) choose(owned []int32, source int32) int32 {
	if partition, ok := l.dueFor(source); ok && slices.Contains(owned, partition) {
		return partition
	}
	return slices.MinFunc(owned, l.compare)
}
