package kafka

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// pageModel is a tailModel with so many failing keys that they need pages. A move takes three of its steps, so claims,
// failures, truncations and kills also come in the middle of one.
type pageModel struct {
	tailModel
	now   time.Time
	hold  holdLog
	byKey map[string][]*kgo.Record

	move    *pageMove
	chain   *pageChain     // of move, once its page is written
	counted map[string]int // how often each case has come up
}

const modelKeys = 400

var modelSeeds = flag.Uint("seeds", 8, "how many random runs the model of pages makes")

func (m *pageModel) append(n int) {
	for range n {
		key := m.random.IntN(modelKeys)
		if m.random.IntN(3) == 0 {
			key = m.random.IntN(8) // these get tails
		}
		r := &kgo.Record{Offset: m.end() + m.random.Int64N(2), Key: fmt.Append(nil, key)}
		m.log = append(m.log, r)
		m.byKey[string(r.Key)] = append(m.byKey[string(r.Key)], r)
		m.unsettled[r.Offset] = true
	}
}

func (m *pageModel) isBlocked(e *entry) bool {
	blocker := m.p.blockers[e.key]
	return blocker != nil && blocker != e || m.p.paged.holdsBack(e)
}

func (m *pageModel) claim() {
	p, room := m.p, m.p.room(m.limit)
	p.reopen(room, func(e *entry) bool { return e.failure != nil || m.isBlocked(e) })
	taken := map[string]bool{}
	claimed := p.claim(m.random.IntN(60), room, func(e *entry) choice {
		e.isInherited = false
		if e.due.After(m.now) || m.isBlocked(e) || m.holds(e.key) || taken[e.key] {
			return skip
		}
		taken[e.key] = true
		return take
	})
	for _, e := range claimed {
		first := slices.IndexFunc(m.byKey[e.key], func(r *kgo.Record) bool { return m.unsettled[r.Offset] })
		if e.delivered = true; first < 0 || m.byKey[e.key][first].Offset != e.offset {
			m.Fatalf("offset %d of key %s is repeated, or overtakes another", e.offset, e.key)
		}
	}
	m.claimed = append(m.claimed, claimed...)
	if p.isCrowded && !p.fold(room, func(e *entry) keyUse {
		if e.failure != nil || m.isBlocked(e) {
			return keyBlocked
		}
		return keyIdle
	}) {
		p.paged.isStopped = true
	}
	p.isCrowded, p.isBufferFull = false, m.random.IntN(20) == 0
	p.advance()
}

func (m *pageModel) settle() {
	m.claimed = slices.DeleteFunc(m.claimed, func(e *entry) bool {
		switch {
		case m.random.IntN(4) == 0:
			return false
		case m.blocked[e.key]:
			e.deliveries = 0
			m.p.putBack(e)
			m.p.block(e, anyFailure(e.key), m.now.Add(time.Duration(1+m.random.IntN(60))*time.Second))
		default:
			m.p.paged.growth.noteSuccess(e.offset)
			m.p.settle(e)
			delete(m.unsettled, e.offset)
		}
		return true
	})
}

// stepMove takes the next step of the pager. Some of its reads and writes fail.
func (m *pageModel) stepMove() {
	p, ks := m.p, &m.p.paged
	switch {
	case m.move == nil || ks.move != m.move:
		m.move, m.chain = p.beginMove(m.limit, m.now), nil
		for _, offset := range p.wanted(m.move) {
			if m.random.IntN(300) == 0 {
				m.move.readTo = offset
				break
			}
			m.move.bodies[offset] = m.page(offset, 1).records[0]
		}
	case m.chain != nil:
		m.counted["returned"] += len(m.move.returning)
		p.finishMove(m.move, *m.chain, func(r *kgo.Record) string { return string(r.Key) }, m.now)
	default:
		ks.growth.advance(ks.isStopped, p.next, m.now)
		if !p.draftMove(m.move, m.limit, m.now) {
			ks.move = nil
			return
		}
		chain, err := ks.chain.draft(ks.byHash, m.move.changes, "hold", 1000, m.now).write(func(content []byte) (int64, error) {
			if offset, _ := m.hold.store(content); m.random.IntN(30) > 0 {
				return offset, nil
			}
			return 0, errors.New("the answer is lost")
		})
		if m.chain = &chain; err != nil {
			ks.move = nil
		}
	}
}

func (m *pageModel) truncate() {
	m.counted["truncated with pages"] += min(len(m.p.paged.byHash), 1)
	cut := m.log[len(m.log)-1-m.random.IntN(len(m.log)/2)].Offset
	for _, r := range m.page(m.p.read, len(m.log)).records { // a fetch would first bring the records that are left
		m.p.add(r, string(r.Key), time.Time{})
	}
	isCut := func(r *kgo.Record) bool { return r.Offset >= cut }
	m.log = slices.DeleteFunc(m.log, func(r *kgo.Record) bool {
		if isCut(r) {
			delete(m.unsettled, r.Offset)
			m.byKey[string(r.Key)] = slices.DeleteFunc(m.byKey[string(r.Key)], isCut)
		}
		return isCut(r)
	})
	m.claimed = slices.DeleteFunc(m.claimed, func(e *entry) bool {
		if e.offset >= m.end() {
			m.p.putBack(e)
		}
		return e.offset >= m.end()
	})
	m.p.rewind(m.end())
	m.isExact = false
	m.append(50)
}

// checkCommit checks that the commit and its pages say exactly which records are unsettled. It returns a new owner.
func (m *pageModel) checkCommit() (offset int64, nextOwner func() *partition) {
	offset, metadata := m.p.encode(m.limit)
	stored := decodeLedger(offset, metadata)
	nextOwner = func() *partition { return newPartition(partitionID{}, appTopic, stored) }
	if c, isPaged := decodePagedCommit(offset, metadata); isPaged {
		keys, err := readPages(c.newest, m.hold.fetch)
		if err != nil {
			m.Fatal(err)
		}
		stored = c.whole(keys)
		nextOwner = func() *partition { return newPagedPartition(partitionID{}, c, keys) }
		m.counted["paged commit"]++
		m.counted["paged tail"] += min(len(stored.tails)-len(c.rest.tails), 1)
	}
	if len(metadata) > m.limit || stored.lowest() != offset {
		m.Fatalf("%d bytes are committed at %d, and the ledger begins at %d", len(metadata), offset, stored.lowest())
	}
	waiting := int64(0)
	for _, r := range m.log {
		waits := !stored.settled(r.Offset) || stored.inTail(r.Key, r.Offset)
		if waits != m.unsettled[r.Offset] {
			m.Fatalf("offset %d of key %s is unsettled: %v, but not by the commit from %d to %d", r.Offset, r.Key, m.unsettled[r.Offset], offset, stored.next)
		}
		if waits && r.Offset < stored.next {
			waiting++
		}
	}
	if counted := stored.next - stored.countSettled(); m.isExact && counted != waiting {
		m.Fatalf("%d records wait, and the commit counts %d", waiting, counted)
	}
	return offset, nextOwner
}

// kill starts a new owner. If the pages are gone, that repeats all records from the committed offset on.
func (m *pageModel) kill(offset int64, nextOwner func() *partition, losesPages bool) {
	m.isExact = m.isExact && m.p.paged.isEmpty() // the counts of tails are written only now and then
	m.counted["killed with pages"] += min(len(m.p.paged.byHash), 1)
	_, metadata := m.p.encode(m.limit)
	m.p, m.claimed = nextOwner(), nil
	if c, isPaged := decodePagedCommit(offset, metadata); isPaged && losesPages {
		m.counted["missing page"]++
		m.hold.pages[c.newest.end-1] = nil
		if _, err := readPages(c.newest, m.hold.fetch); !errors.Is(err, errPageMissing) {
			m.Fatalf("a missing page gives %v", err)
		}
		m.p = newPartition(partitionID{}, appTopic, decodeLedger(offset, metadata))
		for _, r := range m.page(offset, len(m.log)).records {
			m.unsettled[r.Offset] = true
		}
	}
	m.p.paged.endInheritance(m.now) // without notes, each record runs at once
}

func (m *pageModel) step(hasFaults bool) {
	m.now = m.now.Add(scanInterval)
	for range 3 {
		m.fetch()
	}
	m.claim()
	m.settle()
	for range m.random.IntN(4) {
		m.stepMove()
	}
	if hasFaults && m.random.IntN(150) == 0 {
		m.truncate()
	}
	if offset, nextOwner := m.checkCommit(); m.random.IntN(80) == 0 {
		m.kill(offset, nextOwner, hasFaults && m.random.IntN(4) == 0)
	}
}

// run adds records while most keys fail, and then lets all succeed.
func (m *pageModel) run(hasFaults bool) {
	stepUntil := func(what string, isReached func() bool) {
		for step := 0; !isReached(); step++ {
			if m.step(false); step > 2000 {
				m.Fatalf("%s: %d records are left, %d keys are in pages, and the commit is %+v", what, len(m.unsettled), len(m.p.paged.byHash), m.p.snapshot())
			}
		}
	}
	for key := range modelKeys {
		m.blocked[fmt.Sprint(key)] = m.random.IntN(10) < 8
	}
	m.append(600)
	for range 150 {
		m.append(m.random.IntN(12))
		key := fmt.Sprint(m.random.IntN(1 + m.random.IntN(modelKeys)))
		m.blocked[key] = !m.blocked[key]
		m.step(hasFaults)
	}
	stepUntil("healthy keys wait", func() bool {
		return !slices.ContainsFunc(m.log, func(r *kgo.Record) bool { return m.unsettled[r.Offset] && !m.blocked[string(r.Key)] })
	})
	clear(m.blocked)
	stepUntil("after the fix", func() bool { return len(m.unsettled) == 0 && !m.p.mayHaveTails() })
	if offset, metadata := m.p.encode(m.limit); offset != m.end() || metadata != "" || len(m.p.paged.failed) > 0 || m.p.paged.records != 0 {
		m.Errorf("the last commit is %d, %q, with %+v", offset, metadata, m.p.paged)
	}
}

func TestPages_lose_repeat_and_reorder_nothing_and_stop_no_healthy_key(t *testing.T) {
	counted := map[string]int{}
	for seed := range uint64(*modelSeeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &pageModel{now: time.Now(), byKey: map[string][]*kgo.Record{}, counted: counted}
			m.tailModel = tailModel{
				T: t, random: rand.New(rand.NewPCG(seed, 0)), unsettled: map[int64]bool{}, blocked: map[string]bool{}, limit: 2 * pagedOverhead,
				isExact: true, p: newPartition(partitionID{}, appTopic, ledger{}),
			}
			m.run(seed%2 == 0)
		})
	}
	for _, name := range []string{"paged commit", "paged tail", "returned", "killed with pages", "truncated with pages", "missing page"} {
		if counted[name] == 0 {
			t.Errorf("no case of %q in %v", name, counted)
		}
	}
}
