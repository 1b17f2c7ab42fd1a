package kafka

// A mark's key has the id of the topic whose offsets it hides. Some servers have no topic ids, so the marks of a
// deleted topic would hide the records of a new one with its name. There, a mark's value identifies one removed record,
// as OFFSET@TIMESTAMP. If the topic has another record at that offset, or does not reach it, its marks are stale.

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// timedMark is a removed range of a topic without an id. The identity is zero in the marks of an older release
// (be28898d).
type timedMark struct {
	offsetRange
	identity recordIdentity
}

// recordIdentity tells a record from one at the same offset of a recreated topic. The timestamp is in milliseconds.
type recordIdentity struct{ offset, timestamp int64 }

// timedMarks has the marks of one partition, by key.
type timedMarks map[string]timedMark

func (id logID) hasTopicID() bool { return id.topicID != [16]byte{} }

func (marks timedMarks) ranges() (set offsetSet) {
	for _, mark := range marks {
		set.add(mark.from, mark.to)
	}
	return set
}

func (marks timedMarks) lastIdentity() (last recordIdentity) {
	for _, mark := range marks {
		last = last.orLater(mark.identity)
	}
	return last
}

// orLater returns the one with the higher offset. One without a timestamp does not count.
func (w recordIdentity) orLater(other recordIdentity) recordIdentity {
	if other.timestamp > 0 && (w.timestamp == 0 || other.offset > w.offset) {
		return other
	}
	return w
}

func (w recordIdentity) value() []byte { return fmt.Appendf(nil, "%d@%d", w.offset, w.timestamp) }

func (x *markIndex) enterTimed(log logID, marked offsetRange, r *kgo.Record) {
	if x.timed[log] == nil {
		x.timed[log] = timedMarks{}
	}
	if r.Value == nil {
		delete(x.timed[log], string(r.Key))
	} else {
		mark := timedMark{offsetRange: marked}
		_, _ = fmt.Sscanf(string(r.Value), "%d@%d", &mark.identity.offset, &mark.identity.timestamp)
		x.timed[log][string(r.Key)] = mark
	}
	x.removed[log] = x.timed[log].ranges()
}

// forgetStale clears p.gone, the removed offsets, if the marks are those of an earlier topic, and notes their keys for
// deleteStale.
func (m *markStore) forgetStale(ctx context.Context, p *partitionLog) error {
	x := &m.index
	x.mu.Lock()
	marks := maps.Clone(x.timed[p.logID])
	x.mu.Unlock()
	identity := marks.lastIdentity()
	if identity.timestamp == 0 {
		return nil
	}
	current, err := m.logs.list(ctx, p.topic) // p may be older than the marks
	if err != nil || int(p.partition) >= len(current) {
		return err
	}
	at, err := m.logs.timeAt(ctx, current[p.partition], identity.offset)
	beyondEnd := identity.offset >= current[p.partition].to
	isAnotherRecord := !at.IsZero() && at.UnixMilli() != identity.timestamp
	if beyondEnd || isAnotherRecord {
		p.gone = nil
		x.mu.Lock()
		defer x.mu.Unlock()
		x.stale[p.logID] = slices.Collect(maps.Keys(marks))
	}
	return err
}

// deleteStale deletes the stale marks. It must come before new marks are written, which would otherwise be joined with
// them.
func (m *markStore) deleteStale() error {
	x := &m.index
	x.mu.Lock()
	defer x.mu.Unlock()
	var tombstones []*kgo.Record
	for _, keys := range x.stale {
		for _, key := range keys {
			tombstones = append(tombstones, m.mark(key, deleteMark))
		}
	}
	if err := m.producer.sendAll(tombstones); err != nil {
		return err
	}
	for _, r := range tombstones {
		x.enter(r)
	}
	clear(x.stale)
	return nil
}
