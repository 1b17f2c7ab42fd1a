package kafka

// A copy waits in a topic without limits, but tails and failed records with a key wait in the source, whose
// retention would delete them. So the session works out which offsets retention may reach soon. It folds none of those, and has the records that wait there parked, in
// their order: they are delivered with [broker.Facts].MustPark.

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

const (
	retentionCheckInterval = topicCheckInterval

	// minCheckInterval is for a topic that removes its tombstones within seconds.
	minCheckInterval = 250 * time.Millisecond

	// defaultRetention is Kafka's, and is assumed for a topic whose settings this user may not read.
	defaultRetention = 7 * 24 * time.Hour

	// A record is parked a tenth of its retention early, and at least minRetentionMargin, but never half of it or more.
	minRetentionMargin = 10 * time.Minute

	// maxRetryTime is how long an expiring record may be retried in all. It is less than the default backoff, or a key whose
	// records all fail, one after the other, would fall behind until retention overtakes it.
	maxRetryTime = time.Minute

	// safeShare is how much of retention.bytes may follow a waiting record. Their size is only an estimate.
	safeShare = 0.5
)

var errLogEndsEarly = errors.New("kafka: the partition ends before the group's offset")

// retentionGuard keeps partition.expiring and partition.compaction up to date while records wait.
type retentionGuard struct {
	session  *session
	checkNow signal

	// Only its goroutine uses these.
	source   sourceReader
	interval time.Duration // until the next check
}

// awaitsCheck reports whether p.expiring is out of date, and then asks for a check, which ends with a commit. The session's
// lock is held.
func (g *retentionGuard) awaitsCheck(p *partition, now time.Time) bool {
	if now.Sub(p.expiringAt) < 2*retentionCheckInterval {
		return false
	}
	p.needsCheck = true
	g.checkNow.raise()
	return true
}

func (g *retentionGuard) run() {
	s := g.session
	g.interval = retentionCheckInterval
	for {
		select {
		case <-g.checkNow:
		case <-time.After(g.interval):
		case <-s.Done():
			return
		}
		g.interval = retentionCheckInterval
		byTopic := map[string][]*partition{}
		s.mu.Lock()
		for _, p := range s.assigned.partitions {
			if p.needsCheck || p.hasBlockedKeys() {
				byTopic[p.topic] = append(byTopic[p.topic], p)
			}
		}
		s.mu.Unlock()
		for topic, partitions := range byTopic {
			g.check(topic, partitions)
		}
	}
}

func (g *retentionGuard) check(topic string, partitions []*partition) {
	s := g.session
	var logs []*partitionLog
	var expiring []int64
	keeps, tombstoneAge, err := g.findRetention(topic)
	if err == nil {
		logs, expiring, err = g.findExpiring(topic, keeps)
		err = errors.Join(err, g.checkTombstones(topic, partitions, tombstoneAge))
	}
	if err != nil && s.ctx.Err() == nil {
		s.notices.warn("retention may delete records that wait for their key, because topic %s cannot be checked: %v", topic, err)
	}
	for _, p := range partitions {
		s.mu.Lock()
		p.needsCheck, p.expiringAt = false, time.Now() // a failed check must not stop the partition
		waitsFrom := p.firstInLog()
		if int(p.index) < len(expiring) {
			p.expiring, p.retryTime = expiring[p.index], keeps.retryTime()
			p.releaseExpiring(time.Now())
		}
		s.commits.dueNow()
		s.mu.Unlock()
		if int(p.index) < len(logs) && waitsFrom < logs[p.index].from {
			s.reportDeleted(p.partitionID, waitsFrom, logs[p.index].from)
		}
	}
}

// findRetention also returns the result of tombstoneRetentionOf.
func (g *retentionGuard) findRetention(topic string) (retention, time.Duration, error) {
	cluster := g.session.broker.cluster
	ctx, cancel := cluster.callContext(g.session.ctx)
	defer cancel()
	settings, err := cluster.topicSettings(ctx, topic)
	if isDenied(err) {
		return retention{age: defaultRetention}, defaultTombstoneRetention, nil
	}
	return retentionOf(settings), tombstoneRetentionOf(settings), err
}

// margin is how long before its deletion a record counts as expiring.
func (r retention) margin() time.Duration { return min(max(r.age/10, minRetentionMargin), r.age/2) }

// retryTime is how long an expiring record may be retried.
func (r retention) retryTime() time.Duration {
	if r.age <= 0 {
		return maxRetryTime
	}
	return min(maxRetryTime, r.margin()/4)
}

// findExpiring returns the topic's partitions, and for each the offset below which retention may soon delete.
func (g *retentionGuard) findExpiring(topic string, keeps retention) (logs []*partitionLog, expiring []int64, err error) {
	s := g.session
	ctx, cancel := s.broker.cluster.callContext(s.ctx)
	defer cancel()
	if logs, err = s.broker.logs.list(ctx, topic); err != nil {
		return nil, nil, err
	}
	expiring = make([]int64, len(logs))
	if keeps.bytes > 0 {
		// A new owner has fetched no record if all wait in pages. It assumes the least size until one comes.
		size := max(s.fetchSizer.storedSize(topic), 1)
		for i, p := range logs {
			expiring[i] = p.to - int64(safeShare*float64(keeps.bytes)/size)
		}
	}
	if keeps.age <= 0 {
		return logs, expiring, nil
	}
	// Kafka deletes from the start of the log, and stops at the first segment with a record that is young enough.
	firstYoung, err := s.broker.logs.offsetsSince(ctx, topic, time.Now().Add(keeps.margin()-keeps.age))
	if err != nil {
		return logs, nil, err
	}
	for i, p := range logs {
		offset := firstYoung[p.partition]
		if offset < 0 { // none is that young
			offset = p.to
		}
		expiring[i] = max(expiring[i], offset)
	}
	return logs, expiring, nil
}

// firstInLog returns the lowest offset of p's tails and pages, or the highest of all offsets.
func (p *partition) firstInLog() int64 {
	first := int64(math.MaxInt64)
	if !p.paged.isEmpty() {
		first = p.paged.lowest
	}
	for _, t := range p.tails {
		first = min(first, t.from())
	}
	return first
}

func (p *partition) hasBlockedKeys() bool { return p.mayHaveTails() || len(p.blockers) > 0 }

// releaseExpiring has the expiring records of each blocked key parked, from its oldest on. The first retries are spared,
// since a group that starts at the beginning of its topic has only expiring records at first.
func (p *partition) releaseExpiring(now time.Time) {
	for hash, t := range p.tails {
		if t.from() < p.expiring {
			p.parkBelow[hash] = max(p.parkBelow[hash], p.expiring)
		}
	}
	for e := range p.failedRecords() {
		if below := p.expiringBelow(e, now); below > 0 && !e.waitsInConsumer() { // the consumer replaces that one by a copy
			p.parkBelow[e.tailHash()] = max(p.parkBelow[e.tailHash()], below)
		}
		if p.parkReason(e) != nil {
			e.due = now
		}
	}
	firstOpen := p.firstOpenByKey()
	maps.DeleteFunc(p.parkBelow, func(hash uint64, below int64) bool { return !p.waitsBelow(hash, below, firstOpen) })
}

// waitsBelow reports whether the ledger has a key as unsettled below an offset. firstOpen is from
// [partition.firstOpenByKey].
func (p *partition) waitsBelow(hash uint64, offset int64, firstOpen map[uint64]int64) bool {
	if first, isOpen := firstOpen[hash]; isOpen && first < offset {
		return true
	}
	if t := p.tails[hash]; t != nil {
		return t.from() < offset
	}
	k := p.paged.byHash[hash]
	return k != nil && k.first() < offset
}

// expiringBelow returns the offset below which the key of e, which has failed, must be parked, or 0. It must if retention
// may delete e before it succeeds, or compaction a tombstone of its key. All its waits count together, since a busy
// service can ask for short ones without end.
func (p *partition) expiringBelow(e *entry, now time.Time) (below int64) {
	outlasts := func(retryTime time.Duration) bool {
		f := p.paged.failureOf(e)
		if f == nil {
			return false
		}
		retriedUntil := f.capture.FirstFailedAt.Add(retryTime)
		return f.isHeld || e.due.After(retriedUntil) || now.After(retriedUntil)
	}
	if e.offset < p.expiring && outlasts(p.retryTime) {
		below = p.expiring
	}
	if end := p.compaction.tombstones[e.tailHash()]; e.offset < end && outlasts(p.compaction.retryTime) {
		below = max(below, end)
	}
	return below
}

// parkReason returns why e must be parked without a call, or nil.
func (p *partition) parkReason(e *entry) error {
	if e.isParkedByHand {
		return errParkedByHand
	}
	if len(p.parkBelow) == 0 || e.offset >= p.parkBelow[e.tailHash()] {
		return nil
	}
	if p.compaction.isOn && e.offset >= p.expiring {
		return fmt.Errorf("its key was blocked for so long that the compaction of topic %s would have removed the key's tombstone", p.topic)
	}
	return fmt.Errorf("its key was blocked for so long that the retention of topic %s would have deleted it", p.topic)
}

// reportDeleted says that the log now begins at start, although records may have waited from an earlier offset on.
func (s *session) reportDeleted(id partitionID, from, start int64) {
	s.notices.warn("partition %d of topic %s: %s from %d on were deleted, and the records among them that waited for their key are lost",
		id.index, id.topic, textfmt.Amount(start-from, "offset"), from)
}
