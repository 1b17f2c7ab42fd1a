package kafka

// This file keeps a consumer's state of one assigned partition. A fetched record waits in a buffer until it is claimed
// for a delivery, and is open from then until it is settled. Each commit stores a [ledger]: the open records, and how
// often each was delivered. A partition of the driver's retry or hold topic has copies of failed records, which wait
// until they are due.
//
// A claim counts a delivery, and a handler gets the record only when that count is committed. To save that wait, a
// consumer may reserve the offsets that come next: it commits their first delivery before their records arrive.

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// entryOverhead is about what a buffered record costs in memory beyond its bytes.
	entryOverhead = 320

	// maxDelay is longer than any delay or hold of a policy. A copy whose header asks for more runs at once.
	maxDelay = 366 * 24 * time.Hour
)

type partitionID struct {
	topic string
	index int32
}

// entry is a record that is not settled yet.
type entry struct {
	openRecord
	raw     *kgo.Record   // nil until it is read, if the ledger came from another session
	key     string        // orders it among other records; empty if it has no order
	delay   time.Duration // of a copy: how long it waits from when it was written
	due     time.Time     // zero without a delay
	settled bool          // it needs no line in the ledger any more, which is also true once it has joined a tail
	hash    uint64        // see tailHash

	// For a record that has failed, and waits in place (session_in_place.go, notes.go).
	failure        *failure
	failedAt       time.Time // the last time
	heldSince      time.Time // see [optional.Held]
	notedAt        time.Time
	notes          []note // of an earlier owner, and the answers to those
	isInherited    bool   // an earlier owner has delivered it, and its notes are not applied yet
	isParkedByHand bool
	isEarly        bool   // it may run although it is not due
	pagedAt        string // its position, while it is in the pages
	wasPaged       bool   // it has come back from the pages, and may always go there again

	// The home of a copy is the partition that the failed record came from. A due copy is forwarded to the member that
	// has that partition, so that it does not run at the same time as another record of its key.
	home      partitionID
	immovable bool // it is too large to be forwarded
}

func (e *entry) size() int { return recordSize(e.raw) + entryOverhead }

// position returns e's value of [HeaderPosition]. e must have been read, or be in the pages with its failure.
func (e *entry) position() string {
	if e.raw == nil {
		return e.pagedAt
	}
	return positionOf(e.raw)
}

func byOffset(a, b *entry) int { return cmp.Compare(a.offset, b.offset) }

// mustStayOpen reports whether a tail would lose what is known about e.
func (e *entry) mustStayOpen() bool { return e.failure != nil || e.isInherited }

// partition is the ledger of an assigned partition, and the records that wait for a delivery. It does no I/O. The session's
// lock guards it.
type partition struct {
	partitionID
	kind topicKind

	next     int64    // the ledger's end: all records below it are settled, except the open ones
	open     []*entry // by offset; snapshot removes the settled ones
	expected []*entry // the open ones from an earlier owner's ledger that are not fetched yet
	changed  bool     // since the last commit
	commit   int64    // the last offset that the coordinator has confirmed
	trimmed  int64    // the session has deleted the finished copies below this offset

	read     int64         // the offset after the last record that was fetched
	waiting  []*entry      // by offset
	bytes    int           // of waiting
	minDelay time.Duration // no waiting record has a shorter delay

	reservation  reservation  // offsets whose first delivery is committed in advance
	lastSnapshot []openRecord // reused by snapshot

	blockers        map[string]*entry // by key: the records that have failed, and wait in place or run again
	needsNotesSince time.Time         // the timestamp of the first record that waits for an earlier owner's notes
	hasNotes        bool

	// For tails (session_tails.go), and to keep retention from them (session_retention.go).
	tails        map[uint64]*tail // by keyHash
	isBufferFull bool             // by itself, and not because all buffers together are
	isCrowded    bool             // a claim has skipped records, and then found no room or no records for going on
	crowdedAt    time.Time        // when that began, with next at crowdedNext
	crowdedNext  int64
	retryTime    time.Duration // see [retention.retryTime]
	expiring     int64         // retention may soon delete the records below this offset, as was found at expiringAt
	expiringAt   time.Time
	needsCheck   bool
	parkBelow    map[uint64]int64 // by keyHash: the key's records below this offset are parked
	compaction   compaction
	passing      passingRecords

	paged    pagedKeys // the blocked keys for which the commit has no room
	vanished int       // the unsettled records that the log no longer has, until they are reported

	paused     bool         // its buffer is full
	revoking   bool         // it is going to another member
	forwarding int          // copies on their way to another partition
	removals   holdRemovals // of a hold topic: tombstones that are not fetched yet, but remove waiting copies
}

// newPartition takes over from the ledger l of the last commit. Reading starts at its first open record.
func newPartition(id partitionID, kind topicKind, l ledger) *partition {
	p := &partition{partitionID: id, kind: kind, next: l.next, changed: true, blockers: map[string]*entry{}, parkBelow: map[uint64]int64{}}
	p.tails = map[uint64]*tail{}
	p.paged = pagedKeys{byHash: map[uint64]*pagedKey{}, failed: map[int64]*entry{}, grown: map[uint64]bool{}}
	p.paged.growth.below = l.lastSettled() + 1
	for _, o := range l.open {
		p.open = append(p.open, &entry{openRecord: o, isInherited: o.delivered && kind == appTopic})
	}
	for _, t := range l.tails {
		p.beginTail(t.hash, t.from)
		p.tails[t.hash].count, p.tails[t.hash].end = t.count, l.next
	}
	p.expected = slices.Clone(p.open)
	p.read = p.firstWanted()
	p.reservation.inherited = l.next + int64(l.reserved) // the end of what the earlier owner had reserved
	return p
}

// firstWanted returns the lowest offset that a new owner has yet to fetch. Tails have a reader of their own.
func (p *partition) firstWanted() int64 {
	if len(p.expected) > 0 {
		return p.expected[0].offset
	}
	return p.next
}

// skipTo notes that there are no more records below offset. Compaction or retention has deleted those that were expected.
func (p *partition) skipTo(offset int64) {
	for len(p.expected) > 0 && p.expected[0].offset < offset {
		p.vanished++
		p.settle(p.expected[0])
		p.expected = p.expected[1:]
	}
	p.read = max(p.read, offset)
}

// add buffers the next record, unless the ledger has it as settled. It returns nil then, and for one in a tail.
func (p *partition) add(raw *kgo.Record, key string, now time.Time) *entry {
	p.skipTo(raw.Offset)
	p.read = raw.Offset + 1
	var e *entry
	switch {
	case len(p.expected) > 0 && p.expected[0].offset == raw.Offset:
		e = p.expected[0]
		p.expected = p.expected[1:]
	case raw.Offset < p.next: // the ledger covers it and does not list it, so it is settled
		return nil
	case raw.Offset < p.reservation.inherited: // an earlier owner has reserved it, and may have run it
		e = &entry{openRecord: openRecord{offset: raw.Offset, deliveries: 1, delivered: true}}
	case p.kind == retryTopic: // a forwarded copy has its earlier deliveries in a header
		e = &entry{openRecord: carriedCount(raw)}
	default:
		e = &entry{openRecord: openRecord{offset: raw.Offset}}
	}
	e.raw = raw
	e.key = key
	if t := p.tailOf(e); t != nil && e.offset < p.next { // its key was folded while it was expected
		p.joinTail(t, e)
		return nil
	}
	if p.kind != appTopic { // a copy
		e.delay, e.due = dueTime(raw, now)
	}
	p.putBack(e)
	return e
}

// dueTime reads when a copy may run: at its timestamp plus the delay in its header. If the writer's clock is ahead, it
// waits no longer than that delay from now.
func dueTime(raw *kgo.Record, now time.Time) (delay time.Duration, due time.Time) {
	text, _ := lastHeader(raw.Headers, headerDelay)
	ms, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil || ms <= 0 || ms > maxDelay.Milliseconds() {
		return 0, time.Time{}
	}
	delay = time.Duration(ms) * time.Millisecond
	waited := now.Sub(raw.Timestamp.Add(time.Millisecond)) // a timestamp is rounded down; never run early
	return delay, now.Add(delay - max(waited, 0))
}

// putBack inserts e among the waiting records, by its offset.
func (p *partition) putBack(e *entry) {
	at := len(p.waiting)
	if at == 0 || e.delay < p.minDelay {
		p.minDelay = e.delay
	}
	if at > 0 && p.waiting[at-1].offset > e.offset { // a newly fetched record goes to the end, without a search
		at, _ = slices.BinarySearchFunc(p.waiting, e, byOffset)
	}
	p.waiting = slices.Insert(p.waiting, at, e)
	p.bytes += e.size()
}

// insertOpen makes a record below the ledger's end open again, and buffers it.
func (p *partition) insertOpen(e *entry) {
	at, _ := slices.BinarySearchFunc(p.open, e, byOffset)
	p.open = slices.Insert(p.open, at, e)
	p.putBack(e)
	p.changed = true
}

// discard settles the waiting records that gone selects.
func (p *partition) discard(gone func(*entry) bool) {
	p.waiting = slices.DeleteFunc(p.waiting, func(e *entry) bool {
		if gone(e) {
			p.bytes -= e.size()
			p.settle(e)
		}
		return e.settled // p.settle has just set it
	})
}

// settle marks e as finished. The next snapshot drops it from the ledger.
func (p *partition) settle(e *entry) {
	p.unblock(e)
	e.settled = true
	e.raw = nil
	p.changed = true
}

// choice is what claim does with a waiting record.
type choice uint8

const (
	take choice = iota
	skip        // it stays, and later ones may pass it
	stop        // it stays, and so do all later ones
)

// whenDue takes a record whose time has come. At one that is not due it stops, unless a record with a shorter delay may
// wait behind it.
func (p *partition) whenDue(e *entry, now time.Time) choice {
	switch {
	case p.revoking:
		return stop
	case !e.due.After(now):
		return take
	case e.failure != nil: // it waits in place, among records that have no delay
		return skip
	case e.delay > p.minDelay:
		// A partition normally has copies of one delay, which fall due in order. But the retry schedule may have
		// changed, or another member may have forwarded a due copy here.
		return skip
	}
	return stop
}

// claim counts a delivery for up to n waiting records that choose takes, and returns them. It stops before the open
// records could need more than room bytes in the ledger, in whichever order they are settled.
func (p *partition) claim(n, room int, choose func(*entry) choice) (claimed []*entry) {
	if len(p.waiting) == 0 {
		return nil
	}
	if len(p.tails) > 0 {
		room -= room / 16 // so that a tail can always reopen a record
	}
	used, previous := p.ledgerSize() // previous is the offset of the last record that used includes
	claimed = make([]*entry, 0, min(n, len(p.waiting)))
	var skipped []*entry
	afterLastClaimed := 0 // p.waiting[:afterLastClaimed] has exactly the records in claimed and skipped
	hasSkipped, isAtEnd := false, true
	for i, e := range p.waiting {
		if len(claimed) == n {
			hasSkipped = false // they have not kept it from anything
			break
		}
		if p.tailOf(e) != nil { // it takes no room
			continue
		}
		if e.offset >= p.next { // it is not in the ledger yet
			used += e.maxSize(previous)
			previous = e.offset
			if used > room {
				isAtEnd = false
				break
			}
		}
		c := choose(e)
		if c == stop {
			hasSkipped = false
			break
		}
		hasSkipped = hasSkipped || c == skip
		if c == take {
			skipped = append(skipped, p.waiting[afterLastClaimed:i]...)
			claimed = append(claimed, e)
			afterLastClaimed = i + 1
			e.deliveries++
			p.bytes -= e.size()
			p.changed = true
		}
	}
	p.isCrowded = p.isCrowded || hasSkipped && (!isAtEnd || p.isBufferFull)
	p.dropClaimed(afterLastClaimed, skipped)
	return claimed
}

// dropClaimed takes the first n waiting records into the ledger, and leaves only the skipped ones of them waiting.
func (p *partition) dropClaimed(n int, skipped []*entry) {
	// Skipped records become open too, or the ledger would show them as settled.
	for _, e := range p.waiting[:n] {
		if e.offset >= p.next {
			p.enter(e)
		}
	}
	if p.mayHaveTails() {
		skipped = slices.DeleteFunc(skipped, func(e *entry) bool { return e.settled })
	}
	// Drop the claimed records, and keep the skipped ones at the front. After the cut, just as many cleared places are
	// left as there are skipped records.
	clear(p.waiting[:n])
	p.waiting = p.waiting[n-len(skipped):]
	copy(p.waiting, skipped)
}

// enter moves the ledger's end past e, which becomes open or joins its tail.
func (p *partition) enter(e *entry) {
	if t := p.tailOf(e); t != nil {
		p.bytes -= e.size()
		p.joinTail(t, e)
	} else {
		p.open = append(p.open, e)
	}
	p.next = e.offset + 1
}

// ledgerSize is [ledger.maxSize] without a snapshot. It also returns the offset of the last open record.
func (p *partition) ledgerSize() (size int, last int64) {
	size, last = sizeOfTails(len(p.tails)), p.next
	for _, e := range p.open {
		if !e.settled {
			size += e.maxSize(min(last, e.offset)) // min gives the first one no gap before it
			last = e.offset
		}
	}
	return size, last
}

// advance moves the ledger past offsets without a record to deliver, so that the group's lag can reach zero.
func (p *partition) advance() {
	first, _ := slices.BinarySearchFunc(p.waiting, p.next, func(e *entry, next int64) int { return cmp.Compare(e.offset, next) })
	end := first // p.waiting[first:end] join their tails
	for ; end < len(p.waiting) && p.tailOf(p.waiting[end]) != nil; end++ {
		p.enter(p.waiting[end])
	}
	p.waiting = slices.Delete(p.waiting, first, end)
	frontier := p.read // the first offset that may still need a claim
	if first < len(p.waiting) {
		frontier = p.waiting[first].offset
	}
	if frontier > p.next {
		p.next = frontier
		p.changed = true
	}
}

// snapshot returns the ledger, without the keys in pages. The next call overwrites it.
func (p *partition) snapshot() ledger {
	p.open = slices.DeleteFunc(p.open, func(e *entry) bool { return e.settled })
	p.lastSnapshot = p.lastSnapshot[:0]
	for _, e := range p.open {
		p.lastSnapshot = append(p.lastSnapshot, e.openRecord)
	}
	l := ledger{next: p.next, open: p.lastSnapshot}
	for hash, t := range p.tails {
		l.tails = append(l.tails, keyTail{hash, t.from(), t.count})
	}
	slices.SortFunc(l.tails, func(a, b keyTail) int { return cmp.Compare(a.hash, b.hash) })
	// Reserve up to the end of the earlier owner's reservation (inherited) or of this member's own (wanted), whichever
	// is later. That is nothing once p.next has passed both.
	l.reserved = int(max(p.reservation.inherited, p.reservation.wanted, p.next) - p.next)
	return l
}

// rewind forgets the records from offset on, after the log was truncated. The caller has taken back their deliveries.
func (p *partition) rewind(offset int64) {
	p.skipTo(offset) // the expected records below offset will not come
	later := func(e *entry) bool { return e.offset >= offset }
	p.discard(later)
	p.open = slices.DeleteFunc(p.open, later)
	p.expected = nil
	p.rewindTails(offset)
	p.paged.truncate(offset)
	clear(p.parkBelow)
	for place, end := range p.passing {
		p.passing[place] = min(end, offset)
	}
	p.compaction = compaction{isOn: p.compaction.isOn}
	p.expiring = min(p.expiring, offset)
	p.next = min(p.next, offset)
	p.read = offset
	p.changed = true
	p.commit = min(p.commit, offset)
	p.removals = holdRemovals{}
	p.reservation = reservation{}
}
