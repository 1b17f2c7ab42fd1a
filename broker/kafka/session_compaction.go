package kafka

// Compaction deletes a waiting record once its key has a newer one. That one still runs, as for any consumer that lags,
// so the session only counts and reports such records. But nothing replaces a tombstone, and its deletion would never
// be applied. So a blocked key is parked up to its tombstone, before delete.retention.ms can remove that.

import (
	"maps"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	settingTombstoneRetention = "delete.retention.ms"
	settingCompactionLag      = "min.compaction.lag.ms"

	// defaultTombstoneRetention is Kafka's, and is assumed for a topic whose settings this user may not read.
	defaultTombstoneRetention = 24 * time.Hour

	// maxKeptBodies is the bytes that a consumer keeps of the failed records in pages, if compaction may delete them.
	maxKeptBodies = 32 << 20

	// tombstoneSearchTime is how long one check may read the log. The next goes on from there.
	tombstoneSearchTime = time.Second
)

// tombstoneRetentionOf returns how long a topic surely keeps a tombstone, or 0 if it is not compacted.
func tombstoneRetentionOf(settings map[string]string) time.Duration {
	switch ms := numberIn(settings, settingTombstoneRetention); {
	case !retentionOf(settings).compacted:
		return 0
	case ms < 0:
		return defaultTombstoneRetention
	default:
		ms = max(ms, numberIn(settings, settingCompactionLag)) // the cleaner does not touch a younger record
		return time.Duration(min(max(ms, 1), maxDelay.Milliseconds())) * time.Millisecond
	}
}

// compaction is what a partition knows about that. The session's lock guards it.
type compaction struct {
	isOn      bool
	expiring  int64         // the tombstones below this offset may soon be removed
	retryTime time.Duration // see [retention.retryTime]

	// tombstones has the offset after each key's last expiring tombstone, by keyHash, if that is unsettled.
	tombstones map[uint64]int64
	searched   int64 // the log was read for them below this offset
}

func (c *compaction) note(r *kgo.Record) {
	if r == nil || r.Value != nil || len(r.Key) == 0 || r.Offset >= c.expiring {
		return
	}
	if c.tombstones == nil {
		c.tombstones = map[uint64]int64{}
	}
	hash := keyHash(r.Key)
	c.tombstones[hash] = max(c.tombstones[hash], r.Offset+1)
}

// findTombstones notes the expiring tombstones that p has in memory, and forgets the settled ones.
func (p *partition) findTombstones() {
	c, firstOpen := &p.compaction, p.firstOpenByKey()
	if len(p.expected) == 0 { // otherwise the keys of some open records are not known
		maps.DeleteFunc(c.tombstones, func(hash uint64, end int64) bool { return !p.waitsBelow(hash, end, firstOpen) })
	}
	for _, e := range p.waiting {
		if e.offset < p.next { // a later one may not get its turn, and then only the records before it would be parked
			c.note(e.raw)
		}
	}
	for e := range p.failedRecords() {
		c.note(e.raw)
	}
}

// mustOutrunCompaction reports whether the records after the ledger's end may include expiring tombstones. A partition
// that has stopped must then go on, since it can park only those that it has reached.
func (p *partition) mustOutrunCompaction() bool { return p.next < p.compaction.expiring }

// unsearched returns the offsets at which p's tails and pages may have further expiring tombstones.
func (p *partition) unsearched() offsetRange {
	return offsetRange{max(p.compaction.searched, p.firstInLog()), min(p.compaction.expiring, p.next)}
}

// noteSearch notes the unsettled tombstones among the records of a fetch.
func (p *partition) noteSearch(fetched fetchedPage) {
	end := min(fetched.next, p.unsearched().to)
	for _, r := range fetched.records {
		if r.Value == nil && r.Offset < end && p.isUnsettled(r) {
			p.compaction.note(r)
		}
	}
	p.compaction.searched = end
}

// isUnsettled reports whether a record below the ledger's end is open, in a tail, or in the pages.
func (p *partition) isUnsettled(r *kgo.Record) bool {
	hash := keyHash(r.Key)
	first := int64(math.MaxInt64) // all later records of a blocked key wait too
	if k := p.paged.byHash[hash]; k != nil {
		first = k.first()
	} else if t := p.tails[hash]; t != nil {
		first = t.from()
	}
	return r.Offset >= first || p.findOpen(r.Offset) != nil
}

// listBlocked takes the blocked records just after the ledger's end into the ledger, as far as it has room. Otherwise
// the next owner could not tell that compaction has deleted some.
func (p *partition) listBlocked(room int, isBlocked func(*entry) bool) {
	used, previous := p.ledgerSize()
	for _, e := range p.waiting {
		if e.offset < p.next {
			continue
		}
		if used += e.maxSize(previous); used > room-room/16 || p.tailOf(e) != nil || !isBlocked(e) { // as in claim
			return
		}
		previous = e.offset
		p.enter(e)
		p.changed = true
	}
}

// watchCompaction does that for the compacted partitions with a failed record. The session's lock is held.
func (s *session) watchCompaction(now time.Time) {
	for _, p := range s.assigned.partitions {
		switch {
		case !p.hasBlockedKeys() || p.revoking:
		case p.expiringAt.IsZero():
			s.retention.awaitsCheck(p, now) // it finds out whether the topic is compacted
		case p.compaction.isOn:
			p.listBlocked(p.room(s.commits.metadataLimit), func(e *entry) bool { return p.blockers[e.key] != nil || p.paged.holdsBack(e) })
		}
	}
}

// checkTombstones brings the compaction of a topic's partitions up to date. age is from tombstoneRetentionOf.
func (g *retentionGuard) checkTombstones(topic string, partitions []*partition, age time.Duration) (err error) {
	s, keeps := g.session, retention{age: age}
	var expiring []int64
	if age > 0 {
		g.interval = min(g.interval, max(keeps.margin()/2, minCheckInterval))
		_, expiring, err = g.findExpiring(topic, keeps)
	}
	for _, p := range partitions {
		s.mu.Lock()
		p.compaction.isOn = age > 0
		if int(p.index) < len(expiring) {
			p.compaction.expiring, p.compaction.retryTime = expiring[p.index], keeps.retryTime()
			p.findTombstones()
		} else if age == 0 {
			p.compaction = compaction{}
		}
		s.mu.Unlock()
		if err == nil {
			err = g.searchTombstones(p)
		}
	}
	return err
}

// searchTombstones reads the part of the log that has become old since the last time, while records wait there.
func (g *retentionGuard) searchTombstones(p *partition) error {
	s := g.session
	for began := time.Now(); time.Since(began) < tombstoneSearchTime; {
		s.mu.Lock()
		rest := p.unsearched()
		s.mu.Unlock()
		if rest.from >= rest.to {
			return nil
		}
		fetched, err := g.source.fetch(p.partitionID, rest.from, scanFetchBytes)
		if err != nil {
			return err
		}
		s.mu.Lock()
		p.noteSearch(fetched)
		s.mu.Unlock()
	}
	g.checkNow.raise()
	return nil
}
