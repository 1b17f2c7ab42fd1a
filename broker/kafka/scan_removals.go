package kafka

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

// Kafka cannot delete one record. In a parked topic or a hold topic, a tombstone removes it. For anybody else's topic, a
// mark in a topic of Holdfast does: see scan_marks.go.

// maxIndexAge is far below delete.retention.ms, after which a reader could miss a tombstone.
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
	readAt time.Time
	next   int64
	live   map[string]int64 // offsets by key
	gone   offsetSet
}

func (x *tombstoneIndex) enter(r *kgo.Record) {
	x.gone.add(x.next, r.Offset)
	if earlier, ok := x.live[string(r.Key)]; ok {
		x.gone.add(earlier, earlier+1)
		delete(x.live, string(r.Key))
	}
	if r.Value == nil {
		x.gone.add(r.Offset, r.Offset+1)
	} else {
		x.live[string(r.Key)] = r.Offset
	}
	x.next = r.Offset + 1
}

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
	next := x.next
	err := s.logs.readToEnd(ctx, p, &next, x.enter)
	x.gone.add(x.next, next)
	x.next = next
	p.gone = slices.Clone(x.gone)
	if err == nil {
		x.readAt = time.Now()
	}
	return err
}

// load finds out what is gone from partitions of one topic.
func (s *removalStore) load(ctx context.Context, logs []*partitionLog) (err error) {
	for _, p := range logs {
		if p.kind == foreignTopic {
			return s.marks.load(ctx, logs)
		}
		if p.kind != retryTopic && err == nil {
			err = s.loadTombstones(ctx, p)
		}
	}
	return err
}

// CheckRemoval is for Holdfast's own check before a move.
func (b *Broker) CheckRemoval(ctx context.Context, queue string) error {
	q, err := b.backlogOf(ctx, queue)
	if err != nil {
		return err
	}
	return b.removals.check(ctx, q)
}

// check fails if no record of q could be removed. It creates nothing.
func (s *removalStore) check(ctx context.Context, q *backlog) error {
	switch kind := s.cluster.names.kindOf(q.queue); {
	case q.group != nil:
		return unsupported("only its consumers can take records out of %s", q.queue)
	case kind == retryTopic && !q.abandoned:
		return unsupported("only its consumers can take records out of %s while they may be running", q.queue)
	case kind == foreignTopic, kind == retryTopic:
		return nil
	}
	info, err := s.cluster.describeTopic(ctx, q.queue)
	return cmp.Or(err, info.needs(kmsg.ACLOperationWrite))
}

// prepare fails before the first copy if its original could not be removed.
func (s *removalStore) prepare(ctx context.Context, q *backlog) error {
	if err := s.check(ctx, q); err != nil {
		return err
	}
	if kind := s.cluster.names.kindOf(q.queue); kind == foreignTopic || kind == retryTopic {
		return s.marks.prepare(ctx)
	}
	return nil
}

// needs returns an error with the command that grants the missing operations.
func (t topicInfo) needs(operations ...kmsg.ACLOperation) error {
	var missing []string
	for _, op := range operations {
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

// remove removes records of one topic.
func (s *removalStore) remove(records []waitingRecord) error {
	if len(records) > 0 && (records[0].log.kind == foreignTopic || records[0].log.kind == retryTopic) {
		return s.marks.markRemoved(records)
	}
	tombstones := make([]*kgo.Record, len(records))
	for i, r := range records {
		tombstones[i] = removal(r.Record)
	}
	return s.producer.sendAll(tombstones)
}
