package kafka

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestLedger_with_tails_keeps_its_stored_form(t *testing.T) {
	l := ledger{next: 4000, open: []openRecord{{103, 0, true}}, tails: []keyTail{{keyHash([]byte("acme")), 100, 2965}}}
	const stored = "holdfast2:AYIrM62HwUigAJUXAwK4HmsasFk"
	if offset, metadata := l.encode(maxMetadata); offset != 100 || metadata != stored {
		t.Errorf("encoded as %d, %q", offset, metadata)
	}
	if got := decodeLedger(100, stored); !reflect.DeepEqual(got, l) {
		t.Errorf("decoded as %+v", got)
	}
	// Under the old prefix, 0.0.9 would take the tail's records for settled.
	if _, metadata := (ledger{next: 4000, open: l.open}).encode(maxMetadata); !strings.HasPrefix(metadata, "holdfast1:") || strings.HasPrefix(stored, "holdfast1:") {
		t.Errorf("without tails it is %q", metadata)
	}
}

// tailModel runs a partition beside a plain list of the unsettled records.
type tailModel struct {
	*testing.T
	random    *rand.Rand
	log       []*kgo.Record
	unsettled map[int64]bool
	blocked   map[string]bool // the handler does not finish these keys
	p         *partition
	claimed   []*entry
	limit     int
	isExact   bool // no truncation has made the counts of tails an estimate
}

func (m *tailModel) append(n int) {
	for range n {
		r := &kgo.Record{Offset: m.end() + m.random.Int64N(2)*m.random.Int64N(3)}
		if k := min(m.random.IntN(9), m.random.IntN(9)); k != 3 {
			r.Key = fmt.Append(nil, "key", k)
		}
		m.log = append(m.log, r)
		m.unsettled[r.Offset] = true
	}
}

func (m *tailModel) end() int64 {
	if len(m.log) == 0 {
		return 0
	}
	return m.log[len(m.log)-1].Offset + 1
}

// page returns up to n records from an offset on.
func (m *tailModel) page(from int64, n int) fetchedPage {
	first, _ := slices.BinarySearchFunc(m.log, from, func(r *kgo.Record, offset int64) int { return int(r.Offset - offset) })
	page := fetchedPage{records: m.log[first:min(first+n, len(m.log))], next: m.end()}
	if first+n < len(m.log) {
		page.next = m.log[first+n-1].Offset + 1
	}
	return page
}

func (m *tailModel) holds(key string) bool {
	return key != "" && slices.ContainsFunc(m.claimed, func(e *entry) bool { return e.key == key })
}

func (m *tailModel) fetch() {
	m.p.read = max(m.p.read, m.p.firstWanted())
	for _, r := range m.page(m.p.read, 1+m.random.IntN(60)).records {
		m.p.add(r, string(r.Key), time.Time{})
	}
	for _, t := range m.p.tails {
		if m.p.needsRecords(t) {
			m.p.fillTails(m.p.tails, t.scanned, m.page(t.scanned, 1+m.random.IntN(60)))
		}
	}
}

func (m *tailModel) claim() {
	room := ledgerRoom(m.limit)
	m.p.reopen(room, func(e *entry) bool { return m.blocked[e.key] && m.holds(e.key) })
	taken := map[string]bool{}
	claimed := m.p.claim(m.random.IntN(10), room, func(e *entry) choice {
		if m.holds(e.key) || taken[e.key] {
			return skip
		}
		taken[e.key] = e.key != ""
		return take
	})
	for _, e := range claimed {
		isEarlier := func(r *kgo.Record) bool {
			return m.unsettled[r.Offset] && r.Offset < e.offset && string(r.Key) == e.key
		}
		if !m.unsettled[e.offset] || e.key != "" && slices.ContainsFunc(m.log, isEarlier) {
			m.Fatalf("offset %d of %q is repeated, or overtakes another", e.offset, e.key)
		}
	}
	m.claimed = append(m.claimed, claimed...)
	if m.p.isCrowded {
		m.p.fold(room, func(e *entry) keyUse {
			if m.holds(e.key) {
				return keyUse(1 + m.random.IntN(2))
			}
			return keyIdle
		})
	}
	m.p.isCrowded, m.p.isBufferFull = false, m.random.IntN(20) == 0
	m.p.advance()
}

func (m *tailModel) settle() {
	m.claimed = slices.DeleteFunc(m.claimed, func(e *entry) bool {
		if m.blocked[e.key] || m.random.IntN(3) == 0 {
			return false
		}
		m.p.settle(e)
		delete(m.unsettled, e.offset)
		return true
	})
}

// truncate cuts the log, as an unclean election does, and writes other records in the place of those.
func (m *tailModel) truncate() {
	keep := len(m.log) - m.random.IntN(len(m.log)/4)
	for _, r := range m.log[keep:] {
		delete(m.unsettled, r.Offset)
	}
	m.log = m.log[:keep]
	if len(m.p.expected) > 0 || m.p.read < m.end() { // a fetch would first bring the records that are left
		for _, r := range m.page(m.p.read, len(m.log)).records {
			m.p.add(r, string(r.Key), time.Time{})
		}
	}
	m.claimed = slices.DeleteFunc(m.claimed, func(e *entry) bool {
		if e.offset >= m.end() {
			m.p.putBack(e)
		}
		return e.offset >= m.end()
	})
	m.p.rewind(m.end())
	m.isExact = false
	m.append(20)
}

// commit checks that the stored ledger says exactly which records are unsettled.
func (m *tailModel) commit() ledger {
	offset, metadata := m.p.snapshot().encode(m.limit)
	stored := decodeLedger(offset, metadata)
	inTails := int64(0)
	for _, r := range m.log {
		inTail := stored.inTail(r.Key, r.Offset)
		_, isOpen := stored.find(r.Offset)
		if inTail && !isOpen {
			inTails++
		}
		if waits := inTail || !stored.settled(r.Offset); waits != m.unsettled[r.Offset] || waits && r.Offset < offset {
			m.Fatalf("offset %d of %q is unsettled: %v, but the commit at %d is %+v", r.Offset, r.Key, m.unsettled[r.Offset], offset, stored)
		}
	}
	if m.isExact && inTails != stored.countInTails() {
		m.Fatalf("the tails have %d records, and count %d", inTails, stored.countInTails())
	}
	return stored
}

func TestTails_lose_repeat_and_reorder_nothing_through_kills_and_truncation(t *testing.T) {
	withTails := 0
	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &tailModel{T: t, random: rand.New(rand.NewPCG(seed, 0)), unsettled: map[int64]bool{}, limit: 256, isExact: true}
			m.p = newPartition(partitionID{}, appTopic, ledger{})
			m.append(300)
			for step := 0; len(m.unsettled) > 0 || len(m.p.tails) > 0; step++ {
				const faultySteps = 300
				switch dice := m.random.IntN(100); {
				case step > 5000:
					t.Fatalf("%d records are left, with the ledger %+v", len(m.unsettled), m.p.snapshot())
				case step >= faultySteps:
					m.blocked = nil
				case step%60 == 0:
					m.blocked = map[string]bool{fmt.Sprint("key", m.random.IntN(3)): true, fmt.Sprint("key", m.random.IntN(9)): true}
				case dice < 1 && seed%2 == 0:
					m.truncate()
				case dice < 50:
					m.append(m.random.IntN(6))
				}
				m.fetch()
				m.claim()
				m.settle()
				stored := m.commit()
				withTails += min(len(stored.tails), 1)
				if isKilled := m.random.IntN(25) == 0; isKilled {
					m.p, m.claimed = newPartition(partitionID{}, appTopic, stored), nil
				}
			}
		})
	}
	if withTails < 1000 {
		t.Errorf("only %d commits had tails", withTails)
	}
}
