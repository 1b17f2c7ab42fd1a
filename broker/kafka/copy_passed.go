package kafka

// Parking a record releases its key. If later records of that key have run since, a replay would apply an old event
// after newer ones. Kafka cannot look a key up, so this file reads the source from the parked record on.
//
// A later record that has failed too has not passed it: one that waits in place, or that is parked behind it, where the
// same replay finds it next. Any other has run, or will race with the copy.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// A plan counts its refusals by their texts, so these name no record.
const (
	passedText    = "later records of its key have passed it, so its copy would run out of order"
	uncheckedText = "later records of its key may have passed it (topic %s: %v)"
	followsText   = "it follows a record of its key that later ones seem to have passed"
)

var errLogGone = errors.New("the records that followed it are deleted")

// orderCheck finds the records of one replay that later ones have passed.
type orderCheck struct {
	broker  *Broker
	topics  map[string][]*partitionLog
	sources map[partitionID]*keyOffsets
	failed  map[string]*failedRecords // by parked topic

	indexed  int   // how many records sources have
	tooLarge error // set once a bound of the search is reached; nothing more is read then

	// passedInFile has the first passed offset of each key, among the records that come from a file.
	passedInFile map[sourceKey]int64
}

type sourceKey struct {
	partitionID
	hash uint64
}

func newOrderCheck(b *Broker) *orderCheck {
	return &orderCheck{
		broker: b, topics: map[string][]*partitionLog{}, sources: map[partitionID]*keyOffsets{},
		failed: map[string]*failedRecords{}, passedInFile: map[sourceKey]int64{},
	}
}

// placeInOrder returns where m was in the order of its key. It reports false if m has no such place, or if its copy goes
// where that means nothing. The order of another library's consumer is unknown.
func (c *orderCheck) placeInOrder(m *broker.Stored, to broker.Target) (recordPosition, bool) {
	isOurs := c.broker.names.kindOf(m.Queue) == parkedTopic && m.Capture != nil && !queues.IsParkedByHand(m)
	if !isOurs || c.broker.conf.Unordered {
		return recordPosition{}, false
	}
	r := restoreRecord(m)
	at, isKnown := parsePosition(r.position)
	isSameKey := to.Key == "" || to.Key == m.Message.Origin.Key
	hasOrder := !r.isUnordered && keepsOrder(string(r.key), at.topic, m.Message.Type, r.headers)
	return at, isKnown && hasOrder && isSameKey && targetTopic(m.Message, r, to) == at.topic
}

// passed tells people why the copy of m may run out of order, or returns "". inStore may be nil.
func (c *orderCheck) passed(ctx context.Context, m *broker.Stored, to broker.Target, inStore queues.FailedBehindFunc) (string, error) {
	at, hasPlace := c.placeInOrder(m, to)
	if !hasPlace {
		return "", nil
	}
	key := sourceKey{at.partitionID, maphash.Bytes(hashSeed, Key(m.Message))}
	why, err := c.search(ctx, m, key, at.offset, inStore)
	if isMissingOrDenied(err) || isAny(err, errLogGone, errTooManyRecent) {
		why, err = fmt.Sprintf(uncheckedText, at.topic, err), nil
	}
	if err != nil || inStore != nil {
		return why, err
	}
	return c.keepFileTogether(ctx, m, key, at.offset, why)
}

// keepFileTogether is for records that were exported and removed, and so look as if they had run. Without it, an import
// would refuse all records of a key but the last, and so itself break their order.
func (c *orderCheck) keepFileTogether(ctx context.Context, m *broker.Stored, key sourceKey, offset int64, why string) (string, error) {
	first, hasPassed := c.passedInFile[key]
	if why == "" && (!hasPassed || first >= offset) {
		return "", nil
	}
	failed, err := c.failedOf(ctx, m.Queue)
	if err != nil {
		return cmp.Or(why, followsText), ignoreMissing(err)
	}
	if _, isParked := failed.parked[recordPosition{key.partitionID, offset}]; isParked {
		return why, nil
	}
	if !hasPassed {
		c.passedInFile[key] = offset
	}
	return cmp.Or(why, followsText), nil
}

// search returns passedText or "". Its error may say that the source does not show all later records.
func (c *orderCheck) search(ctx context.Context, m *broker.Stored, key sourceKey, offset int64, inStore queues.FailedBehindFunc) (string, error) {
	later, incomplete := c.laterOffsets(ctx, key, offset)
	if len(later) == 0 {
		return "", incomplete
	}
	failed, err := c.failedOf(ctx, m.Queue)
	if err != nil {
		return "", err
	}
	own := failed.parked[recordPosition{key.partitionID, offset}] // 0 if it is in a store or a file
	for _, next := range later {
		at := recordPosition{key.partitionID, next}
		if failed.inPlace[at] { // and the rest of the key waits behind that one
			return "", nil
		}
		parkedAt, isBehind := failed.parked[at]
		isBehind = isBehind && parkedAt >= own
		if !isBehind && inStore != nil {
			isBehind, err = inStore(dlqformat.KafkaSource{Topic: at.topic, Partition: int64(at.index), Offset: next})
		}
		if !isBehind {
			return passedText, err
		}
	}
	return "", incomplete
}

// keyOffsets is an index of one partition, from the offset first up to next.
type keyOffsets struct {
	log         *partitionLog
	first, next int64
	readAt      time.Time
	byKey       map[uint64][]int64 // by the key's hash
}

// laterOffsets returns the offsets of a key after offset, in order. After an error, they may not be all.
func (c *orderCheck) laterOffsets(ctx context.Context, key sourceKey, offset int64) (later []int64, err error) {
	if c.topics[key.topic] == nil {
		if c.topics[key.topic], err = c.broker.logs.list(ctx, key.topic); err != nil {
			return nil, err
		}
	}
	logs := c.topics[key.topic]
	if int(key.index) >= len(logs) {
		return nil, errLogGone
	}
	log := logs[key.index]
	from := min(max(offset+1, log.from), log.to)
	x := c.sources[key.partitionID]
	if x == nil {
		x = &keyOffsets{log: log, first: from, next: from, byKey: map[uint64][]int64{}}
		c.sources[key.partitionID] = x
	}
	err = c.cover(ctx, x, from)
	if isRecreated := offset >= x.next; err == nil && (isRecreated || offset+1 < log.from) {
		err = errLogGone
	}
	all := x.byKey[key.hash]
	slices.Sort(all)
	i, _ := slices.BinarySearch(all, offset+1)
	return all[i:], err
}

// cover reads what x lacks of its partition from an offset on. It has the bounds of the search for redriven records.
func (c *orderCheck) cover(ctx context.Context, x *keyOffsets, from int64) (err error) {
	if c.tooLarge != nil {
		return c.tooLarge
	}
	ctx, cancel := context.WithTimeoutCause(ctx, recentTimeout, errTooManyRecent)
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	add := func(r *kgo.Record) {
		// A replay's copy in the source is no later event.
		if _, isCopy := lastHeader(r.Headers, broker.HeaderReplayID); isCopy || len(r.Key) == 0 {
			return
		}
		hash := maphash.Bytes(hashSeed, r.Key)
		x.byKey[hash] = append(x.byKey[hash], r.Offset)
		if c.indexed++; c.indexed >= maxRecentRecords {
			stop(errTooManyRecent)
		}
	}
	err = x.read(ctx, c.broker.logs, from, add)
	if err != nil && errors.Is(context.Cause(ctx), errTooManyRecent) {
		c.tooLarge = errTooManyRecent
	}
	return cmp.Or(c.tooLarge, err)
}

func (x *keyOffsets) read(ctx context.Context, logs logReader, from int64, add func(*kgo.Record)) error {
	if from < x.first {
		earlier := *x.log
		earlier.offsetRange = offsetRange{from, x.first}
		for r, err := range logs.waitingIn(ctx, &earlier) {
			if err != nil {
				return err
			}
			add(r.Record)
		}
		x.first = from
	}
	if time.Since(x.readAt) <= latestInterval {
		return nil
	}
	err := logs.readToEnd(ctx, x.log, &x.next, add)
	if err == nil {
		x.readAt = time.Now()
	}
	return err
}

// failedRecords are the records of a queue's source that are parked, or wait in place.
type failedRecords struct {
	log    *partitionLog // of the parked topic
	next   int64
	readAt time.Time

	parked  map[recordPosition]int64 // the offset of each one's last copy
	copies  map[string]parkedCopy    // by the copy's key, which is all that its tombstone has
	inPlace map[recordPosition]bool
}

type parkedCopy struct {
	of     recordPosition
	offset int64
}

// failedOf returns the failed records of the queue with this parked topic.
func (c *orderCheck) failedOf(ctx context.Context, parked string) (*failedRecords, error) {
	b, f := c.broker, c.failed[parked]
	if f == nil {
		logs, err := b.logs.list(ctx, parked)
		if err != nil {
			return nil, err
		}
		f = &failedRecords{log: logs[replayPartition], parked: map[recordPosition]int64{}, copies: map[string]parkedCopy{}}
		c.failed[parked] = f
	}
	if time.Since(f.readAt) <= latestInterval {
		return f, nil
	}
	// A record leaves its place only after its copy is parked, so this order misses none.
	waiting, err := b.findInPlace(ctx, parked[:len(parked)-len(parkedTopic)]+string(holdTopic))
	if err != nil && !errors.Is(err, broker.ErrPermission) { // without the notes, such records count as having passed
		return nil, err
	}
	f.inPlace = map[recordPosition]bool{}
	for _, w := range waiting {
		f.inPlace[w.recordPosition] = true
	}
	if err := b.logs.readToEnd(ctx, f.log, &f.next, f.enter); err != nil {
		return nil, err
	}
	f.readAt = time.Now()
	return f, nil
}

// enter applies the next record of the parked topic.
func (f *failedRecords) enter(r *kgo.Record) {
	position, _ := lastHeader(r.Headers, HeaderPosition)
	if at, isCopy := parsePosition(string(position)); isCopy && r.Value != nil {
		f.parked[at], f.copies[string(r.Key)] = r.Offset, parkedCopy{at, r.Offset}
		return
	}
	// The copy of a replay can be parked again before the tombstone of its original arrives.
	if removed, isKnown := f.copies[string(r.Key)]; isKnown && f.parked[removed.of] == removed.offset {
		delete(f.parked, removed.of)
	}
	delete(f.copies, string(r.Key))
}
