package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
)

// Kafka cannot delete one record, so this file hides the records that an operator has replayed, discarded or stored.
// The driver's parked and hold topics are compacted, and there a tombstone does it. For any other topic a mark does: a
// record in the driver's marks topic that lists removed offsets.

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
	notes  map[string]note // the owner's last note about each record, by its position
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
	if n, isNote := readNote(r); isNote && (n.kind == noteRetry || n.kind == noteHold) {
		n.raw = cloneRecord(r)
		x.notes[n.position] = n
	}
	x.next = r.Offset + 1
}

// loadNotes returns the notes in a partition of a hold topic.
func (s *removalStore) loadNotes(ctx context.Context, p *partitionLog) ([]note, error) {
	if err := s.loadTombstones(ctx, p); err != nil {
		return nil, err
	}
	x := s.indexOf(p)
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Collect(maps.Values(x.notes)), nil
}

// forgetNotes frees the notes of settled records.
func (s *removalStore) forgetNotes(p *partitionLog, settled []note) {
	x := s.indexOf(p)
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, n := range settled {
		if x.notes[n.position].raw == n.raw {
			delete(x.notes, n.position)
		}
	}
}

func (s *removalStore) indexOf(p *partitionLog) *tombstoneIndex {
	cached, _ := s.tombstones.LoadOrStore(p.logID, new(tombstoneIndex))
	x, _ := cached.(*tombstoneIndex)
	return x
}

// loadTombstones brings the index of a compacted partition up to date, and sets p.gone from it.
func (s *removalStore) loadTombstones(ctx context.Context, p *partitionLog) error {
	x := s.indexOf(p)
	x.mu.Lock()
	defer x.mu.Unlock()
	if time.Since(x.readAt) > maxIndexAge {
		x.next = 0
		x.live = map[string]int64{}
		x.notes = map[string]note{}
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
	if len(q.inPlace) > 0 { // those can be woken, even in a retry topic whose copies must stay
		return b.checkNotes(ctx, q)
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

// Marks lie in a compacted topic of the driver's. Later scans hide the offsets that they list.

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

// A mark's key has the id of the topic whose offsets it hides. Some servers have no topic ids, so the marks of a
// deleted topic would hide the records of a new one with its name. There, a mark's value identifies one removed record,
// as OFFSET@TIMESTAMP. If the topic has another record at that offset, or does not reach it, its marks are stale.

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

// When a service goes back from Holdfast to another client, copies may be left in its retry topic. The group's new
// members do not read that topic, and Kafka lets nobody else commit for them. So an operator removes such copies as
// from a dead-letter topic, with marks.

// retryBacklog returns the copies in a retry topic that its group has not settled, and that no operator has removed.
func (b *Broker) retryBacklog(ctx context.Context, topic string, logs []*partitionLog) (*backlog, error) {
	q := &backlog{queue: topic, logs: logs}
	if !slices.ContainsFunc(logs, func(p *partitionLog) bool { return p.from < p.to }) {
		return q, nil
	}
	src, known, err := b.sourceOfRetries(ctx, topic, logs)
	if err != nil || !known {
		return q, err
	}
	commits, err := b.cluster.groupOffsets(ctx, src.group)
	if err != nil {
		return nil, err
	}
	members, err := b.cluster.describeMembers(ctx, src.group)
	if err != nil {
		return nil, err
	}
	q.abandoned = !members.include(topic)
	if q.abandoned { // a consumer ignores marks, so they count only while there is none
		err = b.removals.marks.load(ctx, logs)
	}
	// This backlog only serves to add what the group's commits have settled to each p.gone.
	settled := backlog{group: &sourceInfo{source: src, commits: commits}, noRetryReader: q.abandoned}
	q.willRun = !q.abandoned || len(members) == 0
	for _, p := range logs {
		settled.applyLedger(p)
	}
	return q, err
}

// sourceOfRetries finds the queue to which a retry topic belongs. If the topic's name has a hash, it reads the queue
// from the copies.
func (b *Broker) sourceOfRetries(ctx context.Context, topic string, logs []*partitionLog) (src source, known bool, err error) {
	if src, known := b.names.sourceOfOwn(topic); known {
		return src, true, nil
	}
	for r, err := range b.logs.waitingIn(ctx, logs...) {
		if err != nil {
			return src, false, err
		}
		src, err := parseSource(r.stored(topic).Message.Origin.Queue)
		for _, src := range []source{src, src.wholeGroup()} {
			if err == nil && b.names.topic(src, retryTopic) == topic {
				return src, true, nil
			}
		}
	}
	return src, false, nil
}

// trimRetries deletes the removed copies at the start of each partition. If it fails, or if a copy before them stays,
// they run a second time should Holdfast's consumers come back.
func (b *Broker) trimRetries(ctx context.Context, topic string) {
	q, err := b.backlogOf(ctx, topic)
	if err != nil || !q.abandoned {
		return
	}
	var below kadm.Offsets
	for _, p := range q.logs {
		below.AddOffset(topic, p.partition, min(p.gone.skip(p.from), p.to), noLeaderEpoch)
	}
	ctx, cancel := b.cluster.callContext(ctx)
	defer cancel()
	_, _ = b.cluster.admin.DeleteRecords(ctx, below) // it needs Delete, which is optional
}

// offsetRange includes from and excludes to.
type offsetRange struct{ from, to int64 }

// offsetSet is a sorted list of ranges that do not touch.
type offsetSet []offsetRange

// touching returns the bounds of the ranges that overlap or touch r, and their union with r.
func (s offsetSet) touching(r offsetRange) (i, j int, union offsetRange) {
	i = sort.Search(len(s), func(i int) bool { return s[i].to >= r.from })
	j = sort.Search(len(s), func(j int) bool { return s[j].from > r.to })
	if i < j {
		r = offsetRange{min(r.from, s[i].from), max(r.to, s[j-1].to)}
	}
	return i, j, r
}

func (s *offsetSet) add(from, to int64) {
	if from < to {
		i, j, union := s.touching(offsetRange{from, to})
		*s = slices.Replace(*s, i, j, union)
	}
}

// skip returns the first offset, from this one on, that is not in the set.
func (s offsetSet) skip(offset int64) int64 {
	_, _, union := s.touching(offsetRange{offset, offset})
	return union.to
}

// missing counts the offsets of r that are not in the set.
func (s offsetSet) missing(r offsetRange) int64 {
	n := max(r.to-r.from, 0)
	for _, in := range s {
		n -= max(min(in.to, r.to)-max(in.from, r.from), 0)
	}
	return n
}
