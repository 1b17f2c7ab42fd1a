package kafka

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
)

// This file finds the records that wait in a topic, or for a group (the queue TOPIC/GROUP), without joining the group.
// A partitionLog is one partition, with its range of offsets, and the set of those that are "gone": removed by an
// operator, or settled (finished) by the group. Holdfast's commits carry a ledger, because records can be settled out
// of order.
//
// Holdfast's consumers also read the queue's retry topic, which has copies of failed records. These count unless they
// have a delay. Its first partition has replays, which are due at once. In others, copies wait for their delay, and may
// then be forwarded to a partition of the member that must run them. A group that reads a list of topics has one retry
// topic for all of them, that of the queue */GROUP (source.wholeGroup).

// backlog is the records that wait in a topic, or for a group.
type backlog struct {
	queue string
	logs  []*partitionLog

	inPlace []waitingInPlace // of a hold or a retry topic: the records that count as copies there

	abandoned bool // queue is the name of a retry topic that no member of its group reads
	willRun   bool // queue is the name of a retry topic, and its group has not changed to another client

	// For TOPIC/GROUP only:
	group         *sourceInfo // its topics and commits
	members       groupMembers
	isRebalancing bool
	consumers     int              // the members that read this queue's topics, or unknownConsumers
	unsettled     int              // delivered to the members, and so not waiting
	failedInPlace []waitingInPlace // held or retrying, and so not waiting
	hasRetryTopic bool
	delayed       []int32     // the partitions of the retry topic whose copies wait for their delay
	unread        string      // for people: why the members would not get retries and replays, or ""
	noRetryReader bool        // no member reads the retry topic
	replay        replayRoute // how replays reach a group that uses another client
}

func (b *Broker) backlogOf(ctx context.Context, queue string) (*backlog, error) {
	if strings.Contains(queue, "/") {
		return b.groupBacklog(ctx, queue)
	}
	logs, err := b.logs.list(ctx, queue)
	if err != nil {
		return nil, err
	}
	q := &backlog{queue: queue, logs: logs}
	if b.names.kindOf(queue) == retryTopic {
		q, err = b.retryBacklog(ctx, queue, logs)
	} else {
		err = b.removals.load(ctx, logs) // fills in what is gone
	}
	if err != nil {
		return q, err
	}
	return q, b.addInPlace(ctx, q)
}

// unknownConsumers stands for the members of a running group that cannot be described, as in [broker.SourceSurvey].
const unknownConsumers = -1

// groupBacklog finds what waits for a group: in its source topics, and as replays and due copies, but no copy that
// waits for its time.
func (b *Broker) groupBacklog(ctx context.Context, queue string) (*backlog, error) {
	src, err := parseSource(queue)
	if err != nil {
		return nil, err
	}
	group, err := b.cluster.describeQueue(ctx, src)
	if err != nil {
		return nil, err
	}
	if group.paged, err = b.logs.pagedLedgersOf(ctx, group.commits); err != nil {
		return nil, err
	}
	info, err := b.cluster.describeGroup(ctx, src.group)
	if err != nil {
		return nil, err
	}
	members := info.members
	if group.isShareGroup() { // describeGroup knows only consumer groups
		members = group.subscriber.members
	}
	q := &backlog{queue: queue, group: &group, members: members, isRebalancing: info.isRebalancing, consumers: members.countReading(group.topicNames())}
	if info.isUndescribed && !group.isShareGroup() && b.cluster.mayRunUndescribed(ctx, src.group) {
		q.consumers = unknownConsumers
	}
	for _, topic := range group.topicNames() {
		if !group.hasCommits(topic) && b.conf.Start == StartLatest {
			continue // a consumer would usually start at the topic's end, and skip these records
		}
		logs, err := b.logs.list(ctx, topic)
		if err != nil {
			return nil, err
		}
		q.logs = append(q.logs, logs...)
	}
	if err := b.addDueCopies(ctx, q); err != nil {
		return q, err
	}
	if err := b.excludeInPlace(ctx, q); err != nil {
		return q, err
	}
	return q, b.addReplayTopic(ctx, q) // where replays wait for a group that uses another client
}

// addDueCopies adds the retry partitions that have due copies to q.logs, and marks what the group has settled as gone
// in all of q.logs. It also sets q's fields about the retry topic.
func (b *Broker) addDueCopies(ctx context.Context, q *backlog) error {
	retry := b.names.topic(q.group.source, retryTopic)
	retries, err := b.logs.list(ctx, retry)
	if err != nil && !isMissingOrDenied(err) {
		return err
	}
	if listRetry := b.names.topic(q.group.wholeGroup(), retryTopic); len(retries) == 0 && q.group.hasCommits(listRetry) {
		retry = listRetry // the group reads a list; retries stays empty, since those copies count for */GROUP
	}
	q.hasRetryTopic = len(retries) > 0 || q.group.hasCommits(retry) // a commit also shows one that this user may not see
	q.noRetryReader = !q.members.include(retry)
	q.unread = q.explainUnread(retry)
	for _, p := range slices.Concat(q.logs, retries) {
		q.applyLedger(p)
	}
	for _, p := range retries {
		due, err := b.logs.hasDueCopies(ctx, p)
		if err != nil {
			return err
		}
		if due {
			q.logs = append(q.logs, p)
		} else if p.countOffsets() > 0 {
			q.delayed = append(q.delayed, p.partition)
		}
	}
	return nil
}

// explainUnread returns the value of q.unread. There is a reason if the members that read one of the group's topics all
// use another client, and so do not read the topic retry. For a group on several topics, one reader of retry is enough.
func (q *backlog) explainUnread(retry string) (why string) {
	hasRetryReader := !q.noRetryReader
	listIsRead := q.group.isMultiTopic() && hasRetryReader // other clients may read the group's other topics
	if !q.hasRetryTopic || listIsRead {
		return ""
	}
	for _, topic := range q.group.topicNames() {
		why = cmp.Or(why, q.members.unreadRetries(source{topic, q.group.group}, retry))
	}
	return why
}

// hasDueCopies reports whether a retry partition has copies that may run now. Only the consumers know which partitions
// are for their delays, so it judges by the first waiting copy. That counts as due if it has no delay header, which
// consumers remove when they forward a copy.
func (l logReader) hasDueCopies(ctx context.Context, p *partitionLog) (due bool, err error) {
	if p.partition == replayPartition {
		return true, nil
	}
	l.waitingIn(ctx, p)(func(r waitingRecord, failed error) bool {
		if failed == nil {
			_, waits := lastHeader(r.Headers, headerDelay)
			due = !waits
		} else if !isDenied(failed) { // an operator need not have Read on the retry topic
			err = failed
		}
		return false // stop after the first
	})
	return due, err
}

// countDue counts the records of a retry topic that may run now, and so belong to their group's backlog.
func (l logReader) countDue(ctx context.Context, retries []*partitionLog) (n int, err error) {
	for _, p := range retries {
		due, err := l.hasDueCopies(ctx, p)
		if err != nil {
			return 0, err
		}
		if due {
			n += int(p.countOffsets())
		}
	}
	return n, nil
}

// isMissingOrDenied reports whether a topic is missing for this user. Without a grant, Kafka does not say whether it exists.
func isMissingOrDenied(err error) bool { return isAny(err, broker.ErrMissing, broker.ErrPermission) }

// applyLedger adds to p.gone what the group has settled. If the group has members, it also adds the records that were
// delivered to them, and counts those in q.unsettled.
func (q *backlog) applyLedger(p *partitionLog) {
	commit, _ := q.group.commits.Lookup(p.topic, p.partition)
	isUnreadRetryTopic := p.kind == retryTopic && q.noRetryReader
	if isUnreadRetryTopic && lacksLedger(commit) {
		// Holdfast commits with a ledger, so somebody has reset the group's offsets. The next consumer undoes that on
		// its retry topic if it has the Delete grant, so the copies count as waiting.
		return
	}
	// Everything below l.next is gone, except the open (unsettled) records that no member is working on.
	l := q.group.ledger(p.topic, p.partition)
	p.ledger = l
	from := int64(0) // the start of the next range that is gone
	for _, o := range l.open {
		if o.deliveries > 0 && q.consumers > 0 {
			q.unsettled++
			continue
		}
		p.gone.add(from, o.offset)
		from = o.offset + 1
	}
	p.gone.add(from, l.next)
}

// waitingRecord is a record of a backlog.
type waitingRecord struct {
	*kgo.Record
	log *partitionLog

	// gapFrom is where the offsets without a record begin, if there are any just before this record, and otherwise its
	// own offset. Removals are stored as ranges, and covering such gaps keeps the ranges few.
	gapFrom int64

	inPlace *waitingInPlace // set if it is no real copy
}

// waitingIn yields the records of logs that are not gone, one partition after the other. It ends after an error.
func (l logReader) waitingIn(ctx context.Context, logs ...*partitionLog) iter.Seq2[waitingRecord, error] {
	return func(yield func(waitingRecord, error) bool) {
		for _, p := range logs {
			for at := p.skipGone(p.from); at < p.to; {
				page, err := l.fetchPage(ctx, p, at)
				if err = cmp.Or(err, p.checkNamespace(page.records)); err != nil {
					yield(waitingRecord{}, err)
					return
				}
				for _, r := range page.records {
					// A record waits if it was there when p was listed, and is not gone.
					waits := r.Offset < p.to && (p.gone.skip(r.Offset) == r.Offset || p.ledger.inTail(r.Key, r.Offset))
					if waits && !yield(waitingRecord{Record: r, log: p, gapFrom: at}, nil) {
						return
					}
					at = r.Offset + 1
				}
				at = p.skipGone(page.next)
			}
		}
	}
}

// skipGone returns the first offset, from this one on, at which a record may wait.
func (p *partitionLog) skipGone(offset int64) int64 {
	if len(p.ledger.tails) > 0 && offset < p.ledger.next {
		return min(p.gone.skip(offset), max(offset, p.ledger.firstTail()))
	}
	return p.gone.skip(offset)
}

// countOffsets returns about how many records wait, without reading any.
func (p *partitionLog) countOffsets() int64 {
	return p.gone.missing(p.offsetRange) + p.ledger.countInTails()
}

// checkNamespace refuses a retry, hold or parked topic of another namespace of Holdfast, that is, with another prefix.
// It would be read as an application's topic, and the driver's keys and tombstones there would pass for a producer's.
// Such a topic ends in one of those three words (ownKinds), and its records have the headers of a copy.
func (p *partitionLog) checkNamespace(records []*kgo.Record) error {
	suffix := topicKind(p.topic[strings.LastIndex(p.topic, ".")+1:])
	isCopy := func(r *kgo.Record) bool {
		_, wrapped := lastHeader(r.Headers, HeaderPosition)
		return wrapped
	}
	if p.kind == appTopic && slices.Contains(ownKinds, suffix) && slices.ContainsFunc(records, isCopy) {
		return fmt.Errorf("%w: kafka: topic %s belongs to another namespace of Holdfast: use the one with which its name begins", broker.ErrConfig, p.topic)
	}
	return nil
}

// maxExactCount is the most records that are read only to count them.
const maxExactCount = 1000

// countWaiting counts the records of logs that are not gone. Counting offsets is cheap, but in an application's topic,
// transactions and compaction leave offsets without a record. So it reads the records of a small backlog, and reports
// the offsets of a large one as inexact. The driver's own topics need no reading: it uses no transactions, and what
// compaction removes there is in the set gone already.
func (l logReader) countWaiting(ctx context.Context, logs []*partitionLog) (n int, exact bool, err error) {
	offsets, exact, hasTails := 0, true, false
	for _, p := range logs {
		waiting := int(p.countOffsets())
		hasTails = hasTails || len(p.ledger.tails) > 0 // whose few records may be spread over a long log
		offsets += waiting
		exact = exact && (waiting == 0 || p.kind != appTopic)
	}
	if exact || hasTails || offsets > maxExactCount {
		return offsets, exact, nil
	}
	for _, err := range l.waitingIn(ctx, logs...) {
		if isDenied(err) { // this user may see the offsets, but not read the records
			return offsets, false, nil
		} else if err != nil {
			return 0, false, err
		}
		n++
	}
	return n, true, nil
}

// stored returns r as an operator sees it in queue.
func (r waitingRecord) stored(queue string) *broker.Stored {
	from := broker.Origin{Exchange: r.Topic} // its origin, unless trusted failure headers say otherwise; Exchange is a topic
	if topic, _, isGroup := strings.Cut(queue, "/"); isGroup {
		from.Queue = queue
		if !(source{topic: topic}).isMultiTopic() {
			from.Exchange = topic // even if r is a copy in the retry topic
		}
	}
	m, c, err := readMessage(r.Record, r.log.kind, from)
	if r.log.kind == appTopic { // any producer could have written its headers, so its origin is where it lies
		m.Origin.Queue = queue
		if c != nil {
			c.Origin = m.Origin
		}
	}
	// Native keeps what a broker.Message cannot hold, so that the record can be rebuilt.
	stored := &broker.Stored{Message: &m, Queue: queue, Capture: c, CaptureErr: err, Native: nativeFields(readRecord(r.Record, r.log.kind))}
	if r.inPlace != nil {
		stored.InPlace = r.inPlace.refusal
	}
	return stored
}

// A producer's open transaction hides its own records, and all later ones of the partition, from whoever reads only
// committed records. The driver's scans read that way, so a group may seem to have nothing left while records pile up.
// This section counts those records.

// openTransaction is the oldest one of a partition.
type openTransaction struct {
	partitionID
	offset  int64 // of its first record
	blocked int64 // the offsets from there on that the group has not passed
}

// openTransactions returns those behind which records wait for a group. It returns none for a topic, and none
// for a share group, which by default reads uncommitted records.
func (l logReader) openTransactions(ctx context.Context, q *backlog) (all []openTransaction, err error) {
	if q.group == nil || q.group.isShareGroup() {
		return nil, nil
	}
	for _, topic := range q.group.topics {
		if !q.hasLogsOf(topic.name) {
			continue
		}
		found, err := l.openTransactionsIn(ctx, q.group, topic.name)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// hasLogsOf is false for a topic whose records a new consumer would skip.
func (q *backlog) hasLogsOf(topic string) bool {
	return slices.ContainsFunc(q.logs, func(p *partitionLog) bool { return p.topic == topic })
}

// openTransactionsIn asks for the ends first, and then for the readable ends. In the other order, records that arrive
// between the two answers would pass for a transaction.
func (l logReader) openTransactionsIn(ctx context.Context, group *sourceInfo, topic string) (all []openTransaction, err error) {
	ends, err := l.highWatermarks(ctx, topic)
	if err != nil {
		return nil, err
	}
	logs, err := l.list(ctx, topic)
	for _, p := range logs {
		firstBlocked := max(p.to, group.ledger(topic, p.partition).next) // a group may read uncommitted records
		if blocked := ends[p.partition] - firstBlocked; blocked > 0 {
			all = append(all, openTransaction{partitionID{topic, p.partition}, p.to, blocked})
		}
	}
	return all, err
}

// countBlocked returns how many records wait for a group behind open transactions.
func (l logReader) countBlocked(ctx context.Context, q *backlog) (n int, err error) {
	open, err := l.openTransactions(ctx, q)
	for _, t := range open {
		n += int(t.blocked)
	}
	return n, err
}
