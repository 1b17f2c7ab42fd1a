package kafka

// Kafka cannot delete one record, so this file hides the records that an operator has replayed, discarded or stored.
// The driver's parked and hold topics are compacted, and there a tombstone does it. For any other topic a mark does: a
// record in the driver's marks topic that lists removed offsets.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
)

// maxIndexAge is how long a tombstoneIndex or a markIndex may go without an update before it is built anew. It is far
// below delete.retention.ms, after which Kafka cleans up a tombstone, so that an update could miss it.
const maxIndexAge = 10 * time.Minute

// removalStore removes records, and remembers which are gone, so that each scan reads only what is new.
type removalStore struct {
	cluster    *cluster
	logs       logReader
	producer   *producer
	marks      *markStore
	tombstones sync.Map // a *tombstoneIndex by logID
}

// tombstoneIndex says which offsets of a compacted partition have no live record.
type tombstoneIndex struct {
	mu     sync.Mutex
	readAt time.Time        // when it was last brought up to date; zero before the first time
	next   int64            // the offset at which to go on reading
	live   map[string]int64 // the offset of the latest record of each key, unless that is a tombstone
	gone   offsetSet
}

// enter applies the next record of the partition, which replaces any earlier record of its key. Offsets between the
// previous record and r are gone too, as after compaction.
func (x *tombstoneIndex) enter(r *kgo.Record) {
	x.gone.add(x.next, r.Offset)
	if earlier, ok := x.live[string(r.Key)]; ok {
		x.gone.add(earlier, earlier+1)
		delete(x.live, string(r.Key))
	}
	if r.Value == nil { // a tombstone is no message either
		x.gone.add(r.Offset, r.Offset+1)
	} else {
		x.live[string(r.Key)] = r.Offset
	}
	x.next = r.Offset + 1
}

// loadTombstones brings the index of a compacted partition up to date, and sets p.gone from it.
func (s *removalStore) loadTombstones(ctx context.Context, p *partitionLog) error {
	cached, _ := s.tombstones.LoadOrStore(p.logID, new(tombstoneIndex))
	x, _ := cached.(*tombstoneIndex)
	x.mu.Lock()
	defer x.mu.Unlock()
	if time.Since(x.readAt) > maxIndexAge {
		x.next = 0
		x.live = map[string]int64{}
		x.gone = nil
	}
	// enter moves x.next past each record. The reader has its own position, which also passes offsets without a record
	// at the end. Those are gone too.
	position := x.next
	err := s.logs.readToEnd(ctx, p, &position, x.enter)
	x.gone.add(x.next, position)
	x.next = position
	p.gone = slices.Clone(x.gone)
	if err == nil {
		x.readAt = time.Now()
	}
	return err
}

// load sets the removed offsets (gone) of partitions of one topic. They come from the marks for an application's topic,
// and from the tombstones for a parked or hold topic. Those of a retry topic depend on its group, and are left to
// retryBacklog.
func (s *removalStore) load(ctx context.Context, logs []*partitionLog) (err error) {
	for _, p := range logs {
		if p.kind == appTopic {
			return s.marks.load(ctx, logs) // all logs are of this kind, and one call does them all
		}
		if p.kind != retryTopic && err == nil {
			err = s.loadTombstones(ctx, p)
		}
	}
	return err
}

// CheckRemoval reports why no record could be removed from queue, for Holdfast's own check before a replay or a
// discard.
func (b *Broker) CheckRemoval(ctx context.Context, queue string) error {
	q, err := b.backlogOf(ctx, queue)
	if err != nil {
		return err
	}
	return b.removals.check(ctx, q)
}

// check fails if no record of q could be removed. It creates nothing. A backlog is the waiting records of a topic, or
// those that a consumer group has not settled yet.
func (s *removalStore) check(ctx context.Context, q *backlog) error {
	switch kind := s.cluster.names.kindOf(q.queue); {
	case q.group != nil: // the backlog of a group, TOPIC/GROUP
		return unsupported("only its consumers can take records out of %s", q.queue)
	case kind == retryTopic && !q.abandoned: // its group may still read it
		return unsupported("only its consumers can take records out of %s while they may be running", q.queue)
	case kind == appTopic, kind == retryTopic: // marks remove their records, and need no grant on the topic itself
		return nil
	}
	// This is a parked or hold topic, to which tombstones must be written.
	info, err := s.cluster.describeTopic(ctx, q.queue)
	return cmp.Or(err, info.checkGranted(kmsg.ACLOperationWrite))
}

// prepare checks that records of q can be removed, and creates the marks topic if q needs it. Call it before the first
// record is replayed or stored, or that record could end up in both places.
func (s *removalStore) prepare(ctx context.Context, q *backlog) error {
	if err := s.check(ctx, q); err != nil {
		return err
	}
	if kind := s.cluster.names.kindOf(q.queue); kind == appTopic || kind == retryTopic {
		return s.marks.prepare(ctx)
	}
	return nil
}

// checkGranted returns an error if this user lacks any of the operations, with the command that grants them.
func (t topicInfo) checkGranted(operations ...kmsg.ACLOperation) error {
	var missing []string
	for _, op := range operations {
		// If the user may not even describe the topic, its grants are unknown, and all count as missing.
		if isDenied(t.err) || !t.allows(op) {
			missing = append(missing, operationNames[op])
		}
	}
	if missing == nil {
		return nil
	}
	return &setupError{fmt.Errorf("kafka: grant %s on topic %s: %w", strings.Join(missing, " and "), t.name, broker.ErrPermission), []string{grantCommand("topic", t.name, missing...)}}
}

var operationNames = map[kmsg.ACLOperation]string{kmsg.ACLOperationRead: "Read", kmsg.ACLOperationWrite: "Write"}

// remove removes records of one topic: with marks from an application's topic or a retry topic, and with tombstones
// from any other.
func (s *removalStore) remove(records []waitingRecord) error {
	if len(records) > 0 && (records[0].log.kind == appTopic || records[0].log.kind == retryTopic) {
		return s.marks.markRemoved(records)
	}
	tombstones := make([]*kgo.Record, len(records))
	for i, r := range records {
		tombstones[i] = tombstoneFor(r.Record)
	}
	return s.producer.sendAll(tombstones)
}
