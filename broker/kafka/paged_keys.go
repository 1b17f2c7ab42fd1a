package kafka

// This file keeps the keys that a partition has in pages (page.go). Their records are neither in its buffer nor among its
// open ones, so claims and commits cost the same however many keys are blocked. Of a record that waits, the owner keeps
// only the line of the ledger, and the failure if it has one. On a compacted topic it also keeps a failed one's body.
//
// Keys come and go by a [pageMove], which takes effect only once its page is stored. So pagedKeys always says what the
// pages say, and no commit ever waits for a page.

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"
)

const (
	// maxPagedKeys is how many blocked keys a consumer takes into pages. It bounds the memory.
	maxPagedKeys = 250_000

	// firstGrowthWait is how long a partition stays stopped before it goes on although nothing succeeds.
	firstGrowthWait = 10 * time.Second

	// maxGrowthWait only keeps the wait from overflowing.
	maxGrowthWait = 7 * 24 * time.Hour
)

// pagedKeys is a partition's part of that. The session's lock guards it.
type pagedKeys struct {
	byHash map[uint64]*pagedKey // each is replaced and not changed, except that records join its tail
	chain  pageChain

	// failed has the first record of each key, by its offset, if that has failed or an earlier owner's notes may say so.
	failed    map[int64]*entry
	common    commonHeaders // of their failures
	bodyBytes int           // of those that have kept their bodies, which compaction may delete

	lowest  int64 // of all offsets in byHash
	records int64 // in byHash
	size    int   // the fewest bytes that byHash would take in a commit

	grown     map[uint64]bool // the keys whose tails have more records than their pages say
	writtenAt time.Time
	isStale   bool // the pages still have records that a truncation has removed

	move      *pageMove // under way, or nil
	ready     []uint64  // the keys that are next to come back
	scanAt    time.Time // when ready may be made anew
	isStopped bool      // the commit has no room for new records or for those in ready, and tails do not help
	growth    growth
}

// growth decides which blocked keys may go into pages, and so make room for new records. If all could, an outage would
// run through the whole backlog. If only successes made room, a batch of bad records would stop the good ones after it.
type growth struct {
	below     int64 // a key may go if its first record is below this offset
	succeeded int64 // the offset after the latest record that has succeeded

	stoppedAt time.Time     // zero unless the partition has stopped since the last success or growth
	wait      time.Duration // from then until the next growth, if that is above firstGrowthWait
}

func (g *growth) noteSuccess(offset int64) {
	g.succeeded = max(g.succeeded, offset+1)
	g.stoppedAt, g.wait = time.Time{}, 0
}

// advance lets the keys before the last success go. In a partition that stays stopped it also lets all others go, up to
// the ledger's end, after a wait that quadruples each time.
func (g *growth) advance(isStopped bool, end int64, now time.Time) {
	g.below = max(g.below, g.succeeded)
	switch wait := max(g.wait, firstGrowthWait); {
	case !isStopped:
	case g.stoppedAt.IsZero():
		g.stoppedAt = now
	case now.Sub(g.stoppedAt) >= wait:
		g.below = max(g.below, end)
		g.stoppedAt, g.wait = time.Time{}, min(4*wait, maxGrowthWait)
	}
}

// allows reports whether the key of a failed record may go into the pages.
func (g *growth) allows(blocker *entry) bool { return blocker.offset < g.below || blocker.wasPaged }

// lastSettled returns the highest offset below l's end that is not open, or -1.
func (l ledger) lastSettled() int64 {
	offset := l.next - 1
	for _, o := range slices.Backward(l.open) {
		if o.offset != offset {
			break
		}
		offset--
	}
	return offset
}

// newPagedPartition takes over from a commit with pages, which have these keys.
func newPagedPartition(id partitionID, c pagedCommit, keys map[uint64]*pagedKey) *partition {
	p := newPartition(id, appTopic, c.rest)
	p.paged.chain = pageChain{topic: c.topic, writes: []pageWrite{{last: c.newest}}}
	for _, k := range keys {
		if k.tail != nil {
			k.tail.end = p.next
		}
		if len(k.open) > 0 && k.open[0].delivered {
			p.paged.failed[k.open[0].offset] = &entry{openRecord: k.open[0], hash: k.hash, isInherited: true}
			p.needsNotesSince = time.Unix(0, 0) // the record's time is not known
		}
		p.paged.set(k)
	}
	p.paged.truncate(p.next) // a commit that was too long has lost its end
	return p
}

func (ks *pagedKeys) isEmpty() bool { return len(ks.byHash) == 0 }

// set replaces what ks has about a key. The caller then calls findLowest.
func (ks *pagedKeys) set(k *pagedKey) {
	if old := ks.byHash[k.hash]; old != nil {
		ks.records, ks.size = ks.records-old.countRecords(), ks.size-old.minSize()
		delete(ks.byHash, k.hash)
	}
	if !k.isEmpty() {
		ks.records, ks.size = ks.records+k.countRecords(), ks.size+k.minSize()
		ks.byHash[k.hash] = k
	}
}

// addFailed keeps a failed record that goes into the pages. It drops the body unless that takes at most bodyRoom bytes
// together with the others.
func (ks *pagedKeys) addFailed(e *entry, bodyRoom int) {
	kept := *e
	kept.raw, kept.pagedAt, kept.key = nil, e.position(), ""
	kept.failure = ks.packFailure(e.failure, record{}.withCapture(e.failure.capture).headers)
	if ks.bodyBytes+e.size() <= bodyRoom {
		kept.raw = cloneRecord(e.raw)
		ks.bodyBytes += e.size()
	}
	ks.failed[e.offset] = &kept
}

// takeFailed removes the failed record at an offset, and returns it, or nil.
func (ks *pagedKeys) takeFailed(offset int64) *entry {
	e := ks.failed[offset]
	if e != nil && e.raw != nil {
		ks.bodyBytes -= e.size()
	}
	delete(ks.failed, offset)
	return e
}

func (k *pagedKey) minSize() int {
	if k.tail != nil {
		return 2*len(k.open) + tailSize
	}
	return 2 * len(k.open)
}

func (ks *pagedKeys) findLowest() {
	ks.lowest = math.MaxInt64
	for _, k := range ks.byHash {
		ks.lowest = min(ks.lowest, k.first())
	}
}

// truncate forgets the records from an offset on, and ends the move that is under way.
func (ks *pagedKeys) truncate(offset int64) {
	for _, k := range ks.byHash {
		rest, isCut := k.below(offset)
		for _, o := range k.open[len(rest.open):] {
			ks.takeFailed(o.offset)
		}
		if rest.tail != nil && rest.tail.end > offset {
			rest.tail, isCut = rest.tail.below(offset), true
		}
		if isCut {
			ks.set(rest)
			ks.isStale, ks.chain.begunAt = true, time.Time{}
		}
	}
	if ks.isEmpty() {
		ks.chain, ks.isStale = pageChain{}, false
	}
	ks.findLowest()
	ks.move = nil
	ks.growth.below, ks.growth.succeeded = min(ks.growth.below, offset), min(ks.growth.succeeded, offset)
}

// holdsBack reports whether e must wait because an earlier record of its key is in the pages, or it is on its way there.
func (ks *pagedKeys) holdsBack(e *entry) bool {
	if ks.isEmpty() && ks.move == nil {
		return false
	}
	k := ks.byHash[e.tailHash()]
	if ks.move != nil && ks.move.leaving[e.hash] != nil && ks.move.leaving[e.hash][0].offset <= e.offset {
		return true
	}
	return k != nil && k.first() < e.offset
}

// has reports whether records of a key are in the pages, or on their way there.
func (ks *pagedKeys) has(hash uint64) bool {
	return ks.byHash[hash] != nil || ks.move != nil && ks.move.leaving[hash] != nil
}

// isEntering reports whether a move will take records beyond end into the ledger. It counts on their tails until then.
func (ks *pagedKeys) isEntering(end int64) bool { return ks.move != nil && ks.move.end > end }

// tailOf returns the tail that the pages have for a key, or nil.
func (ks *pagedKeys) tailOf(hash uint64) *tail {
	if k := ks.byHash[hash]; k != nil {
		return k.tail
	}
	return nil
}

// noteJoin counts a record that has joined t, if that tail is in the pages.
func (ks *pagedKeys) noteJoin(hash uint64, t *tail) {
	if ks.tailOf(hash) == t {
		ks.records++
		ks.grown[hash] = true
	}
}

// failedRecords yields the records that wait in place, in the buffer or in pages, or are being tried again.
func (p *partition) failedRecords() iter.Seq[*entry] {
	return func(yield func(*entry) bool) {
		for _, e := range p.blockers {
			if !yield(e) {
				return
			}
		}
		for _, e := range p.paged.failed {
			if !e.isInherited && !yield(e) {
				return
			}
		}
	}
}

// pagedRoom is the bytes that the open records and tails of a commit with pages may take.
func pagedRoom(metadataLimit int) int { return ledgerRoom(metadataLimit - pagedOverhead) }

// pagedClaimRoom is the part of that which new records may fill. The rest is for those that come back from the pages.
func pagedClaimRoom(metadataLimit int) int { return pagedRoom(metadataLimit) * 3 / 4 }

// room returns the bytes up to which claims and tails may fill p's commit.
func (p *partition) room(metadataLimit int) int {
	switch ks := &p.paged; {
	case ks.isStale: // the pages would claim new records at the old offsets
		return 0
	case ks.move != nil && (len(ks.move.leaving) > 0 || !ks.isEmpty()):
		return max(pagedClaimRoom(metadataLimit)-ks.move.size, 0)
	case !ks.isEmpty():
		return max(pagedClaimRoom(metadataLimit), 0)
	}
	return ledgerRoom(metadataLimit)
}

// encode returns what to commit. That points to no page if the whole ledger fits, so that older releases can take over.
func (p *partition) encode(metadataLimit int) (offset int64, metadata string) {
	l, ks := p.snapshot(), &p.paged
	if ks.isEmpty() {
		return l.encode(metadataLimit)
	}
	if room := ledgerRoom(metadataLimit); ks.size <= room {
		if whole := l.with(ks.byHash); whole.maxSize() <= room {
			return whole.encode(metadataLimit)
		}
	}
	return pagedCommit{ks.chain.topic, ks.chain.newest(), ks.records, l}.encode(ks.lowest, metadataLimit)
}

// firstOpenByKey returns the lowest open offset of each key in the commit, by its hash.
func (p *partition) firstOpenByKey() map[uint64]int64 {
	first := map[uint64]int64{}
	for _, e := range slices.Backward(p.open) {
		if !e.settled {
			first[e.tailHash()] = e.offset
		}
	}
	return first
}

// readyAt returns since when the first records of k may run, which is zero unless they have waited after a failure. It
// reports false if they must wait on. firstOpen is from [partition.firstOpenByKey].
func (ks *pagedKeys) readyAt(k *pagedKey, firstOpen map[uint64]int64, now time.Time) (time.Time, bool) {
	if first, isOpen := firstOpen[k.hash]; isOpen && first < k.first() {
		return time.Time{}, false
	}
	if e := ks.failed[k.first()]; e != nil && (e.isInherited || !e.isEarly) {
		return e.due, !e.isInherited && !e.due.After(now)
	}
	return time.Time{}, true
}

// findReady fills ks.ready. Records that have failed come in the order of their due times, so that none starves, and the
// others in that of their offsets, so that one fetch serves many. It takes no more than freeTails keys with just a tail.
func (ks *pagedKeys) findReady(firstOpen map[uint64]int64, freeTails int, now time.Time) {
	const most = 4096 // so that a key which becomes urgent does not wait for long
	type readyKey struct {
		*pagedKey
		since, offset int64
	}
	var all []readyKey
	for _, k := range ks.byHash {
		if since, isReady := ks.readyAt(k, firstOpen, now); isReady {
			all = append(all, readyKey{k, since.UnixMilli(), k.first()})
		}
	}
	slices.SortFunc(all, func(a, b readyKey) int { return cmp.Or(cmp.Compare(a.since, b.since), cmp.Compare(a.offset, b.offset)) })
	ks.ready, ks.scanAt = nil, now
	ks.isStopped = ks.isStopped || len(all) > 0 && freeTails <= 0
	for _, k := range all {
		if len(k.open) == 0 {
			freeTails--
		}
		if len(ks.ready) < most && (len(k.open) > 0 || freeTails >= 0) {
			ks.ready = append(ks.ready, k.hash)
		}
	}
	if len(ks.ready) < most {
		ks.scanAt = now.Add(max(scanInterval, time.Duration(len(ks.byHash))*scanIntervalPerKey))
	}
}
