package kafka

// This file does the I/O of the moves between commits and pages (page_move.go). A move that fails changes nothing: the
// commit stays full, so the partition stops, and the keys in the pages wait longer.

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
)

const (
	// maxPageSize is well below the default of max.message.bytes. The pager halves it for a topic that refuses a page.
	maxPageSize = 256 << 10

	// movePause is the time between two moves while more records are ready to come back.
	movePause = 10 * time.Millisecond
)

// pager makes a session's moves, one at a time. Only its goroutine uses its fields, except wake.
type pager struct {
	session  *session
	wake     signal
	source   sourceReader
	pageSize int

	vanished   int // records that are not reported yet; their partitions may have gone to another member
	vanishedIn partitionID
}

func newPager(s *session) *pager {
	return &pager{session: s, wake: make(signal, 1), source: newSourceReader(s), pageSize: maxPageSize}
}

func (g *pager) run() {
	s := g.session
	for {
		pause := time.Second
		for _, p := range g.partitions() {
			hasMore, err := g.move(p)
			switch {
			case err != nil && wait.Sleep(s.ctx, time.Second):
				s.notices.warn("partition %d of topic %s: its blocked keys wait longer, and can stop the other keys: %v", p.index, p.topic, err)
			case hasMore:
				pause = movePause
			}
			pause = min(pause, scanInterval)
		}
		g.reportVanished(s.notices.warn)
		select {
		case <-g.wake:
		case <-time.After(pause):
		case <-s.Done():
			g.reportVanished(s.notices.warnNow)
			return
		}
	}
}

// partitions returns those that have pages or need some.
func (g *pager) partitions() (all []*partition) {
	s := g.session
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.assigned.partitions {
		if !p.revoking && (p.paged.isStopped || !p.paged.isEmpty()) {
			all = append(all, p)
		}
	}
	return all
}

// move makes one move if p needs it, and reports whether more records are ready to come back.
func (g *pager) move(p *partition) (hasMore bool, err error) {
	s := g.session
	s.mu.Lock()
	m := p.beginMove(s.commits.metadataLimit, time.Now())
	wanted := p.wanted(m)
	s.mu.Unlock()
	readErr := g.readBodies(p.partitionID, m, wanted)

	draft, isNeeded := g.draft(p, m)
	var chain pageChain
	if isNeeded {
		chain, err = draft.write(g.store)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if p.paged.move == m && isNeeded && err == nil { // otherwise the log may have been truncated meanwhile
		p.finishMove(m, chain, func(r *kgo.Record) string { return s.orderKey(r, appTopic) }, time.Now())
	}
	p.paged.move = nil
	if isNeeded {
		s.commits.dueNow()
	}
	return len(p.paged.ready) > 0, cmp.Or(err, readErr)
}

// draft completes m, and returns the page that it needs, if any.
func (g *pager) draft(p *partition, m *pageMove) (d pageDraft, isNeeded bool) {
	s, now := g.session, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	keys, bodyBytes := 0, 0
	for _, other := range s.assigned.partitions {
		keys, bodyBytes = keys+len(other.paged.byHash), bodyBytes+other.paged.bodyBytes
	}
	if p.compaction.isOn {
		m.bodyRoom = maxKeptBodies - bodyBytes + p.paged.bodyBytes
	}
	if keys < maxPagedKeys {
		p.paged.growth.advance(p.paged.isStopped, p.next, now)
		if p.paged.isStopped && p.mustOutrunCompaction() {
			p.paged.growth.below = max(p.paged.growth.below, p.next)
		}
	}
	if p.paged.move != m || !p.draftMove(m, s.commits.metadataLimit, now) {
		return d, false
	}
	return p.paged.chain.draft(p.paged.byHash, m.changes, s.topology.own[holdTopic].name, g.pageSize, now), true
}

// readBodies gives m the records at the wanted offsets, until it has enough bytes.
func (g *pager) readBodies(id partitionID, m *pageMove, wanted []int64) error {
	for bytes := 0; len(wanted) > 0; {
		if bytes >= maxReturnedBytes/2 {
			m.readTo = wanted[0]
			return nil
		}
		fetched, err := g.source.fetch(id, wanted[0], fetchBytesFor(wanted, g.session.fetchSizer.storedSize(id.topic)))
		if err != nil {
			m.readTo = wanted[0]
			return err
		}
		for _, r := range fetched.records {
			if _, isWanted := slices.BinarySearch(wanted, r.Offset); isWanted {
				m.bodies[r.Offset] = cloneRecord(r)
				bytes += recordSize(r)
			}
		}
		passed, _ := slices.BinarySearch(wanted, fetched.next)
		wanted = wanted[passed:]
	}
	return nil
}

// fetchBytesFor returns how much to fetch for the first of wanted and those near it, if a record takes recordBytes in the
// log. So a lone retry does not cost a whole fetch.
func fetchBytesFor(wanted []int64, recordBytes float64) int32 {
	recordBytes = max(recordBytes, 16) // it is 0 before the first fetch
	near, _ := slices.BinarySearch(wanted, wanted[0]+1+int64(scanFetchBytes/recordBytes))
	return int32(min(minFetchBytes+2*recordBytes*float64(wanted[near-1]-wanted[0]), scanFetchBytes))
}

// store writes a page, and returns its offset. Its key is random, so that compaction keeps it.
func (g *pager) store(content []byte) (offset int64, err error) {
	s := g.session
	page := &kgo.Record{Topic: s.topology.own[holdTopic].name, Partition: replayPartition, Key: []byte("page " + rand.Text())}
	page.Headers = appendHeader(nil, headerPage, content)
	offset, err = s.broker.producer.sendForOffset(s.ctx, page)
	if isTooLarge(err) {
		g.pageSize = max(min(g.pageSize, len(content))/2, minBatch)
	}
	if err != nil {
		return 0, fmt.Errorf("a page of the ledger cannot be written: %w", err)
	}
	return offset, nil
}

// reportVanished warns of the unsettled records that the log no longer has. warn may put that off.
func (g *pager) reportVanished(warn func(format string, args ...any) bool) {
	s := g.session
	s.mu.Lock()
	for _, p := range s.assigned.partitions {
		if p.vanished > 0 && p.kind == appTopic {
			g.vanished, g.vanishedIn, p.vanished = g.vanished+p.vanished, p.partitionID, 0
		}
	}
	s.mu.Unlock()
	if g.vanished > 0 && warn("compaction or retention has deleted %s that had not succeeded, such as in partition %d of topic %s; their keys go on without them",
		textfmt.Amount(int64(g.vanished), "record"), g.vanishedIn.index, g.vanishedIn.topic) {
		g.vanished = 0
	}
}
