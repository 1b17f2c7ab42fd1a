package kafka

import (
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestLedger_keeps_its_stored_form(t *testing.T) {
	l := ledger{next: 400, open: []openRecord{{100, 1, true}, {101, 1, true}, {103, 0, false}, {300, 0, true}}}
	const stored = "holdfast1:AAUCAQDEAQJjG6DYWQ"
	if offset, metadata := l.encode(maxMetadata); offset != 100 || metadata != stored {
		t.Errorf("encoded as %d, %q", offset, metadata)
	}
	if got := decodeLedger(100, stored); !reflect.DeepEqual(got, l) {
		t.Errorf("decoded as %+v", got)
	}
	if got := decodeLedger(99, stored); !reflect.DeepEqual(got, ledger{next: 99}) {
		t.Errorf("at another offset: %+v", got)
	}
	for end := range len(stored) {
		if got := decodeLedger(100, stored[:end]); !reflect.DeepEqual(got, ledger{next: 100}) {
			t.Errorf("cut at %d: %+v", end, got)
		}
	}
}

func TestReservation_counts_one_delivery_however_many_members_die(t *testing.T) {
	p := newPartition(partitionID{}, appTopic, ledger{next: 10})
	p.reserve(2)
	if _, metadata := p.snapshot().encode(maxMetadata); metadata != sealLedger(ledgerPrefix, 10, []byte{0, 5, 0, 0}) {
		t.Errorf("stored as %q, which is not an empty run", metadata)
	}
	for range 3 {
		p = readPartition(decodeLedger(p.snapshot().encode(maxMetadata)), []*kgo.Record{{Offset: 10}, {Offset: 11}, {Offset: 12}})
		p.reserve(0)
	}
	for i, want := range []int{1, 1, 0} {
		if e := p.waiting[i]; e.deliveries != want || p.hasReserved(e) {
			t.Errorf("offset %d has %d deliveries, want %d; it may start without a commit: %v", e.offset, e.deliveries, want, p.hasReserved(e))
		}
	}
}

func FuzzLedger(f *testing.F) {
	f.Add(int64(100), []byte{0, 5, 2, 1, 0, 7}, uint16(4000))
	f.Add(int64(math.MaxInt64-1), []byte{0, 5, 100, 0}, uint16(0))
	f.Add(int64(0), []byte{0, 1, 0xff, 0xff, 0xff, 0x7f, 0}, uint16(0))
	f.Add(int64(7), append([]byte{0, 4}, slices.Repeat([]byte{2}, 101)...), uint16(0))
	f.Add(int64(100), []byte{0, 4, 3, 33, 0, 0}, uint16(0))
	f.Add(int64(-1), []byte("kgo-member"), uint16(0))
	f.Add(int64(100), []byte{1, 0, 0, 0, 0, 0, 0, 0, 7, 0, 9, 3, 2, 50}, uint16(0))
	f.Add(int64(100), slices.Concat([]byte{1, 0, 0, 0, 0, 0, 0, 0, 7, 90, 9, 0}, slices.Repeat([]byte{2, 1}, 60)), uint16(0))
	f.Fuzz(func(t *testing.T, offset int64, data []byte, extra uint16) {
		for _, metadata := range []string{string(data), sealLedger(ledgerPrefix, offset, data), sealLedger(tailsPrefix, offset, data)} { // no fuzzer guesses a checksum
			l := decodeLedger(offset, metadata)
			if l.lowest() != max(offset, 0) || l.next < l.lowest() || len(l.open) > maxOpenRecords {
				t.Fatalf("%d open records from %d to %d", len(l.open), l.lowest(), l.next)
			}
			if again := decodeLedger(l.encode(1 << 20)); !reflect.DeepEqual(again, l) {
				t.Fatalf("%+v became %+v", l, again)
			}
			limit := minMetadata + int(extra)
			at, short := l.encode(limit)
			cut := decodeLedger(at, short)
			if len(short) > limit || cut.next > l.next || slices.ContainsFunc(l.open, func(o openRecord) bool { return cut.settled(o.offset) }) {
				t.Fatalf("%d bytes of %d: %+v became %+v", len(short), limit, l, cut)
			}
			for _, tail := range l.tails {
				if tail.from < cut.next && !slices.Contains(cut.tails, tail) {
					t.Fatalf("%+v lost a tail in %+v", l, cut)
				}
			}
		}
	})
}

// The partition goes through random claims, settlements, releases and crashes, beside a plain map.
func TestPartition_commits_exactly_what_happened(t *testing.T) {
	const limit = 128
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		var log []*kgo.Record
		unsettled := map[int64]int{} // deliveries by offset
		for offset := int64(0); len(log) < 200; offset += 1 + random.Int64N(2)*random.Int64N(300) {
			log, unsettled[offset] = append(log, &kgo.Record{Offset: offset}), 0
		}
		p, out := readPartition(ledger{}, log), []*entry(nil)
		for step := 0; len(unsettled) > 0; step++ {
			for _, e := range p.claim(random.IntN(40), ledgerRoom(limit), func(*entry) choice { return choice(random.IntN(2)) }) {
				out = append(out, e)
				unsettled[e.offset]++
			}
			out = slices.DeleteFunc(out, func(e *entry) bool {
				dice := random.IntN(6)
				switch dice {
				case 0:
					p.settle(e)
					delete(unsettled, e.offset)
				case 1:
					e.deliveries--
					unsettled[e.offset]--
					p.putBack(e)
				}
				return dice < 2
			})
			p.advance()
			stored := decodeLedger(p.snapshot().encode(limit))
			if step > 5000 || !agrees(stored, log, unsettled) {
				t.Fatalf("seed %d, step %d: stored %+v for %v", seed, step, stored, unsettled)
			}
			if random.IntN(10) == 0 {
				p, out = readPartition(stored, log), nil
			}
		}
	}
}

func readPartition(l ledger, log []*kgo.Record) *partition {
	p := newPartition(partitionID{}, appTopic, l)
	for _, r := range log {
		if r.Offset >= l.lowest() {
			p.add(r, "", time.Time{})
		}
	}
	return p
}

func agrees(l ledger, log []*kgo.Record, unsettled map[int64]int) bool {
	return !slices.ContainsFunc(log, func(r *kgo.Record) bool {
		deliveries, open := unsettled[r.Offset]
		o, _ := l.find(r.Offset)
		return l.settled(r.Offset) == open || o.deliveries != deliveries
	})
}

func TestDueTime_is_bounded_when_the_writers_clock_is_ahead(t *testing.T) {
	now := time.Now()
	raw := record{}.wrapped("t", 1, time.Minute)
	raw.Timestamp = now.Add(time.Hour)
	if _, due := dueTime(raw, now); !due.Equal(now.Add(time.Minute)) {
		t.Errorf("due in %v", due.Sub(now))
	}
}

func TestLedger_that_is_cut_settles_no_open_record(t *testing.T) {
	l := ledger{next: 1000}
	for offset := int64(0); offset < l.next; offset += 2 {
		l.open = append(l.open, openRecord{offset: offset})
	}
	committed := decodeLedger(l.encode(minMetadata))
	for _, o := range l.open {
		if committed.settled(o.offset) {
			t.Fatalf("offset %d counts as settled", o.offset)
		}
	}
}

func TestPartition_delivers_what_replaces_a_truncated_log(t *testing.T) {
	p := newPartition(partitionID{}, appTopic, ledger{next: 10})
	p.rewind(4)
	if p.add(&kgo.Record{Offset: 4}, "", time.Now()) == nil || p.snapshot().settled(4) {
		t.Error("the new record counts as settled")
	}
}

func TestPartition_drops_only_the_held_copy_with_a_tombstone(t *testing.T) {
	p := newPartition(partitionID{}, holdTopic, ledger{})
	for offset, key := range []string{"before", "removed", "after"} {
		p.add(&kgo.Record{Offset: int64(offset), Key: []byte(key), Value: []byte("held")}, "", time.Now())
	}
	p.applyRemovals([]*kgo.Record{{Key: []byte("removed")}, {Key: []byte("after"), Value: []byte{}}})
	if len(p.waiting) != 2 || p.waiting[0].offset != 0 || p.waiting[1].offset != 2 {
		t.Errorf("%d copies wait, or the wrong ones", len(p.waiting))
	}
}
