package kafka

// Another tool may already have redriven a dead letter, that is, published it to its source topic again. A replay would
// then repeat it. So before a replay, this section searches the source topic for a later record with the same key and
// value.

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

// errTooManyRecent stands for either bound: a search that runs out of time is taken to have had too much to read.
var errTooManyRecent = errors.New("it has too many newer records")

// recentRecords indexes what a topic has got since a time. It covers all partitions, because a redrive may choose another.
type recentRecords struct {
	topic string
	logs  logReader

	since, readAt time.Time // the index covers the time between them; readAt is when the last read began
	partitions    []*partitionLog
	next          map[int32]int64         // by partition: the offset at which to go on reading
	latest        map[uint64]recentRecord // the index: the newest record for each recordHash; nil until the first rewind
	incomplete    error                   // why the index lacks records; once it is set, nothing more is read
}

// recentRecord is a record's position, and its timestamp in Unix milliseconds.
type recentRecord struct{ partition, offset, millis int64 }

func recordHash(key, value []byte) uint64 {
	return maphash.Comparable(hashSeed, [2]uint64{maphash.Bytes(hashSeed, key), maphash.Bytes(hashSeed, value)})
}

// repeats reports whether the topic got this record again, after its dead letter was written. failedAt is the dead
// letter's timestamp, and original is the position of the record that failed.
func (t *recentRecords) repeats(key, value []byte, failedAt time.Time, original dlqformat.KafkaSource) bool {
	r, found := t.latest[recordHash(key, value)]
	switch {
	case !found:
		return false
	case original.Topic == "" || original.Offset < 0 || original.Partition < 0:
		// Without a position, a record with the same time could be the original: a dead letter may keep its timestamp.
		return !failedAt.IsZero() && r.millis > failedAt.UnixMilli()
	}
	// The position tells the original from a repeat, so here an equal time counts too.
	isOriginalOrEarlier := r.partition == original.Partition && r.offset <= original.Offset
	return r.millis >= failedAt.UnixMilli() && !isOriginalOrEarlier
}

// cover reads what the index lacks of the time between from and to. If it fails or reaches a bound, it sets
// t.incomplete.
func (t *recentRecords) cover(ctx context.Context, from, to time.Time) {
	mustRewind := t.latest == nil || from.Before(t.since)
	mustReadOn := t.readAt.Before(to)
	lacksRecords := mustRewind || mustReadOn
	if t.incomplete != nil || !lacksRecords {
		return
	}
	ctx, cancel := context.WithTimeoutCause(ctx, recentTimeout, errTooManyRecent)
	defer cancel()
	if mustRewind {
		t.incomplete = t.rewind(ctx, from)
	}
	t.readAt = time.Now()
	if t.incomplete == nil {
		t.incomplete = t.read(ctx)
	}
}

// rewind makes the next read start at the time to, or earlier.
func (t *recentRecords) rewind(ctx context.Context, to time.Time) (err error) {
	if t.latest == nil {
		t.latest = map[uint64]recentRecord{}
	} else {
		// Go back half as far again (3 hours for 2), so that ever older dead letters do not cost a read each. Abs keeps
		// the direction if to is in the future.
		to = to.Add(-time.Since(to).Abs() / 2)
	}
	t.since = to
	t.partitions, err = t.logs.list(ctx, t.topic)
	if err != nil {
		return err
	}
	infos, err := t.logs.cluster.locateTopics(ctx, t.topic) // one for each name, with an error of its own
	if err != nil {
		return err
	}
	// Kafka gives negative timestamps special meanings, such as "the latest offset".
	t.next, err = t.logs.offsetsAt(ctx, infos[0], max(to.UnixMilli(), 0))
	return cmp.Or(infos[0].err, err)
}

// read indexes the records from t.next to the end of each partition.
func (t *recentRecords) read(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	for _, p := range t.partitions {
		next := t.next[p.partition]
		if next < 0 { // Kafka's answer in rewind if the partition has nothing that recent, so start at its end
			next = p.to
		}
		err := t.logs.readToEnd(ctx, p, &next, func(r *kgo.Record) { // advances next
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

// add indexes r, unless an earlier replay by Holdfast has published it. That replay removed the dead letter which it
// sent. So r is no redrive of a dead letter that still waits, even if key and value are equal.
func (t *recentRecords) add(partition int32, r *kgo.Record) {
	if slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == broker.HeaderReplayID }) {
		return
	}
	hash := recordHash(r.Key, r.Value)
	if millis := r.Timestamp.UnixMilli(); millis >= t.latest[hash].millis {
		t.latest[hash] = recentRecord{partition: int64(partition), offset: r.Offset, millis: millis}
	}
}
