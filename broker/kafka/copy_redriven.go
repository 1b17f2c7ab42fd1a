package kafka

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// The bounds of the search for redriven records in one topic.
const (
	maxRecentRecords = 1_000_000
	recentTimeout    = 20 * time.Second
)

var errTooManyRecent = errors.New("it has too many newer records")

// recentRecords indexes what a topic has got since a time. It covers all partitions, because a redrive may choose another.
type recentRecords struct {
	topic string
	logs  logReader

	since, readAt time.Time
	partitions    []*partitionLog
	next          map[int32]int64
	latest        map[uint64]recentRecord // by the hash of key and value
	incomplete    error                   // once it is set, nothing more is read
}

type recentRecord struct{ partition, offset, millis int64 }

func recordHash(key, value []byte) uint64 {
	return maphash.Comparable(latestSeed, [2]uint64{maphash.Bytes(latestSeed, key), maphash.Bytes(latestSeed, value)})
}

// repeats reports whether the topic got this record again, after its dead letter was written.
func (t *recentRecords) repeats(key, value []byte, failedAt time.Time, original dlqformat.KafkaSource) bool {
	r, found := t.latest[recordHash(key, value)]
	switch {
	case !found:
		return false
	case original.Topic == "" || original.Offset < 0 || original.Partition < 0: // a letter may keep the time of its original
		return !failedAt.IsZero() && r.millis > failedAt.UnixMilli()
	}
	return r.millis >= failedAt.UnixMilli() && (r.partition != original.Partition || r.offset > original.Offset)
}

// cover reads what the index lacks of the time between from and to.
func (t *recentRecords) cover(ctx context.Context, from, to time.Time) {
	earlier := t.latest == nil || from.Before(t.since)
	if t.incomplete != nil || !earlier && !t.readAt.Before(to) {
		return
	}
	ctx, cancel := context.WithTimeoutCause(ctx, recentTimeout, errTooManyRecent)
	defer cancel()
	if earlier {
		t.incomplete = t.rewind(ctx, from)
	}
	t.readAt = time.Now()
	if t.incomplete == nil {
		t.incomplete = t.read(ctx)
	}
}

func (t *recentRecords) rewind(ctx context.Context, to time.Time) (err error) {
	if t.latest == nil {
		t.latest = map[uint64]recentRecord{}
	} else { // letters in any order must not cost a read each
		to = to.Add(-time.Since(to).Abs() / 2)
	}
	t.since = to
	t.partitions, err = t.logs.list(ctx, t.topic)
	if err != nil {
		return err
	}
	infos, err := t.logs.cluster.locateTopics(ctx, t.topic)
	if err != nil {
		return err
	}
	t.next, err = t.logs.offsetsAt(ctx, infos[0], max(to.UnixMilli(), 0))
	return cmp.Or(infos[0].err, err)
}

func (t *recentRecords) read(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	for _, p := range t.partitions {
		next := t.next[p.partition]
		if next < 0 { // it has nothing that recent
			next = p.to
		}
		err := t.logs.readToEnd(ctx, p, &next, func(r *kgo.Record) {
			t.add(p.partition, r)
			if len(t.latest) >= maxRecentRecords {
				stop(errTooManyRecent)
			}
		})
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		t.next[p.partition] = next
	}
	return nil
}

// add leaves out Holdfast's own copies. Their letters are gone, so an equal letter is that of another record.
func (t *recentRecords) add(partition int32, r *kgo.Record) {
	if slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == broker.HeaderReplayID }) {
		return
	}
	hash := recordHash(r.Key, r.Value)
	if millis := r.Timestamp.UnixMilli(); millis >= t.latest[hash].millis {
		t.latest[hash] = recentRecord{partition: int64(partition), offset: r.Offset, millis: millis}
	}
}
