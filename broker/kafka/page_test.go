package kafka

import (
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// holdLog is a hold topic with only pages.
type holdLog struct {
	pages        [][]byte
	bytes, reads int
}

func (h *holdLog) store(content []byte) (int64, error) {
	h.pages, h.bytes = append(h.pages, content), h.bytes+len(content)
	return int64(len(h.pages) - 1), nil
}

func (h *holdLog) fetch(offset int64) ([]byte, error) {
	if h.reads++; offset >= int64(len(h.pages)) {
		return nil, nil
	}
	return h.pages[offset], nil
}

func TestPages_keep_their_stored_form(t *testing.T) {
	const (
		firstPage  = "0000000000" + "0000000000000007" + "0564010200" + "c4019517" + "0000000000000009" + "026901"
		secondPage = "01" + "dee29dd0" + "0000000000000009" + "00"
		commit     = "holdfast3:BGhvbGQCJ0yTQ5oXsh7IFBsY holdfast1:AAQJbEzl5Q"
	)
	seven := &pagedKey{7, []openRecord{{100, 0, true}, {103, 0, false}}, &tail{scanned: 300, end: 300, count: 2965}}
	keys := map[uint64]*pagedKey{7: seven, 9: {hash: 9, open: []openRecord{{105, 0, true}}}}
	var hold holdLog
	chain, _ := pageChain{}.draft(nil, keys, "hold", maxPageSize, time.Now()).write(hold.store)
	chain, _ = chain.draft(keys, map[uint64]*pagedKey{9: {hash: 9}}, "hold", maxPageSize, time.Now()).write(hold.store)
	if got := fmt.Sprintf("%x", hold.pages); got != "["+firstPage+" "+secondPage+"]" {
		t.Errorf("the pages are %s", got)
	}
	written := pagedCommit{"hold", chain.newest(), 2970, ledger{next: 4000, open: []openRecord{{3990, 1, true}}}}
	if offset, metadata := written.encode(100, maxMetadata); offset != 100 || metadata != commit {
		t.Errorf("committed as %d, %q", offset, metadata)
	}

	c, _ := decodePagedCommit(100, commit)
	read, err := readPages(c.newest, hold.fetch)
	if err != nil || !reflect.DeepEqual(c, written) || !reflect.DeepEqual(read, map[uint64]*pagedKey{7: seven}) {
		t.Errorf("read as %+v with %v: %v", c, read, err)
	}
	if settled := c.whole(read).countSettled(); settled != 4000-2970-1 {
		t.Errorf("%d records count as settled", settled)
	}
	if _, ok := decodePagedCommit(99, commit); ok {
		t.Error("it counts at another offset")
	}
	if got := decodeLedger(100, commit); !reflect.DeepEqual(got, ledger{next: 100}) || !hasLedger(100, commit) {
		t.Errorf("without its pages it is %+v", got)
	}
}

func TestPages_that_are_missing_differ_from_those_that_cannot_be_read(t *testing.T) {
	keys := map[uint64]*pagedKey{}
	for i := range int64(10) {
		keys[uint64(i+1)] = &pagedKey{hash: uint64(i + 1), open: []openRecord{{offset: i}}}
	}
	var hold holdLog
	chain, _ := pageChain{}.draft(nil, keys, "hold", 40, time.Now()).write(hold.store)
	if read, err := readPages(chain.newest(), hold.fetch); err != nil || !reflect.DeepEqual(read, keys) || len(hold.pages) != 4 {
		t.Fatalf("%d pages have %v: %v", len(hold.pages), read, err)
	}
	for i := range hold.pages {
		for name, other := range map[string][]byte{"deleted": nil, "replaced": hold.pages[(i+1)%4], "cut": hold.pages[i][:5]} {
			damaged := holdLog{pages: slices.Clone(hold.pages)}
			damaged.pages[i] = other
			if read, err := readPages(chain.newest(), damaged.fetch); !errors.Is(err, errPageMissing) || read != nil {
				t.Errorf("page %d is %s, and the result is %v, %v", i, name, read, err)
			}
		}
	}
	outage := errors.New("no leader")
	if _, err := readPages(chain.newest(), func(int64) ([]byte, error) { return nil, outage }); !errors.Is(err, outage) {
		t.Errorf("an outage is reported as %v", err)
	}
}

func TestPageChain_stays_short_and_cheap_and_is_renewed(t *testing.T) {
	const keyCount, writes, changesEach = 5000, 1000, 20
	random, now := rand.New(rand.NewPCG(1, 0)), time.Now()
	keys := map[uint64]*pagedKey{}
	var hold holdLog
	var chain pageChain
	for i := range int64(writes) {
		changes := map[uint64]*pagedKey{}
		for range changesEach {
			k := &pagedKey{hash: 1 + random.Uint64N(keyCount)}
			if random.IntN(4) > 0 {
				k.open = []openRecord{{offset: i}}
			}
			changes[k.hash] = k
		}
		chain, _ = chain.draft(keys, changes, "hold", maxPageSize, now).write(hold.store)
		maps.Copy(keys, changes)
		maps.DeleteFunc(keys, func(_ uint64, k *pagedKey) bool { return k.isEmpty() })
		if hold.reads = 0; i%50 == 0 {
			if read, err := readPages(chain.newest(), hold.fetch); err != nil || !reflect.DeepEqual(read, keys) || hold.reads > maxChainLength {
				t.Fatalf("after %d writes, %d pages have %d of %d keys: %v", i, hold.reads, len(read), len(keys), err)
			}
		}
	}
	if perChange := hold.bytes / writes / changesEach; perChange > 120 { // a key takes 12 bytes
		t.Errorf("each change has cost %d bytes", perChange)
	}

	later := now.Add(noteRenewal)
	if chain.needsRenewal(now) || !chain.needsRenewal(later) {
		t.Error("the chain is not renewed in time")
	}
	clear(hold.pages) // Kafka deletes them
	chain, _ = chain.draft(keys, nil, "hold", maxPageSize, later).write(hold.store)
	if read, err := readPages(chain.newest(), hold.fetch); err != nil || !reflect.DeepEqual(read, keys) {
		t.Errorf("the renewed pages have %d of %d keys: %v", len(read), len(keys), err)
	}
}

func TestGrowth_follows_successes_and_otherwise_slows_down(t *testing.T) {
	var g growth
	began := time.Now()
	var grownAt []int64
	for second := range int64(1000) {
		before := g.below
		if g.advance(true, second+1, began.Add(time.Duration(second)*time.Second)); g.below != before {
			grownAt = append(grownAt, second)
		}
	}
	if want := []int64{10, 51, 212, 853}; !slices.Equal(grownAt, want) {
		t.Errorf("it has grown after %v seconds, want %v", grownAt, want)
	}
	g.noteSuccess(5000)
	if g.advance(true, 6000, began); g.below != 5001 {
		t.Errorf("after a success, keys below %d may go", g.below)
	}
	if g.advance(false, 6000, began.Add(time.Hour)); g.below != 5001 {
		t.Errorf("while the partition moves, keys below %d may go", g.below)
	}
	if g.advance(true, 6000, began.Add(firstGrowthWait)); g.below != 6000 {
		t.Errorf("a success has not reset the wait: keys below %d may go", g.below)
	}
}

func TestFetchBytes_are_few_for_a_lone_record(t *testing.T) {
	if n := fetchBytesFor([]int64{5, 1_000_000}, 100); n != minFetchBytes {
		t.Errorf("%d bytes for a lone record", n)
	}
	if n := fetchBytesFor([]int64{5, 1000, 9000}, 100); n != scanFetchBytes {
		t.Errorf("%d bytes for records that lie together", n)
	}
}

func FuzzPages(f *testing.F) {
	for _, seed := range []string{"", "000000000000000000000000070564010200c4019517", "0000000000000000000000000702feffffffffffffff7f00", "0100000000"} {
		page, _ := hex.DecodeString(seed)
		f.Add(int64(100), page, []byte("\x04hold\x01\x00\x00\x00\x00\x07\x09"), uint16(300))
	}
	f.Fuzz(func(t *testing.T, offset int64, page, head []byte, end uint16) {
		for _, metadata := range []string{string(head), sealLedger(pagedPrefix, offset, head) + " "} { // no fuzzer guesses a checksum
			if c, ok := decodePagedCommit(offset, metadata); ok && (c.rest.lowest() < offset || !validTopic(c.topic)) {
				t.Fatalf("at %d: %+v", offset, c)
			}
		}
		hold := holdLog{pages: [][]byte{page}}
		keys, err := readPages(pageRef{1, crc32.ChecksumIEEE(page)}, hold.fetch)
		if err != nil {
			return
		}
		chain, _ := pageChain{}.draft(nil, keys, "hold", 64, time.Now()).write(hold.store)
		if again, err := readPages(chain.newest(), hold.fetch); err != nil || !reflect.DeepEqual(again, keys) {
			t.Fatalf("%v became %v: %v", keys, again, err)
		}
		c := pagedCommit{topic: "hold", newest: chain.newest(), rest: ledger{next: int64(end)}}
		whole := c.whole(keys)
		if at, metadata := newPagedPartition(partitionID{}, c, keys).encode(maxMetadata); at != whole.lowest() || len(metadata) > maxMetadata {
			t.Fatalf("%+v is committed at %d with %d bytes", whole, at, len(metadata))
		}
	})
}

// Otherwise the commit would lose its end, and a crash would repeat the records there.
func TestFold_makes_no_tails_that_overfill_the_commit(t *testing.T) {
	room := ledgerRoom(maxMetadata)
	p := newPartition(partitionID{}, appTopic, ledger{})
	for i := range int64(4000) {
		key := fmt.Sprint(i)
		p.add(&kgo.Record{Offset: 2 * i, Key: []byte(key)}, key, time.Time{})
	}
	p.claim(4000, room, func(e *entry) choice { return choice(min((e.offset+2)%100, int64(skip))) })
	p.isBufferFull = true
	p.fold(room, func(*entry) keyUse { return keyBlocked })
	if stored := decodeLedger(p.encode(maxMetadata)); stored.next != p.next || p.next == 0 {
		t.Errorf("the commit ends at %d, and the ledger at %d", stored.next, p.next)
	}
}
