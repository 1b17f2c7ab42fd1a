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

// backlog is the records that wait in a topic, or for a group.
type backlog struct {
	queue string
	logs  []*partitionLog

	abandoned bool // it is a retry topic that no member of its group reads

	// For TOPIC/GROUP only:
	group     *sourceInfo
	members   groupMembers
	unsettled int    // with the members, and so not waiting
	detour    bool   // there is a retry topic
	unread    string // see unreadRetries
	idle      bool   // no member reads the retry topic
	replay    replayRoute
}

func (b *Broker) backlogOf(ctx context.Context, queue string) (*backlog, error) {
	if strings.Contains(queue, "/") {
		return b.groupBacklog(ctx, queue)
	}
	logs, err := b.logs.list(ctx, queue)
	if err != nil {
		return nil, err
	}
	if b.names.kindOf(queue) == retryTopic {
		return b.retryBacklog(ctx, queue, logs)
	}
	return &backlog{queue: queue, logs: logs}, b.removals.load(ctx, logs)
}

// groupBacklog covers the source and the group's replays and forwarded copies, but no copy that waits for its time.
func (b *Broker) groupBacklog(ctx context.Context, queue string) (*backlog, error) {
	src, err := parseSource(queue)
	if err != nil {
		return nil, err
	}
	group, err := b.cluster.describeQueue(ctx, src)
	if err != nil {
		return nil, err
	}
	members, err := b.cluster.describeMembers(ctx, src.group)
	if err != nil {
		return nil, err
	}
	if group.isShareGroup() {
		members = group.subscriber.members
	}
	q := &backlog{queue: queue, group: &group, members: members}
	for _, topic := range group.topicNames() {
		if !group.hasCommits(topic) && b.conf.Start == StartLatest {
			continue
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
	return q, b.addReplayTopic(ctx, q)
}

// addDueCopies adds the group's retry topic to the logs of its source, and leaves out what is settled.
func (b *Broker) addDueCopies(ctx context.Context, q *backlog) error {
	retry := b.names.topic(q.group.source, retryTopic)
	retries, err := b.logs.list(ctx, retry)
	if err != nil && !isAbsent(err) {
		return err
	}
	if listRetry := b.names.topic(q.group.wholeGroup(), retryTopic); len(retries) == 0 && q.group.hasCommits(listRetry) {
		retry = listRetry // its copies count for the list
	}
	q.detour = len(retries) > 0 || q.group.hasCommits(retry)
	q.idle = !q.members.include(retry)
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
		}
	}
	return nil
}

func (q *backlog) explainUnread(retry string) (why string) {
	if !q.detour || q.group.several() && !q.idle { // other clients may read the group's other topics
		return ""
	}
	for _, topic := range q.group.topicNames() {
		why = cmp.Or(why, q.members.unreadRetries(source{topic, q.group.group}, retry))
	}
	return why
}

// hasDueCopies judges a retry partition by its first waiting copy: only the consumers know their backoff schedule.
func (l logReader) hasDueCopies(ctx context.Context, p *partitionLog) (due bool, err error) {
	if p.partition == replayPartition {
		return true, nil
	}
	l.waitingIn(ctx, p)(func(r waitingRecord, failed error) bool {
		if failed == nil {
			_, waits := lastHeader(r.Headers, headerDelay)
			due = !waits
		} else if !isDenied(failed) { // Read on the retry topic is optional
			err = failed
		}
		return false
	})
	return due, err
}

// isAbsent reports whether a topic is missing for this user. Without a grant, Kafka does not say whether it exists.
func isAbsent(err error) bool { return isAny(err, broker.ErrMissing, broker.ErrPermission) }

func (q *backlog) applyLedger(p *partitionLog) {
	if commit, _ := q.group.commits.Lookup(p.topic, p.partition); p.kind == retryTopic && q.idle && isForeignCommit(commit) {
		return // see undoReset
	}
	l, from := q.group.ledger(p.topic, p.partition), int64(0)
	for _, o := range l.open {
		if o.deliveries > 0 && len(q.members) > 0 {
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

	// gapFrom is the first of the offsets before it that have no record. Removing those too keeps the marks few.
	gapFrom int64
}

// waitingIn yields the records of logs that are not gone, one partition after the other. It ends after an error.
func (l logReader) waitingIn(ctx context.Context, logs ...*partitionLog) iter.Seq2[waitingRecord, error] {
	return func(yield func(waitingRecord, error) bool) {
		for _, p := range logs {
			for at := p.gone.skip(p.from); at < p.to; {
				page, err := l.fetchPage(ctx, p, at)
				if err = cmp.Or(err, p.checkNamespace(page.records)); err != nil {
					yield(waitingRecord{}, err)
					return
				}
				for _, r := range page.records {
					if r.Offset < p.to && p.gone.skip(r.Offset) == r.Offset && !yield(waitingRecord{r, p, at}, nil) {
						return
					}
					at = r.Offset + 1
				}
				at = p.gone.skip(page.next)
			}
		}
	}
}

// checkNamespace refuses the topics of another namespace, whose keys and tombstones would pass for a producer's.
func (p *partitionLog) checkNamespace(records []*kgo.Record) error {
	suffix := topicKind(p.topic[strings.LastIndex(p.topic, ".")+1:])
	if p.kind == foreignTopic && slices.Contains(ownKinds, suffix) && slices.ContainsFunc(records, func(r *kgo.Record) bool {
		_, wrapped := lastHeader(r.Headers, HeaderPosition)
		return wrapped
	}) {
		return fmt.Errorf("%w: kafka: topic %s belongs to another namespace of Holdfast: use the one with which its name begins", broker.ErrConfig, p.topic)
	}
	return nil
}

// maxExactCount is the most records that are read only to count them.
const maxExactCount = 1000

// countWaiting counts a large backlog by its offsets. Transactions and compaction make that too high.
func (l logReader) countWaiting(ctx context.Context, logs []*partitionLog) (n int, exact bool, err error) {
	offsets, exact := 0, true
	for _, p := range logs {
		some := int(p.gone.missing(p.offsetRange))
		offsets = offsets + some
		exact = exact && (some == 0 || p.kind != foreignTopic)
	}
	if exact || offsets > maxExactCount {
		return offsets, exact, nil
	}
	for _, err := range l.waitingIn(ctx, logs...) {
		if isDenied(err) {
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
	from := broker.Origin{Exchange: r.Topic}
	if topic, _, isGroup := strings.Cut(queue, "/"); isGroup {
		from.Queue = queue
		if !(source{topic: topic}).several() {
			from.Exchange = topic
		}
	}
	m, c, err := readMessage(r.Record, r.log.kind, from)
	if r.log.kind == foreignTopic { // this says that nothing vouches for another origin
		m.Origin.Queue = queue
		if c != nil {
			c.Origin = m.Origin
		}
	}
	return &broker.Stored{Message: &m, Queue: queue, Capture: c, CaptureErr: err, Native: nativeFields(readRecord(r.Record, r.log.kind))}
}
