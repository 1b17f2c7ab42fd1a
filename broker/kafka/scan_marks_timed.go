package kafka

// Some servers have no topic ids, so the marks of a deleted topic would hide the records of a new one with its name. There
// a mark's value is OFFSET@TIMESTAMP of a removed record. If the topic has another record at that offset, its marks are stale.

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// timedMark is a range of a partition without an id. Marks of release be28898d have no witness.
type timedMark struct {
	offsetRange
	witness markWitness
}

type markWitness struct{ offset, timestamp int64 }

// timedMarks has the marks of one partition, by key.
type timedMarks map[string]timedMark

func (id logID) isKnown() bool { return id.topicID != [16]byte{} }

func (marks timedMarks) ranges() (set offsetSet) {
	for _, mark := range marks {
		set.add(mark.from, mark.to)
	}
	return set
}

func (marks timedMarks) lastWitness() (last markWitness) {
	for _, mark := range marks {
		last = last.orLater(mark.witness)
	}
	return last
}

func (w markWitness) orLater(other markWitness) markWitness {
	if other.timestamp > 0 && (w.timestamp == 0 || other.offset > w.offset) {
		return other
	}
	return w
}

func (w markWitness) value() []byte { return fmt.Appendf(nil, "%d@%d", w.offset, w.timestamp) }

func (x *markIndex) enterTimed(log logID, marked offsetRange, r *kgo.Record) {
	if x.timed[log] == nil {
		x.timed[log] = timedMarks{}
	}
	if r.Value == nil {
		delete(x.timed[log], string(r.Key))
	} else {
		mark := timedMark{offsetRange: marked}
		_, _ = fmt.Sscanf(string(r.Value), "%d@%d", &mark.witness.offset, &mark.witness.timestamp)
		x.timed[log][string(r.Key)] = mark
	}
	x.removed[log] = x.timed[log].ranges()
}

// forgetStale clears p.gone if the marks are those of an earlier topic.
func (m *markStore) forgetStale(ctx context.Context, p *partitionLog) error {
	x := &m.index
	x.mu.Lock()
	marks := maps.Clone(x.timed[p.logID])
	x.mu.Unlock()
	witness := marks.lastWitness()
	if witness.timestamp == 0 {
		return nil
	}
	now, err := m.logs.list(ctx, p.topic) // p may be older than the marks
	if err != nil || int(p.partition) >= len(now) {
		return err
	}
	at, err := m.logs.timeAt(ctx, now[p.partition], witness.offset)
	if witness.offset >= now[p.partition].to || !at.IsZero() && at.UnixMilli() != witness.timestamp {
		p.gone = nil
		x.mu.Lock()
		defer x.mu.Unlock()
		x.stale[p.logID] = slices.Collect(maps.Keys(marks))
	}
	return err
}

// deleteStale comes before new marks, which would otherwise be joined with the stale ones.
func (m *markStore) deleteStale() error {
	x := &m.index
	x.mu.Lock()
	defer x.mu.Unlock()
	var tombstones []*kgo.Record
	for _, keys := range x.stale {
		for _, key := range keys {
			tombstones = append(tombstones, m.mark(key, false))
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
