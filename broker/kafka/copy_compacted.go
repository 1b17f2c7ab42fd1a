package kafka

import (
	"context"
	"hash/maphash"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// latestInterval is how long a move relies on what it has read of a compacted topic.
const latestInterval = 250 * time.Millisecond

var latestSeed = maphash.MakeSeed()

// compactedTopic knows the latest record of each key. Kafka cannot look a key up, so it reads the partitions.
type compactedTopic struct {
	name       string
	logs       logReader
	expires    bool // retention deletes records, too
	partitions []*latestRecords
}

// latestRecords covers the offsets of a partition from first to next. It keeps hashes, because a topic can be large.
type latestRecords struct {
	log         *partitionLog
	first, next int64
	readAt      time.Time
	byKey       map[uint64]latestRecord
}

type latestRecord struct {
	offset int64
	value  uint64
}

// openCompacted returns nil if the topic is not compacted, or if this user may not ask. DescribeTarget reports that.
func (l logReader) openCompacted(ctx context.Context, name string) (*compactedTopic, error) {
	settings, err := l.cluster.topicSettings(ctx, name)
	if err != nil && !isAbsent(err) {
		return nil, err
	}
	keeps := retentionOf(settings)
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

// hasNewer reports whether a copy of the original would replace another value of key, or undo its deletion.
func (t *compactedTopic) hasNewer(ctx context.Context, key, value []byte, original dlqformat.KafkaSource) (bool, error) {
	if original.Topic != t.name || original.Offset < 0 || original.Partition < 0 || original.Partition >= int64(len(t.partitions)) {
		return t.hasOtherValue(ctx, key, value)
	}
	p := t.partitions[original.Partition]
	latest, found, err := p.lookUp(ctx, t.logs, key, original.Offset)
	switch {
	case err != nil:
		return false, err
	case !found: // compaction removes a tombstone, too, after a day
		return !t.expires || original.Offset >= p.log.from, nil
	}
	return latest.offset != original.Offset && latest.value != maphash.Bytes(latestSeed, value), nil
}

// hasOtherValue is for a letter without a position. If it is the latest of its key, the topic still has its value.
func (t *compactedTopic) hasOtherValue(ctx context.Context, key, value []byte) (bool, error) {
	for _, p := range t.partitions {
		latest, found, err := p.lookUp(ctx, t.logs, key, 0)
		if err != nil || found && latest.value != maphash.Bytes(latestSeed, value) {
			return err == nil, err
		}
	}
	return false, nil
}

// lookUp returns the latest record of key, if that is at offset from or later. It may find an earlier one, too.
func (p *latestRecords) lookUp(ctx context.Context, logs logReader, key []byte, from int64) (latestRecord, bool, error) {
	if from < p.first {
		if p.byKey != nil || from > p.log.to { // letters in any order must not cost a read each
			from = 0
		}
		*p = latestRecords{log: p.log, first: from, next: from, byKey: map[uint64]latestRecord{}}
	}
	if time.Since(p.readAt) > latestInterval {
		err := logs.readToEnd(ctx, p.log, &p.next, func(r *kgo.Record) {
			p.byKey[maphash.Bytes(latestSeed, r.Key)] = latestRecord{r.Offset, maphash.Bytes(latestSeed, r.Value)}
		})
		if err != nil {
			return latestRecord{}, false, err
		}
		p.readAt = time.Now()
	}
	latest, found := p.byKey[maphash.Bytes(latestSeed, key)]
	return latest, found, nil
}
