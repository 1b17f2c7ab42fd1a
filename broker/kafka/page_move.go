package kafka

// This file moves records between a partition's commit and its pages. Blocked keys leave when the commit is full. Their
// records come back when they may run: first the one that has failed, and after it the others, a few at a time.
//
// A move has three steps, each under the session's lock. The I/O between them is in session_pager.go.
//
//	beginMove    chooses the records that come back; their bodies are then read from the log
//	draftMove    chooses those that leave; the page is then written
//	finishMove   changes the partition, and so its next commit

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// maxListed is how many records of a key the pages list one by one. The later ones become its tail, which takes no
	// memory, but must be searched for in the log.
	maxListed = 16

	// maxListedExpiring is the same for records that retention may soon delete. In a tail they would be parked at once.
	maxListedExpiring = 1024

	// maxFreeTails is how many tails may run at once. With more, each would get too little of the commit.
	maxFreeTails = 64

	// maxReturnedBytes bounds the bodies that have come back from the pages, and still wait in the buffer.
	maxReturnedBytes = 8 << 20

	// scanInterval is how often the pages are searched for records that may run. A retry from there is that much late.
	// A search visits each key, so it comes less often if they are many.
	scanInterval       = 200 * time.Millisecond
	scanIntervalPerKey = 10 * time.Microsecond

	// recountInterval is how often a page is written only because tails have grown.
	recountInterval = 5 * time.Second
)

// pageMove is one change of a partition's pages.
type pageMove struct {
	returning []returningKey
	size      int                   // the most bytes that those add to the commit
	bodies    map[int64]*kgo.Record // of their records, as far as the log has them
	readTo    int64                 // the log was searched for those below this offset

	leaving map[uint64][]*entry // by hash and then by offset; they are not claimed meanwhile
	end     int64               // the ledger's end must then be here at least

	bodyRoom int // the bytes of bodies that the partition may keep for its pages

	changes map[uint64]*pagedKey // what the pages then have of each key; a tail has its count of this moment
}

// returningKey is the first records of a key in the pages, or its tail if it has no others.
type returningKey struct {
	hash uint64
	open []openRecord
}

// beginMove returns a move with the records that may run now, as far as the commit has room for them.
func (p *partition) beginMove(metadataLimit int, now time.Time) *pageMove {
	ks := &p.paged
	m := &pageMove{bodies: map[int64]*kgo.Record{}, readTo: math.MaxInt64}
	ks.move = m
	if ks.isEmpty() || len(p.expected) > 0 || p.returnedBytes() >= maxReturnedBytes { // an expected record may have to run first
		return m
	}
	used, _ := p.ledgerSize()
	room := min(pagedRoom(metadataLimit)-used, pagedRoom(metadataLimit)/2)
	firstOpen, freeTails := p.firstOpenByKey(), p.tailSlots(metadataLimit)
	if len(ks.ready) == 0 && !now.Before(ks.scanAt) {
		ks.findReady(firstOpen, freeTails, now)
	}
	for ; len(ks.ready) > 0; ks.ready = ks.ready[1:] {
		k := ks.byHash[ks.ready[0]]
		if k == nil || len(k.open) == 0 && freeTails <= 0 {
			continue
		}
		if _, isReady := ks.readyAt(k, firstOpen, now); !isReady {
			continue
		}
		next, size := p.nextOf(k, room-m.size)
		if size == 0 {
			ks.isStopped = ks.isStopped || m.size == 0
			break
		}
		if len(next.open) == 0 {
			freeTails--
		}
		m.returning, m.size = append(m.returning, next), m.size+size
	}
	return m
}

// nextOf returns what comes back next of k, and the most bytes that this takes. Those are 0 if nothing fits into room.
func (p *partition) nextOf(k *pagedKey, room int) (next returningKey, size int) {
	next.hash = k.hash
	if len(k.open) == 0 && 2*tailSize <= room {
		return next, 2 * tailSize // see ledgerSize
	}
	most := maxListed
	if p.paged.failed[k.first()] != nil { // it may well fail again
		most = 1
	}
	for i, o := range k.open[:min(len(k.open), most)] {
		// No gap that it adds to the ledger, before or after it, is wider than all offsets that wait.
		widest := openRecord{offset: p.next, deliveries: o.deliveries, delivered: o.delivered}.maxSize(min(p.paged.lowest, p.firstOpen()))
		if size+widest > room {
			break
		}
		next.open, size = k.open[:i+1], size+widest
	}
	return next, size
}

func (p *partition) firstOpen() int64 {
	if len(p.open) > 0 {
		return p.open[0].offset
	}
	return p.next
}

// tailSlots returns how many tails may come back from the pages.
func (p *partition) tailSlots(metadataLimit int) int {
	free := maxFreeTails
	for _, t := range p.tails {
		free -= min(t.window, 1)
	}
	return min(free, pagedClaimRoom(metadataLimit)*7/8/tailSize-1-len(p.tails)) // the rest is for their records
}

// returnedBytes returns the size of the buffered records that have come back from the pages.
func (p *partition) returnedBytes() (n int) {
	for _, e := range p.waiting {
		if e.offset >= p.next {
			break
		}
		if e.wasPaged {
			n += e.size()
		}
	}
	return n
}

// wanted returns the offsets whose records m needs from the log, in order.
func (p *partition) wanted(m *pageMove) (offsets []int64) {
	for _, k := range m.returning {
		for _, o := range k.open {
			if e := p.paged.failed[o.offset]; e == nil || e.raw == nil {
				offsets = append(offsets, o.offset)
			}
		}
	}
	slices.Sort(offsets)
	return offsets
}

// draftMove adds to m the blocked keys, if the commit needs their room. It reports whether a page must be written.
func (p *partition) draftMove(m *pageMove, metadataLimit int, now time.Time) bool {
	ks := &p.paged
	m.draftReturning(ks)
	used, _ := p.ledgerSize()
	isTight := used >= pagedClaimRoom(metadataLimit)/3 || p.returnedBytes() >= maxReturnedBytes
	if ks.isStopped || isTight && !ks.isEmpty() {
		p.chooseLeaving(m, metadataLimit, now)
	}
	ks.isStopped = false
	if len(m.changes) == 0 && !ks.chain.needsRenewal(now) && (len(ks.grown) == 0 || now.Sub(ks.writtenAt) < recountInterval) {
		return false
	}
	for hash := range ks.grown {
		if k := ks.byHash[hash]; k != nil && m.changes[hash] == nil {
			m.changes[hash] = k
		}
	}
	clear(ks.grown) // if the write fails, only the counts stay too low
	return true
}

// draftReturning notes what stays of the returning keys. The records that were not read stay too.
func (m *pageMove) draftReturning(ks *pagedKeys) {
	m.changes = map[uint64]*pagedKey{}
	returning := m.returning[:0]
	for _, r := range m.returning {
		k := *ks.byHash[r.hash]
		if len(r.open) == 0 {
			k.tail = nil
		} else if r.open = m.whoseBodiesAreKnown(r.open, ks); len(r.open) == 0 {
			continue
		}
		k.open = k.open[len(r.open):]
		returning, m.changes[r.hash] = append(returning, r), &k
	}
	m.returning = returning
}

// whoseBodiesAreKnown returns the first of open, up to one for which the log was not searched.
func (m *pageMove) whoseBodiesAreKnown(open []openRecord, ks *pagedKeys) []openRecord {
	for i, o := range open {
		if e := ks.failed[o.offset]; o.offset >= m.readTo && (e == nil || e.raw == nil) {
			return open[:i]
		}
	}
	return open
}

// chooseLeaving adds the records that may leave to m. It also takes those just beyond the ledger's end, so that a long
// run of them needs no room in the commit.
func (p *partition) chooseLeaving(m *pageMove, metadataLimit int, now time.Time) {
	leaving, end := map[uint64][]*entry{}, p.next
	for _, e := range p.waiting {
		switch {
		case p.tailOf(e) != nil:
		case p.mayLeave(e, now) && m.changes[e.tailHash()] == nil:
			leaving[e.hash] = append(leaving[e.hash], e)
		case e.offset >= p.next:
			p.setLeaving(m, leaving, end, metadataLimit)
			return
		}
		end = max(end, e.offset+1)
	}
	p.setLeaving(m, leaving, end, metadataLimit)
}

// mayLeave reports whether e waits for its retry, or behind a record that has failed or is in the pages.
func (p *partition) mayLeave(e *entry, now time.Time) bool {
	blocker := p.blockers[e.key]
	switch {
	case blocker == e:
		return p.paged.growth.allows(e) && e.due.After(now) && !e.isEarly
	case blocker != nil && blocker.offset < e.offset && p.paged.growth.allows(blocker):
		return true
	}
	return p.paged.holdsBack(e)
}

// setLeaving makes those records a part of m, unless they are the first to leave, and free too little of the commit for
// it to point to a page.
func (p *partition) setLeaving(m *pageMove, leaving map[uint64][]*entry, end int64, metadataLimit int) {
	if p.paged.isEmpty() {
		rest := p.snapshot()
		isLeaving := map[int64]bool{}
		for _, entries := range leaving {
			for _, e := range entries {
				isLeaving[e.offset] = true
			}
		}
		rest.open = slices.DeleteFunc(rest.open, func(o openRecord) bool { return isLeaving[o.offset] })
		rest.tails = slices.DeleteFunc(rest.tails, func(t keyTail) bool { return leaving[t.hash] != nil })
		if metadataLimit < 2*pagedOverhead || rest.maxSize() > pagedClaimRoom(metadataLimit) {
			return
		}
	}
	m.leaving, m.end = leaving, end
	for hash, entries := range leaving {
		m.changes[hash] = p.pagedWith(hash, entries)
	}
}

// pagedWith returns what the pages have of a key once entries have left, and with them its tail.
func (p *partition) pagedWith(hash uint64, entries []*entry) *pagedKey {
	k := &pagedKey{hash: hash}
	if old := p.paged.byHash[hash]; old != nil {
		k.open = slices.Clone(old.open)
	}
	for _, e := range entries {
		k.open = append(k.open, e.openRecord)
	}
	slices.SortFunc(k.open, func(a, b openRecord) int { return cmp.Compare(a.offset, b.offset) })
	if t := p.anyTail(hash); t != nil {
		k.tail = &tail{count: t.count, scanned: t.from(), end: t.end}
	}
	listed := min(len(k.open), maxListed)
	for listed < min(len(k.open), maxListedExpiring) && k.open[listed].offset < p.expiring {
		listed++
	}
	for listed < len(k.open) && !p.passing.precedeTail(hash, k.open[listed].offset) {
		listed++
	}
	if rest := k.open[listed:]; len(rest) > 0 {
		k.tail = cmp.Or(k.tail, &tail{})
		k.tail.count, k.tail.scanned, k.tail.end = k.tail.count+len(rest), rest[0].offset, max(k.tail.end, rest[len(rest)-1].offset+1)
	}
	k.open = slices.Clone(k.open[:listed]) // without spare capacity
	return k
}

// finishMove applies m, whose page ends chain. orderKey returns the key of a record that comes back.
func (p *partition) finishMove(m *pageMove, chain pageChain, orderKey func(*kgo.Record) string, now time.Time) {
	ks := &p.paged
	for _, e := range p.waiting {
		if e.offset >= m.end {
			break
		}
		if e.offset >= p.next {
			p.enter(e)
		}
	}
	lowestReturns := ks.isEmpty()
	for _, r := range m.returning {
		old := ks.byHash[r.hash]
		lowestReturns = lowestReturns || old.first() == ks.lowest
		ks.set(m.changes[r.hash])
		p.takeBack(old, r.open, m.bodies, orderKey)
	}
	for hash, entries := range m.leaving {
		p.leave(m.changes[hash], entries, m.bodyRoom)
		ks.lowest = min(ks.lowest, m.changes[hash].first())
	}
	p.joinTails() // the records that have entered the ledger since the draft
	if lowestReturns {
		ks.findLowest()
	}
	ks.chain, ks.writtenAt, ks.isStale, ks.move = chain, now, false, nil
	p.changed = true
}

// leave takes entries and their key's tail out of the commit. k is what the page has of that key.
func (p *partition) leave(k *pagedKey, entries []*entry, bodyRoom int) {
	if t := p.anyTail(k.hash); t != nil { // records may have joined it since the draft
		listed := len(entries)
		if old := p.paged.byHash[k.hash]; old != nil {
			listed += len(old.open)
		}
		count := t.count + listed - len(k.open)
		if count != k.tail.count {
			p.paged.grown[k.hash] = true
		}
		k.tail.count, k.tail.end = count, max(k.tail.end, t.end)
	}
	delete(p.tails, k.hash)
	p.paged.set(k)
	for _, e := range entries {
		if e.failure != nil && e.offset == k.first() {
			p.paged.addFailed(e, bodyRoom)
		}
		p.bytes -= e.size()
		p.settle(e)
	}
}

// takeBack gives the first records of k back to the commit and the buffer, or its tail if open is empty.
func (p *partition) takeBack(k *pagedKey, open []openRecord, bodies map[int64]*kgo.Record, orderKey func(*kgo.Record) string) {
	if len(open) == 0 {
		k.tail.window = 1 // so that it counts as free at once
		p.tails[k.hash] = k.tail
	}
	for _, o := range open {
		e, raw := p.paged.takeFailed(o.offset), bodies[o.offset]
		if e != nil && e.raw != nil {
			raw = e.raw
		}
		if raw == nil || keyHash(raw.Key) != k.hash {
			p.vanished++
			continue
		}
		if e != nil {
			e.failure = p.paged.failureOf(e)
		}
		if e == nil || e.failure == nil || e.pagedAt != positionOf(raw) { // a note can be about a topic that has been deleted
			e = &entry{openRecord: o}
		}
		e.raw, e.key, e.pagedAt, e.wasPaged = raw, orderKey(raw), "", true
		if e.failure != nil {
			p.blockers[e.blockerKey()] = e
		}
		p.insertOpen(e)
	}
}
