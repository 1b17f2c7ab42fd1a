package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// Before Holdfast replays dead letters to a target, it checks what could go wrong. This file gathers the facts for that
// check: about the target, and about each message.
//
// A target is a topic, or a queue TOPIC/GROUP. The copies for a queue go to the first of these that applies:
//   - the queue's retry topic, if Holdfast's consumers have read the queue;
//   - its replay topic, which is meant for that group alone, if it exists and the group is not running without it;
//   - TOPIC itself, the source, where every other group gets them too.

// commitsInterval is how often a long replay reads the offsets of other groups again.
const commitsInterval = 10 * time.Second

// DescribeTarget adds to t whether its topic is compacted, and whether the copies go to a replay topic. It adds nothing
// if they go to one of the driver's own topics. It is for Holdfast's own check before a replay.
func (b *Broker) DescribeTarget(ctx context.Context, t *queues.Target) error {
	topic, _, _ := strings.Cut(t.Name, "/")
	// Detour says that the queue has a retry topic. Only Holdfast's consumers can read a list or a pattern of topics as
	// a queue.
	toRetryTopic := (t.Detour && !t.ByExchange) || (source{topic: topic}).isMultiTopic()
	if toRetryTopic || b.names.kindOf(topic) != appTopic {
		return nil
	}
	if err := b.describeReplayTopic(ctx, t); err != nil {
		return err
	}
	topic = cmp.Or(t.ReplayTopic, topic)
	settings, err := b.cluster.topicSettings(ctx, topic)
	if err != nil {
		return &hiddenSettingsError{topic, err}
	}
	keeps := retentionOf(settings)
	t.Compacted = keeps.compacted
	if t.ReplayTopic != "" {
		// t may have come with the source's retention time as its TTL, but the copies wait in the replay topic.
		t.TTL = nil
		t.Retention = keeps.age > 0 // tells the check that TTL is the kind of limit that every topic has
		if t.Retention {
			t.TTL = &keeps.age
		}
	}
	return nil
}

// hiddenSettingsError says that the settings of a topic cannot be read, as without the grant DescribeConfigs.
type hiddenSettingsError struct {
	topic string
	cause error
}

func (e *hiddenSettingsError) Error() string {
	return fmt.Sprintf("a copy may replace a newer value if topic %s is compacted: %v", e.topic, e.cause)
}

// describeReplayTopic sets t.ReplayTopic, and may add a note for people to t.Others. If the look-up fails, it sets the
// name that the replay topic would have, because the field means that copies may go there.
func (b *Broker) describeReplayTopic(ctx context.Context, t *queues.Target) error {
	topic, group, isGroup := strings.Cut(t.Name, "/")
	if !isGroup || t.ByExchange { // ByExchange: the copies go to the topic itself, as their producer sent them
		return nil
	}
	src := source{topic, group}
	route, err := b.cluster.findReplayRoute(ctx, src)
	t.ReplayTopic = route.topic
	if err != nil {
		t.ReplayTopic = src.replayTopic()
		return err
	}
	groupReadsIt := route.topic != "" && route.unread == "" // unread says why a copy there might never be read
	othersGetCopies := t.Fanout != ""                       // Fanout names them
	if groupReadsIt && !othersGetCopies {
		t.Others = append(slices.Clip(t.Others), "copies go to its replay topic "+route.topic+", and not to the other groups of "+topic)
	}
	return nil
}

// DescribeBacklog adds retention.bytes of its topic to t. It is for Holdfast's own check before a queue's consumers are
// paused, because the records that pile up meanwhile could be deleted at that limit.
func (b *Broker) DescribeBacklog(ctx context.Context, t *queues.Target) error {
	topic, _, _ := strings.Cut(t.Name, "/")
	if (source{topic: topic}).isMultiTopic() {
		t.Others = append(t.Others, "retention.bytes of its topics was not read")
		return nil
	}
	settings, err := b.cluster.topicSettings(ctx, topic)
	if limit := retentionOf(settings).bytes; limit > 0 { // 0 is no limit, or an error
		t.MaxBytes = &limit
	}
	return err
}

// InspectMessages returns a function that fills in the facts about each message of one replay. It is for Holdfast's own
// check.
func (b *Broker) InspectMessages() queues.InspectFunc {
	i := &copyInspector{broker: b, copies: copyBuilder{broker: b}, compacted: map[string]*compactedTopic{}, sources: map[string]*recentRecords{}}
	order := newOrderCheck(b)
	return func(ctx context.Context, m *broker.Stored, to broker.Target, facts *queues.Message) (err error) {
		if to.Queue != "" && to.Queue == m.Queue { // m only goes back to the dead-letter or parked topic that it is from
			return nil
		}
		facts.Rehashed = i.rehashed(ctx, m, to)
		facts.ReadBy, err = i.readBy(ctx, m)
		if facts.ReadBy != "" {
			i.lookForRedrive(ctx, m, to, facts)
		}
		if err == nil {
			facts.Superseded, err = i.superseded(ctx, m, to)
		}
		if hidden, isHidden := errors.AsType[*hiddenSettingsError](err); isHidden {
			facts.Unknown, err = hidden.Error(), nil
		}
		if err == nil && !facts.Superseded {
			facts.Passed, err = order.passed(ctx, m, to, facts.FailedBehind)
		}
		return err
	}
}

// copyInspector finds the facts about the messages of one replay, and caches what it has looked up.
type copyInspector struct {
	broker    *Broker
	copies    copyBuilder                // only used to find the topic for a target
	compacted map[string]*compactedTopic // by name; nil for a topic that is not compacted
	sources   map[string]*recentRecords  // by name: what each source topic has got lately, for lookForRedrive

	commits   map[string]kadm.OffsetResponses // the offsets of all groups, by group
	groups    []string                        // the keys of commits, sorted so that readBy always names the same group
	commitsAt time.Time                       // when commits was read
}

// readBy returns a group that has committed past m in its dead-letter topic, or "".
func (i *copyInspector) readBy(ctx context.Context, m *broker.Stored) (string, error) {
	// at is where Holdfast first read the record. That is its place in the dead-letter topic (m.Queue) if another
	// library has put it there, but a place in another topic, usually the source, if Holdfast has parked it.
	at := dlqformat.KafkaPosition(m.Message.Headers)
	if at.Topic == "" || at.Topic != m.Queue {
		return "", nil
	}
	if time.Since(i.commitsAt) > commitsInterval {
		commits, err := i.broker.cluster.allCommits(ctx)
		if err != nil {
			return "", err
		}
		i.commits = commits
		i.groups = slices.Sorted(maps.Keys(commits))
		i.commitsAt = time.Now()
	}
	for _, group := range i.groups {
		if commit, ok := i.commits[group].Lookup(at.Topic, int32(at.Partition)); ok && commit.At > at.Offset {
			return group, nil
		}
	}
	return "", nil
}

// lookForRedrive notes in facts whether another tool has already published m to its source topic again (a redrive). The
// suspect is the group facts.ReadBy. That it has read m is no proof, because most readers of dead letters only log,
// alert or archive. If no such record is found, facts.SourceSearch tells people how the search has ended.
func (i *copyInspector) lookForRedrive(ctx context.Context, m *broker.Stored, to broker.Target, facts *queues.Message) {
	original := failedRecordOf(m.Message)
	// If the dead letter does not name its source, take the replay's target. Exchange is a topic.
	topic, _, _ := strings.Cut(cmp.Or(original.Topic, to.Queue, to.Exchange), "/")
	if i.sources[topic] == nil {
		i.sources[topic] = &recentRecords{topic: topic, logs: i.broker.logs}
	}
	recent := i.sources[topic]
	// Read the source from the dead letter's time until readBy saw the commit: a tool publishes before it commits.
	recent.cover(ctx, m.Message.Timestamp, i.commitsAt)
	switch {
	case recent.repeats(keyOfCopy(m, to), m.FreshBody(), m.Message.Timestamp, original): // FreshBody is the copy's value
		facts.RedrivenBy = facts.ReadBy
	case recent.incomplete != nil:
		facts.SourceSearch = fmt.Sprintf("topic %s was not searched to its end for copies (%v)", topic, recent.incomplete)
	default:
		facts.SourceSearch = "topic " + topic + " has no later copy of those that this sends"
	}
}

// keyOfCopy returns the key that the copy of m will have: the target's if it sets one, or else m's own. nil is no key.
func keyOfCopy(m *broker.Stored, target broker.Target) []byte {
	if target.Key != "" {
		return keyBytes(target.Key)
	}
	return Key(m.Message)
}

// rehashed reports whether the default partitioner will choose the copy's partition from its key, because the original
// partition cannot be kept and the user has not set Config.Partitioner. That is a risk: the topic's producers may hash
// keys differently, and the copy would then be apart from the other records of its key.
func (i *copyInspector) rehashed(ctx context.Context, m *broker.Stored, target broker.Target) bool {
	if i.broker.cluster.conf.Partitioner != "" || keyOfCopy(m, target) == nil {
		return false
	}
	to, err := i.copies.resolve(ctx, target)
	isSourceTopic := to.kind == appTopic && to.replayOf == "" // a retry or replay topic has no producers to agree with
	if err != nil || !isSourceTopic || len(to.partitions) < 2 {
		return false
	}
	_, kept := to.partitionFor(firstPartition(m.Message, restoreRecord(m), target))
	return !kept
}

// superseded reports whether the target is compacted, and has a newer value or a tombstone for the key of m.
func (i *copyInspector) superseded(ctx context.Context, m *broker.Stored, target broker.Target) (bool, error) {
	key := keyOfCopy(m, target)
	to, err := i.copies.resolve(ctx, target)
	wrongTarget := broker.Permanent(err) || isAny(err, broker.ErrUnrouted) // publishing the copy will report that
	// Compaction goes by key. In the driver's own topics each copy gets a unique one, so it replaces nothing.
	if key == nil || wrongTarget || to.kind != appTopic {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	topic, known := i.compacted[to.name]
	if !known {
		topic, err = i.broker.logs.openCompacted(ctx, to.name)
		if err != nil {
			return false, err
		}
		i.compacted[to.name] = topic
	}
	if topic == nil {
		return false, nil
	}
	if topic.hidden != nil {
		return false, topic.hidden
	}
	original := dlqformat.KafkaPosition(m.Message.Headers) // where Holdfast first read it
	if original.Topic != to.name {
		// That was elsewhere, as in a dead-letter topic. So ask the headers of the library that put it there.
		original = failedRecordOf(m.Message)
	}
	return topic.hasNewer(ctx, key, m.FreshBody(), original)
}

// If the topic of a replay is compacted, and has got a newer value or a tombstone for a record's key meanwhile, the
// copy would replace it. This section finds that out before the replay.

// latestInterval is how long a replay relies on what it has read of a compacted topic. A longer time saves fetches, but
// misses more of the values that arrive during the replay.
const latestInterval = 250 * time.Millisecond

// hashSeed is for the indexes of records, which stay within this process.
var hashSeed = maphash.MakeSeed()

// compactedTopic knows the latest record of each key. Kafka cannot look a key up, so it reads the partitions.
type compactedTopic struct {
	hidden *hiddenSettingsError // if it is set, the topic may not be compacted, and the other fields are empty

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

// openCompacted prepares to look up the keys of a topic. It returns nil if the topic is not compacted. A missing topic
// counts as not compacted, because publishing the copy will report it.
func (l logReader) openCompacted(ctx context.Context, name string) (*compactedTopic, error) {
	settings, err := l.cluster.topicSettings(ctx, name)
	if errors.Is(err, broker.ErrPermission) {
		return &compactedTopic{hidden: &hiddenSettingsError{name, err}}, nil
	}
	if err != nil && !errors.Is(err, broker.ErrMissing) {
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

// Another tool may already have redriven a dead letter, that is, published it to its source topic again. A replay would
// then repeat it. So before a replay, this section searches the source topic for a later record with the same key and
// value.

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
