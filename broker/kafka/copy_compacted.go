package kafka

// If the topic of a replay is compacted, and has got a newer value or a tombstone for a record's key meanwhile, the
// copy would replace it. This section finds that out before the replay.

import (
	"context"
	"hash/maphash"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// latestInterval is how long a replay relies on what it has read of a compacted topic. A longer time saves fetches, but
// misses more of the values that arrive during the replay.
const latestInterval = 250 * time.Millisecond

// hashSeed is for the indexes of records, which stay within this process.
var hashSeed = maphash.MakeSeed()

// compactedTopic knows the latest record of each key. Kafka cannot look a key up, so it reads the partitions.
type compactedTopic struct {
	name       string
	logs       logReader
	expires    bool             // retention deletes records, too
	partitions []*latestRecords // by partition number
}

// latestRecords is an index of one partition: it has the latest record of each key among the offsets from first up to
// next. It keeps hashes of keys and values, because a topic can be large.
type latestRecords struct {
	log         *partitionLog
	first, next int64 // first starts as MaxInt64, so that the first look-up builds the index
	readAt      time.Time
	byKey       map[uint64]latestRecord // by the key's hash; nil until the first look-up
}

type latestRecord struct {
	offset int64
	value  uint64 // its hash
}

// openCompacted prepares to look up the keys of a topic. It returns nil if the topic is not compacted. A topic that is
// missing, or hides its settings from this user, counts as not compacted: [Broker.DescribeTarget] already tells the
// user that the settings could not be read.
func (l logReader) openCompacted(ctx context.Context, name string) (*compactedTopic, error) {
	settings, err := l.cluster.topicSettings(ctx, name)
	if err != nil && !isMissingOrDenied(err) {
		return nil, err
	}
	keeps := retentionOf(settings) // a limit of 0 is none
	if !keeps.compacted {
		return nil, nil
	}
	logs, err := l.list(ctx, name)
	t := &compactedTopic{name: name, logs: l, expires: keeps.age > 0 || keeps.bytes > 0}
	for _, p := range logs {
		t.partitions = append(t.partitions, &latestRecords{log: p, first: math.MaxInt64})
	}
	return t, err
}

// hasNewer reports whether publishing key and value again would replace another value of key, or undo its deletion.
// original is the position of the record that failed, as far as it is known.
func (t *compactedTopic) hasNewer(ctx context.Context, key, value []byte, original dlqformat.KafkaSource) (bool, error) {
	partitionExists := 0 <= original.Partition && original.Partition < int64(len(t.partitions))
	if original.Topic != t.name || original.Offset < 0 || !partitionExists { // no usable position
		return t.hasOtherValue(ctx, key, value)
	}
	p := t.partitions[original.Partition]
	latest, found, err := p.lookUp(ctx, t.logs, key, original.Offset)
	switch {
	case err != nil:
		return false, err
	case !found:
		// No record from the original's offset on has this key. Unless an operator has edited the key before the
		// replay, the original is gone. If retention has moved the partition's start (log.from) past it, nothing is
		// newer. Every other case counts as a newer record: the key may have been deleted, and compaction may since
		// have removed both the original and the tombstone (after a day by default). A copy would undo that deletion.
		expired := t.expires && original.Offset < p.log.from
		return !expired, nil
	}
	// The offset is tested too, because value may differ from the original's, as after an edit.
	isOriginal := latest.offset == original.Offset
	return !isOriginal && latest.value != maphash.Bytes(hashSeed, value), nil
}

// hasOtherValue reports whether the latest record of key in any partition has another value. It serves for a dead
// letter without a position: if its original is still the latest of its key, the topic has the same value.
func (t *compactedTopic) hasOtherValue(ctx context.Context, key, value []byte) (bool, error) {
	for _, p := range t.partitions {
		latest, found, err := p.lookUp(ctx, t.logs, key, 0)
		if err != nil {
			return false, err
		}
		if found && latest.value != maphash.Bytes(hashSeed, value) {
			return true, nil
		}
	}
	return false, nil
}

// lookUp returns the latest record of key. It first reads what the index lacks of the offsets between the parameter
// from and the partition's end. So a record before from is only found if the index happens to reach back that far.
func (p *latestRecords) lookUp(ctx context.Context, logs logReader, key []byte, from int64) (latestRecord, bool, error) {
	if from < p.first {
		// The index does not reach back to from, so build it anew. It covers the whole partition if it was built
		// before, since dead letters in descending order would otherwise cost a read each. It also does if from is
		// beyond the end that the partition had when it was listed (log.to).
		isRebuild := p.byKey != nil
		beyondEnd := from > p.log.to // nothing can be read from there, as when the topic was deleted and made again
		if isRebuild || beyondEnd {
			from = 0
		}
		*p = latestRecords{log: p.log, first: from, next: from, byKey: map[uint64]latestRecord{}}
	}
	if time.Since(p.readAt) > latestInterval {
		err := logs.readToEnd(ctx, p.log, &p.next, func(r *kgo.Record) { // advances p.next
			p.byKey[maphash.Bytes(hashSeed, r.Key)] = latestRecord{r.Offset, maphash.Bytes(hashSeed, r.Value)}
		})
		if err != nil {
			return latestRecord{}, false, err
		}
		p.readAt = time.Now()
	}
	latest, found := p.byKey[maphash.Bytes(hashSeed, key)]
	return latest, found, nil
}
