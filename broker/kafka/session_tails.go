package kafka

// The later records of a key that is blocked or slow must wait, while other keys go on. Each of them takes room in the
// partition's ledger and buffer, so the partition would stop after about 1,500. Then the session folds the largest of
// these backlogs into tails: it drops their records from memory, and the ledger lists each such key once, with the offset
// from which its records are unsettled. From then on, the key's new records join its tail.
//
// When the key is free again, a second reader fetches its records from the log. The session reopens them, a few at a
// time, and the tail ends when it has caught up. The main reader never goes back, so other keys do not wait for that.
//
// A commit has room for about 120 tails. Further keys go into pages, with their tails: see paged_keys.go.

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// A partition counts as stopped if its ledger's end has moved by fewer than minProgress offsets in slowKeyAfter. A
	// faster one needs no tails, which cost a second read of the log.
	minProgress = 250

	// minTail is the fewest records whose tail takes less of the ledger than they do.
	minTail = 8

	// maxWindow is the most records of a tail that are open at once.
	maxWindow = 256

	// reopenedSize is about the most bytes that a reopened record adds to the ledger.
	reopenedSize = 4

	// tailBuffer is the bytes of records that the tails of a partition keep in memory together.
	tailBuffer = 4 << 20
)

// keyHash names a key in the ledger. Two keys with one hash would share a tail, which delays or repeats records, but
// loses none.
func keyHash(key []byte) uint64 {
	sum := sha256.Sum256(key)
	return max(binary.BigEndian.Uint64(sum[:]), 1) // zero stands for no key
}

// tailHash returns the hash of e's key, or 0 if it has none. It goes by the record, since a consumer with ordered=false
// can inherit tails too.
func (e *entry) tailHash() uint64 {
	if e.hash == 0 && e.raw != nil && len(e.raw.Key) > 0 {
		e.hash = keyHash(e.raw.Key)
	}
	return e.hash
}

// tail is the unsettled records of one key that are below the ledger's end, and are not open.
type tail struct {
	count   int           // only informs people; what is left of it at the end has been deleted
	fetched []*kgo.Record // the first of them, in memory again
	bytes   int           // of fetched
	scanned int64         // fetched has all of them below this offset
	end     int64         // none is at or after this offset

	// window is how many records of the key may be open. It is 0 until the key is free, and doubles whenever the handler
	// has finished them all. So a slow key leaves the prefetch to others.
	window int
}

// from returns the offset from which the key's records belong to t.
func (t *tail) from() int64 {
	if len(t.fetched) > 0 {
		return t.fetched[0].Offset
	}
	return t.scanned
}

// keep adds the next record to t.fetched.
func (t *tail) keep(r *kgo.Record) {
	t.fetched = append(t.fetched, cloneRecord(r))
	t.bytes += recordSize(r) + entryOverhead
	t.scanned = r.Offset + 1
}

// below returns a new tail with t's records below an offset, which is above its start.
func (t *tail) below(offset int64) *tail {
	from := t.from()
	return &tail{count: int(min(int64(t.count), offset-from)), scanned: from, end: min(t.end, offset)}
}

// The session's lock is held in this section.

func (p *partition) mayHaveTails() bool { return len(p.tails) > 0 || !p.paged.isEmpty() }

// anyTail returns a key's tail, in the commit or in the pages, or nil. No key has both.
func (p *partition) anyTail(hash uint64) *tail { return cmp.Or(p.tails[hash], p.paged.tailOf(hash)) }

// tailOf returns the tail to which e belongs, or nil.
func (p *partition) tailOf(e *entry) *tail {
	if !p.mayHaveTails() {
		return nil
	}
	if t := p.anyTail(e.tailHash()); t != nil && e.offset >= t.from() {
		return t
	}
	return nil
}

func (p *partition) tailShare() int { return tailBuffer / len(p.tails) }

// joinTail adds e to the end of t, and takes it off the ledger. The caller removes it from p.waiting.
func (p *partition) joinTail(t *tail, e *entry) {
	if hasCaughtUp := t.window > 0 && t.scanned >= t.end; hasCaughtUp && t.bytes < p.tailShare() {
		t.keep(e.raw) // or the second reader would never catch up with steady traffic
	}
	t.count++
	t.end = max(t.end, e.offset+1)
	p.paged.noteJoin(e.hash, t)
	p.settle(e)
}

// hasStopped reports whether the last claims could not get past waiting records, and the partition has hardly moved. If
// it is too early to tell, it returns when to ask again.
func (p *partition) hasStopped(now time.Time) (stopped bool, askAt time.Time) {
	if !p.isCrowded {
		return false, time.Time{}
	}
	if p.crowdedAt.IsZero() || p.next-p.crowdedNext >= minProgress {
		p.crowdedAt, p.crowdedNext = now, p.next
	}
	if askAt = p.crowdedAt.Add(slowKeyAfter); now.Before(askAt) {
		return false, askAt
	}
	return true, time.Time{}
}

// keyUse says why the waiting records of a key are not claimed.
type keyUse uint8

const (
	keyIdle    keyUse = iota // they only wait for their turn
	keyBusy                  // earlier ones are claimed
	keyBlocked               // an earlier one is slow, or waits for its retry
)

// fold turns the largest backlogs into tails, and reports whether there was any. It takes all keys that are blocked, and
// busy ones until half of the records are gone. It counts only the records that the ledger could list, because in a full
// buffer every key has many.
func (p *partition) fold(room int, use func(*entry) keyUse) (folded bool) {
	nearest := p.waiting[:min(len(p.waiting), room/2)]
	fewest := minTail
	if p.isBufferFull { // of a few large records
		fewest = 1
	}
	gone := 0
	used, _ := p.ledgerSize()
	for _, b := range p.backlogsOf(nearest, use) {
		isWanted := b.use == keyBlocked || b.use == keyBusy && gone < len(nearest)/2
		fits := p.tails[b.hash] != nil || (len(p.tails)+1)*tailSize <= room*3/4 // the rest is for the records that block them
		growth := -2 * b.open                                                   // each takes two bytes at least, and a short tail takes more than its records
		if p.tails[b.hash] == nil {
			growth += sizeOfTails(len(p.tails)+1) - sizeOfTails(len(p.tails))
		}
		if b.count < fewest || !isWanted || !fits || growth > max(room-room/16-used, 0) {
			continue
		}
		used += growth
		p.beginTail(b.hash, min(b.from, p.next))
		gone += b.count
		folded = true
	}
	p.joinTails()
	return folded
}

// joinTails gives new tails their waiting records, and drops the entries that have left the ledger from the buffer.
func (p *partition) joinTails() {
	p.waiting = slices.DeleteFunc(p.waiting, func(e *entry) bool {
		if e.settled || e.offset >= p.next { // the later ones join as the ledger's end passes them
			return e.settled
		}
		if t := p.tailOf(e); t != nil {
			p.bytes -= e.size()
			p.joinTail(t, e)
		}
		return e.settled
	})
}

// tailCandidate is the run of a key's waiting records that could become a tail.
type tailCandidate struct {
	hash  uint64
	from  int64
	count int
	open  int // how many of them the ledger lists
	use   keyUse
}

// backlogsOf returns the backlog of each key in records, the largest first.
func (p *partition) backlogsOf(records []*entry, use func(*entry) keyUse) []*tailCandidate {
	byHash := map[uint64]*tailCandidate{}
	for _, e := range records {
		if e.key == "" || p.tailOf(e) != nil || p.paged.has(e.tailHash()) {
			continue
		}
		b := byHash[e.tailHash()]
		if b == nil {
			b = &tailCandidate{hash: e.hash, use: use(e)}
			byHash[e.hash] = b
		}
		if e.mustStayOpen() || e.offset < p.expiring || !p.passing.precedeTail(e.hash, e.offset) {
			b.count, b.open = 0, 0  // a tail has all records from its start on, so it must begin after this one
			if e.offset >= p.next { // and none can begin beyond the ledger's end
				b.use = keyIdle
			}
			continue
		}
		if b.count++; b.count == 1 {
			b.from = e.offset
		}
		if e.offset < p.next {
			b.open++
		}
	}
	return slices.SortedFunc(maps.Values(byHash), func(a, b *tailCandidate) int {
		return cmp.Or(cmp.Compare(b.count, a.count), cmp.Compare(a.from, b.from))
	})
}

// beginTail makes the key's records from an offset on a tail, with those of the tail that it may have already.
func (p *partition) beginTail(hash uint64, from int64) {
	t := &tail{scanned: from, end: from}
	if earlier := p.tails[hash]; earlier != nil {
		t.count, t.scanned, t.end = earlier.count, min(from, earlier.from()), earlier.end
	}
	p.tails[hash] = t
	p.changed = true
}

// reopen gives the next records of the tails whose keys are free back to the ledger and the buffer, and ends the tails
// that have caught up. It reports whether one needs the second reader.
func (p *partition) reopen(room int, isBlocked func(*entry) bool) (needsReader bool) {
	if len(p.tails) == 0 || len(p.expected) > 0 || p.revoking { // an expected record may come before a tail
		return false
	}
	open, blocked := p.openAheadOfTails(isBlocked)
	used, _ := p.ledgerSize()
	// Half of the room stays for other keys, however many tails there are.
	widest := min(max((room-len(p.tails)*tailSize)/2/reopenedSize/len(p.tails), 1), maxWindow)
	for _, hash := range slices.Sorted(maps.Keys(p.tails)) {
		t := p.tails[hash]
		t.resizeWindow(blocked[hash] || p.paged.has(hash), open[hash], widest)
		for n := open[hash]; n < t.window && len(t.fetched) > 0 && used+reopenedSize <= room; n++ {
			p.reopenFirst(t)
			used += reopenedSize
		}
		if t.window > 0 && len(t.fetched) == 0 && t.scanned >= t.end && !p.paged.isEntering(p.next) {
			delete(p.tails, hash)
			p.vanished += t.count
			p.changed = true
		} else {
			needsReader = needsReader || p.needsRecords(t)
		}
	}
	return needsReader
}

// openAheadOfTails counts the open records of each key with a tail, and says which of those keys are blocked.
func (p *partition) openAheadOfTails(isBlocked func(*entry) bool) (open map[uint64]int, blocked map[uint64]bool) {
	open, blocked = map[uint64]int{}, map[uint64]bool{}
	for _, e := range p.open {
		if !e.settled && p.tails[e.tailHash()] != nil {
			open[e.hash]++
			blocked[e.hash] = blocked[e.hash] || isBlocked(e)
		}
	}
	return open, blocked
}

// resizeWindow closes the window of a blocked key, and widens that of one whose open records are all done.
func (t *tail) resizeWindow(isBlocked bool, open, widest int) {
	switch {
	case isBlocked:
		t.window = 0
	case open == 0 && (t.window == 0 || len(t.fetched) > 0):
		t.window = min(max(2*t.window, 2), widest)
	}
}

func (p *partition) reopenFirst(t *tail) {
	raw := takeFirst(&t.fetched)
	e := &entry{openRecord: openRecord{offset: raw.Offset}, raw: raw, key: string(raw.Key)}
	t.bytes -= e.size()
	t.count = max(t.count-1, 0)
	p.insertOpen(e)
}

func (p *partition) needsRecords(t *tail) bool {
	return t.window > 0 && t.scanned < t.end && t.bytes < p.tailShare()/2
}

// fillTails gives a page of the log, which was read from the offset at, to those of tails that go on within it.
func (p *partition) fillTails(tails map[uint64]*tail, at int64, page fetchedPage) {
	wanting := map[uint64]*tail{}
	for hash, t := range tails {
		if p.tails[hash] == t && t.window > 0 && at <= t.scanned && t.scanned < min(page.next, t.end) {
			wanting[hash] = t
		}
	}
	for _, r := range page.records {
		if len(r.Key) == 0 {
			continue
		}
		hash := keyHash(r.Key)
		switch t := wanting[hash]; {
		case t == nil || r.Offset < t.scanned || r.Offset >= t.end:
		case t.bytes >= p.tailShare():
			t.scanned = r.Offset
			delete(wanting, hash)
		default:
			t.keep(r)
		}
	}
	for _, t := range wanting {
		t.scanned = min(page.next, t.end)
	}
	p.changed = true
}

// rewindTails forgets the records from offset on. It makes new tails, so that no page from before reaches them.
func (p *partition) rewindTails(offset int64) {
	for hash, t := range p.tails {
		if t.from() < offset {
			p.tails[hash] = t.below(offset)
		} else {
			delete(p.tails, hash)
		}
	}
}

// foldStopped makes tails in the source's partitions that have stopped. Where that does not help, it asks for pages.
func (s *session) foldStopped(now time.Time) {
	for _, p := range s.assigned.partitions {
		stopped, askAt := p.hasStopped(now)
		p.isCrowded = false
		switch {
		case !askAt.IsZero():
			s.commits.wakeBy(askAt)
		case !stopped || p.kind != appTopic || p.revoking:
		case s.retention.awaitsCheck(p, now): // it says which records must stay in memory
		case p.fold(p.room(s.commits.metadataLimit), s.keyUses(p, now)):
			p.crowdedAt = time.Time{}
			s.commits.dueNow()
		default:
			p.paged.isStopped = true
			s.pager.wake.raise()
		}
	}
}

// keyUses returns a function that says why the waiting records of one of p's keys are not claimed.
func (s *session) keyUses(p *partition, now time.Time) func(*entry) keyUse {
	claimed := map[string]bool{}
	for _, d := range s.deliveries {
		claimed[d.entry.key] = true
	}
	return func(e *entry) keyUse {
		switch {
		case s.isKeyBlocked(p, e, now):
			return keyBlocked
		case claimed[e.key]:
			return keyBusy
		}
		return keyIdle
	}
}

// reopenTails is [partition.reopen] for all partitions.
func (s *session) reopenTails(now time.Time) {
	for _, p := range s.assigned.partitions {
		if p.reopen(p.room(s.commits.metadataLimit), func(e *entry) bool { return s.isKeyBlocked(p, e, now) }) {
			s.tails.wake.raise()
		}
	}
}

// tailReader is the second reader.
type tailReader struct {
	session *session
	wake    signal
	source  sourceReader
}

// run reads one page for each partition in turn, as long as any tail needs records.
func (r *tailReader) run() {
	s := r.session
	for s.ctx.Err() == nil {
		s.mu.Lock()
		partitions := slices.DeleteFunc(slices.Clone(s.assigned.partitions), func(p *partition) bool { return len(p.tails) == 0 })
		s.mu.Unlock()
		isIdle, failure := true, error(nil)
		for _, p := range partitions {
			hasRead, err := r.readPage(p)
			isIdle = isIdle && !hasRead
			failure = cmp.Or(err, failure)
		}
		switch {
		case !isIdle:
		case failure == nil:
			select {
			case <-r.wake:
			case <-s.Done():
			}
		case wait.Sleep(s.ctx, time.Second):
			s.notices.warn("the records of a key that was blocked wait longer: %v", failure)
		}
	}
}

// readPage reads on for the tail of p that is furthest behind. The page also serves the other tails that stand within it.
func (r *tailReader) readPage(p *partition) (hasRead bool, err error) {
	s := r.session
	s.mu.Lock()
	tails, at := maps.Clone(p.tails), int64(-1)
	for _, t := range tails {
		if p.needsRecords(t) && (at < 0 || t.scanned < at) {
			at = t.scanned
		}
	}
	s.mu.Unlock()
	if at < 0 {
		return false, nil
	}
	page, err := r.source.fetch(p.partitionID, at, scanFetchBytes)
	if err != nil {
		return false, err
	}
	if at < page.start {
		s.reportDeleted(p.partitionID, at, page.start)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p.fillTails(tails, at, page)
	s.reopenTails(time.Now()) // also ends the tails that have nothing left
	s.commits.dueWithin(shortLinger)
	return true, nil
}

// sourceReader reads records again that a session's main reader has passed. It is for one goroutine.
type sourceReader struct {
	session *session
	logs    map[partitionID]*partitionLog // where each partition is read; listed again after an error
}

func newSourceReader(s *session) sourceReader {
	return sourceReader{s, map[partitionID]*partitionLog{}}
}

// fetch reads about that many bytes from an offset on.
func (r sourceReader) fetch(id partitionID, at int64, bytes int32) (fetchedPage, error) {
	s := r.session
	if r.logs[id] == nil {
		logs, err := s.broker.logs.list(s.ctx, id.topic)
		if err != nil || int(id.index) >= len(logs) {
			return fetchedPage{}, cmp.Or(err, errLogEndsEarly)
		}
		r.logs[id] = logs[id.index]
	}
	r.logs[id].fetchBytes = bytes
	page, err := s.broker.logs.fetchPage(s.ctx, r.logs[id], at)
	if page.next = max(page.next, page.start); err == nil && page.next <= at {
		err = errLogEndsEarly // the main reader will notice that too, and rewind the partition
	}
	if err != nil {
		delete(r.logs, id)
	}
	return page, err
}

// seekPastSettled spares a new owner the settled records between the open ones, which after a long block are many. It
// seeks if more offsets lie between than the last fetch has brought.
func (s *session) seekPastSettled(fetches kgo.Fetches) {
	targets := map[string]map[int32]kgo.EpochOffset{}
	s.mu.Lock()
	fetches.EachPartition(func(f kgo.FetchTopicPartition) {
		p := s.assigned.partition(partitionID{f.Topic, f.Partition})
		if p == nil || p.kind != appTopic || p.revoking || len(f.Records) == 0 {
			return
		}
		if wanted := p.firstWanted(); wanted-p.read > int64(len(f.Records)) {
			p.read = wanted
			if targets[p.topic] == nil {
				targets[p.topic] = map[int32]kgo.EpochOffset{}
			}
			targets[p.topic][p.index] = kgo.EpochOffset{Epoch: noLeaderEpoch, Offset: wanted}
		}
	})
	s.mu.Unlock()
	if len(targets) > 0 {
		s.client.SetOffsets(targets)
	}
}
