package kafka

// Marks lie in a compacted topic of the driver's. Later scans hide the offsets that they list.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
)

// The keys in the topic <namespace>.marks. A mark is in force until a tombstone (a record without a value) has its key:
//
//	drained TOPIC                                a failure store (a database) takes its records
//	removed TOPIC TOPIC-ID PARTITION FROM TO     these offsets were replayed, discarded or stored
//
// TOPIC-ID is in hexadecimal, and TO is exclusive. A range is only ever replaced by a wider one, under another key. So
// writers need no lock.
const (
	drainedMark = "drained "
	removedMark = "removed %s %x %d %d %d"
)

// What a record in the marks topic does to its mark.
const (
	setMark    = true
	deleteMark = false
)

// markStore reads and writes the marks topic.
type markStore struct {
	cluster  *cluster
	logs     logReader
	producer *producer
	index    markIndex
}

// markIndex is the content of the marks topic. It is kept between scans, so that each reads only the new marks. A logID
// names a partition, with the id of its topic.
type markIndex struct {
	mu      sync.Mutex
	readAt  time.Time       // when it was last brought up to date
	log     logID           // of the marks topic itself
	next    int64           // the offset at which to go on reading it
	flags   map[string]bool // the keys that are no ranges, such as drainedMark
	removed map[logID]offsetSet

	// These are for servers without topic ids, where the marks of a deleted topic would hide the records of a new one
	// with its name. To tell the two apart, a mark's value has the offset and the timestamp of a removed record (a
	// recordIdentity). See [timedMarks].
	timed map[logID]timedMarks // the marks with those values, from which removed is computed
	stale map[logID][]string   // the keys of marks that belong to a deleted topic of the same name
}

func (x *markIndex) reset(log logID) {
	x.log = log
	x.next = 0
	x.flags = map[string]bool{}
	x.removed = map[logID]offsetSet{}
	x.timed = map[logID]timedMarks{}
	x.stale = map[logID][]string{}
}

// marksTopic describes the marks topic. It begins a segment every four hours (14400000 ms), because Kafka never
// compacts the newest one.
func (n names) marksTopic() topicSpec {
	return topicSpec{name: n.build("marks"), partitions: 1, settings: map[string]string{settingCleanup: "compact", settingSegmentTime: "14400000"}}
}

// mark returns the record that sets a mark if inForce is true, and otherwise its tombstone.
func (m *markStore) mark(key string, inForce bool) *kgo.Record {
	r := &kgo.Record{Topic: m.cluster.names.build("marks"), Key: []byte(key)}
	if inForce {
		r.Value = []byte("1") // any value will do; the key says it all
	}
	return r
}

// enter applies a record of the marks topic to x. The tombstone of a range of a topic with an id changes nothing,
// because a wider range has replaced it.
func (x *markIndex) enter(r *kgo.Record) {
	var log logID
	var id []byte
	var from, to int64
	_, err := fmt.Sscanf(string(r.Key), removedMark, &log.topic, &id, &log.partition, &from, &to)
	isRange := err == nil
	copy(log.topicID[:], id)
	switch {
	case isRange && !log.hasTopicID(): // enterTimed also handles its tombstone
		x.enterTimed(log, offsetRange{from, to}, r)
	case r.Value == nil: // a tombstone
		delete(x.flags, string(r.Key))
	case !isRange:
		x.flags[string(r.Key)] = true
	default:
		set := x.removed[log]
		set.add(from, to)
		x.removed[log] = set
	}
}

// read brings the index up to date, and calls visit with it, under its lock. If the marks topic is missing, there are
// no marks, and visit is not called.
func (m *markStore) read(ctx context.Context, visit func(*markIndex)) error {
	logs, err := m.logs.list(ctx, m.cluster.names.marksTopic().name)
	if errors.Is(err, broker.ErrMissing) {
		return nil
	} else if len(logs) == 0 { // as after any other error; otherwise logs has the topic's only partition
		return err
	}
	x := &m.index
	x.mu.Lock()
	defer x.mu.Unlock()
	// Start over if the marks topic was made anew, or if Kafka may have cleaned up tombstones that the index has not seen.
	if x.log != logs[0].logID || time.Since(x.readAt) > maxIndexAge {
		x.reset(logs[0].logID)
	}
	if err := m.logs.readToEnd(ctx, logs[0], &x.next, x.enter); err != nil {
		return err
	}
	x.readAt = time.Now()
	visit(x)
	return nil
}

// load sets the removed offsets (gone) of each of logs. A user who may not read the marks sees all records, and cannot
// replay them, because prepare fails.
func (m *markStore) load(ctx context.Context, logs []*partitionLog) error {
	err := m.read(ctx, func(x *markIndex) {
		for _, p := range logs {
			p.gone = slices.Clone(x.removed[p.logID])
			delete(x.stale, p.logID) // forgetStale decides this anew
		}
	})
	for _, p := range logs {
		if err == nil && !p.hasTopicID() {
			err = m.forgetStale(ctx, p) // clears p.gone again if the marks are those of a deleted topic
		}
	}
	if isDenied(err) {
		return nil
	}
	return err
}

// prepare creates the marks topic if it is missing, and checks that this user may read and write it.
func (m *markStore) prepare(ctx context.Context) error {
	spec := m.cluster.names.marksTopic()
	info, err := m.cluster.ensureShared(ctx, spec)
	// A setupError has the commands with which an administrator can fix it. Add them to a denial that has none yet.
	if isDenied(err) && !errors.As(err, new(*setupError)) {
		return &setupError{err, append(createCommands([]topicSpec{m.cluster.replicated(ctx, spec)}), grantCommand("topic", spec.name, "Read", "Write"))}
	} else if err != nil {
		return err
	}
	return info.checkGranted(kmsg.ACLOperationRead, kmsg.ACLOperationWrite)
}

// markRemoved notes records as removed. It writes their ranges, joined with their neighbours, and then deletes the
// neighbours' marks.
func (m *markStore) markRemoved(records []waitingRecord) error {
	if err := m.deleteStale(); err != nil { // first, or the new ranges would be joined with those of a deleted topic
		return err
	}
	// For each partition: its removed offsets without and with records, and its removed record with the highest offset.
	before, after := map[logID]offsetSet{}, map[logID]*offsetSet{}
	identities := map[logID]recordIdentity{}
	x := &m.index
	x.mu.Lock()
	for _, r := range records {
		id := r.log.logID
		if after[id] == nil {
			before[id] = slices.Clone(x.removed[id])
			after[id] = new(slices.Clone(x.removed[id]))
			// Retention has deleted all records before r.log.from. One range over them replaces all their marks.
			after[id].add(0, r.log.from)
			identities[id] = x.timed[id].lastIdentity()
		}
		identities[id] = identities[id].orLater(recordIdentity{r.Offset, r.Timestamp.UnixMilli()})
		// The range also covers any offsets without a record just before r, so that it can join its neighbour.
		after[id].add(r.gapFrom, r.Offset+1)
	}
	x.mu.Unlock()
	var added, replaced []*kgo.Record
	for id := range after {
		for _, mark := range m.rangeMarks(id, *after[id], before[id], setMark) {
			if !id.hasTopicID() {
				mark.Value = identities[id].value()
			}
			added = append(added, mark)
		}
		replaced = append(replaced, m.rangeMarks(id, before[id], *after[id], deleteMark)...)
	}
	if err := m.producer.sendAll(added); err != nil {
		return err
	}
	_ = m.producer.sendAll(replaced) // if this fails, the old marks only take up room
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, r := range added {
		if x.removed != nil { // otherwise the marks topic was never read
			x.enter(r)
		}
	}
	return nil
}

// rangeMarks returns a record for each range of set that except does not have exactly: a mark if inForce is true, and
// otherwise a tombstone.
func (m *markStore) rangeMarks(id logID, set, except offsetSet, inForce bool) (marks []*kgo.Record) {
	for _, r := range set {
		i, j, _ := except.touching(r) // except[i:j] overlap or touch r
		if inBoth := i != j && except[i] == r; !inBoth {
			marks = append(marks, m.mark(fmt.Sprintf(removedMark, id.topic, id.topicID, id.partition, r.from, r.to), inForce))
		}
	}
	return marks
}
