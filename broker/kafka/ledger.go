package kafka

// Kafka stores one offset for each partition of a group, and counts no deliveries. But Holdfast settles (finishes with)
// the records of a partition in any order, and must notice a record that keeps crashing its consumer. So each commit
// carries a ledger in its metadata. This is a stored format, which other releases read too.
//
// A delivery is committed before a handler sees the record, so that it is counted even if the process crashes. To spare
// new records that wait, a consumer may reserve the offsets that come next: it commits their first delivery in advance.

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"math"
	"math/bits"
	"slices"
	"strings"
)

// ledger says which records of a partition a group has settled: all below next, except the open ones and the tails. The group commits
// the lowest unsettled offset, so a client that ignores the ledger repeats records and skips none.
//
// The state of an open record is 0 if it was never delivered, and otherwise its deliveries plus one. A run is one or
// more open records with consecutive offsets and the same state. The commit's metadata is ledgerPrefix and then, in
// base64, unsigned varints and a checksum:
//
//	for each run:
//	    gap     the number of settled offsets before it
//	    tag     state*2, plus 1 if a length follows
//	    length  left out if it is 1
//	a last gap, up to next
//	if offsets are reserved, an empty run, which older releases skip:
//	    tag     the number of reserved offsets in place of a state
//	    length  0
//	    and another last gap, of 0
//	CRC-32 of the committed offset and all of the above
//
// A ledger with tails has tailsPrefix instead, and begins with their number. For each it then has the hash, in eight
// bytes, the distance of from to the committed offset, and the count. Releases up to 0.0.9 would take the records of a
// tail for settled. So they must not know this prefix: they then repeat all records from the committed offset on.
//
// The checksum covers the offset because some tools move an offset and keep its metadata.
type ledger struct {
	next  int64
	open  []openRecord // by offset
	tails []keyTail    // by hash

	// reserved is how many offsets from next on are reserved. Their records need not exist yet.
	reserved int

	// These are only for a ledger that was put together from a commit and its pages (page.go).
	inCommit  *ledger // the part that is not in the pages
	uncounted int64   // the records that have joined tails since their pages were written
}

// openRecord is a record that is not settled, although later ones may be.
type openRecord struct {
	offset     int64
	deliveries int  // how many are under way, or have ended without a settlement, as in a crash
	delivered  bool // a consumer may have seen it; stays set when a clean hand-back takes deliveries back to 0
}

// keyTail says that the records of one key are unsettled from an offset on, and that none of them is being delivered.
type keyTail struct {
	hash  uint64 // see keyHash
	from  int64
	count int // of those below the ledger's end
}

const (
	ledgerPrefix = "holdfast1:"
	tailsPrefix  = "holdfast2:"

	// tailSize is the bytes of a tail with up to two million records, within 268 million offsets.
	tailSize = 8 + 4 + 3

	// maxMetadata is the default of the broker's offset.metadata.max.bytes.
	maxMetadata = 4096

	// maxOpenRecords is more than maxMetadata can list one by one. It bounds what a run's length can allocate, and also
	// the number of reserved offsets.
	maxOpenRecords = 4096

	// maxLedgerEnd is the most bytes between the last run and the checksum: nine for the gap (a varint of 63 bits), and
	// four for a reservation (two for a tag of up to 2*maxOpenRecords+1, and its two zeros).
	maxLedgerEnd = 13
)

// state is the number that encodes o: 0 if it was never delivered, and otherwise its deliveries plus one.
func (o openRecord) state() uint64 {
	if o.deliveries == 0 && !o.delivered {
		return 0
	}
	return uint64(min(o.deliveries, math.MaxInt32-2)) + 1 // capped at what parseLedger accepts
}

// openRecordOf is the reverse of [openRecord.state].
func openRecordOf(offset, state int64) openRecord {
	return openRecord{offset: offset, deliveries: int(max(state-1, 0)), delivered: state > 0}
}

// maxSize is the most bytes that o takes when it is delivered once more, if the open record before it is at previous. A
// consumer adds these sizes up, and opens no more records than fit into ledgerRoom. Settling a record can split a run,
// so each record is counted as a run by itself. Then the sum holds in whichever order they are settled.
func (o openRecord) maxSize(previous int64) int {
	nextState := o.state() + 2 // at most: a first delivery takes it from 0 to 2
	gap, tag := uint64(o.offset-previous), 2*nextState+1
	return varintSize(gap) + varintSize(tag)
}

// maxSize is the most bytes that the open records and the tails can need.
func (l ledger) maxSize() (size int) {
	size, last := sizeOfTails(len(l.tails)), l.next
	for _, o := range l.open {
		size += o.maxSize(min(last, o.offset)) // min gives the first one no gap before it
		last = o.offset
	}
	return size
}

// sizeOfTails allows one more tail for their number, and for the gap before the first open record.
func sizeOfTails(n int) int { return (n + min(n, 1)) * tailSize }

// varintSize is the length of n as a varint, which has seven bits in each byte. The |1 gives zero a byte too.
func varintSize(n uint64) int { return (bits.Len64(n|1) + 6) / 7 }

// ledgerRoom is how many bytes the open records may take in metadata of that length.
func ledgerRoom(metadataLimit int) int {
	return base64.RawStdEncoding.DecodedLen(metadataLimit-len(ledgerPrefix)) - maxLedgerEnd - crc32.Size
}

// find returns the open record at offset. If there is none, it returns false, and a record without deliveries.
func (l ledger) find(offset int64) (openRecord, bool) {
	i, ok := slices.BinarySearchFunc(l.open, offset, func(o openRecord, offset int64) int { return cmp.Compare(o.offset, offset) })
	if !ok {
		return openRecord{offset: offset}, false
	}
	return l.open[i], true
}

// settled reports whether the group is done with the record at offset, if that is in no tail.
func (l ledger) settled(offset int64) bool {
	_, open := l.find(offset)
	return offset < l.next && !open
}

// inTail reports whether a tail has the record with that key and offset.
func (l ledger) inTail(key []byte, offset int64) bool {
	if len(l.tails) == 0 || len(key) == 0 || offset >= l.next {
		return false
	}
	i, found := slices.BinarySearchFunc(l.tails, keyHash(key), func(t keyTail, hash uint64) int { return cmp.Compare(t.hash, hash) })
	return found && offset >= l.tails[i].from
}

// firstTail returns the lowest offset of any tail, or else next.
func (l ledger) firstTail() int64 {
	first := l.next
	for _, t := range l.tails {
		first = min(first, t.from)
	}
	return first
}

// countInTails returns how many records the tails have.
func (l ledger) countInTails() (n int64) {
	for _, t := range l.tails {
		n += int64(t.count)
	}
	return n + l.uncounted
}

// lowest returns the lowest unsettled offset.
func (l ledger) lowest() int64 {
	if len(l.open) > 0 {
		return min(l.open[0].offset, l.firstTail())
	}
	return l.firstTail()
}

// encode returns what to commit. If the metadata would be longer than limit, it leaves out the end of the ledger, whose
// records then count as never delivered. The metadata is empty if no record is open or reserved.
func (l ledger) encode(limit int) (offset int64, metadata string) {
	offset = l.lowest()
	prefix, data := ledgerPrefix, []byte(nil)
	if len(l.tails) > 0 {
		prefix, data = tailsPrefix, binary.AppendUvarint(data, uint64(len(l.tails)))
		for _, t := range l.tails {
			data = binary.BigEndian.AppendUint64(data, t.hash)
			data = binary.AppendUvarint(binary.AppendUvarint(data, uint64(t.from-offset)), uint64(min(t.count, math.MaxInt32)))
		}
		if len(data) > ledgerRoom(limit) {
			return offset, ""
		}
	}
	runsEnd, next := offset, l.next // runsEnd is the offset after the runs that data has so far
	for rest := l.open; len(rest) > 0; {
		first, runLength := rest[0], 1
		for runLength < len(rest) && rest[runLength].offset == first.offset+int64(runLength) && rest[runLength].state() == first.state() {
			runLength++
		}
		longer := binary.AppendUvarint(data, uint64(first.offset-runsEnd)) // data with this run, if that fits
		if runLength == 1 {
			longer = binary.AppendUvarint(longer, 2*first.state())
		} else {
			longer = binary.AppendUvarint(binary.AppendUvarint(longer, 2*first.state()+1), uint64(runLength))
		}
		if len(longer) > ledgerRoom(limit) { // end the ledger before this run
			next = first.offset
			l.reserved = 0 // a reservation begins at next, and would now cover the wrong offsets
			isBeyond := func(t keyTail) bool { return t.from > next }
			if slices.ContainsFunc(l.tails, isBeyond) { // so is that tail, whose records are then read like new ones
				cut := ledger{next: next, open: l.open[:len(l.open)-len(rest)], tails: slices.DeleteFunc(slices.Clone(l.tails), isBeyond)}
				return cut.encode(limit)
			}
			break
		}
		data = longer
		runsEnd = first.offset + int64(runLength)
		rest = rest[runLength:]
	}
	if len(data) == 0 && l.reserved == 0 { // the offset says it all
		return offset, ""
	}
	data = binary.AppendUvarint(data, uint64(next-runsEnd))
	if l.reserved > 0 {
		data = append(binary.AppendUvarint(data, uint64(2*l.reserved+1)), 0, 0)
	}
	return offset, sealLedger(prefix, offset, data)
}

// sealLedger adds the prefix and the checksum to data.
func sealLedger(prefix string, offset int64, data []byte) string {
	sum := crc32.Update(crc32.ChecksumIEEE(binary.BigEndian.AppendUint64(nil, uint64(offset))), crc32.IEEETable, data)
	return prefix + base64.RawStdEncoding.EncodeToString(binary.BigEndian.AppendUint32(slices.Clip(data), sum))
}

// decodeLedger reads a commit. It ignores metadata that is another client's, damaged or made for another offset: the
// group then resumes at the offset. So it does for a [pagedCommit], which says nothing without its pages. A negative offset is Kafka's way to say that nothing is committed.
func decodeLedger(offset int64, metadata string) ledger {
	if l, ok := unsealLedger(offset, metadata); ok {
		return l
	}
	return ledger{next: max(offset, 0)}
}

func hasLedger(offset int64, metadata string) bool {
	_, ok := unsealLedger(offset, metadata)
	_, isPaged := decodePagedCommit(offset, metadata)
	return ok || isPaged
}

// emptyLedger returns metadata without an open record: just a last gap of 0. Unlike the empty metadata from encode, it
// shows that Holdfast has made the commit. On the driver's own topics, that tells a consumer's commit from an
// operator's reset of the offsets.
func emptyLedger(offset int64) string { return sealLedger(ledgerPrefix, offset, []byte{0}) }

func unsealLedger(offset int64, metadata string) (l ledger, ok bool) {
	prefix := ledgerPrefix
	if strings.HasPrefix(metadata, tailsPrefix) {
		prefix = tailsPrefix
	}
	data, err := base64.RawStdEncoding.DecodeString(strings.TrimPrefix(metadata, prefix))
	end := len(data) - crc32.Size
	if err != nil || offset < 0 || end <= 0 { // even an empty ledger has one byte before its checksum
		return l, false
	}
	if sealLedger(prefix, offset, data[:end]) != metadata { // the prefix or the checksum is wrong
		return l, false
	}
	l, ok = parseLedger(offset, data[:end], prefix == tailsPrefix)
	return l, ok && l.lowest() == offset // encode always commits the lowest unsettled offset
}

// parseLedger reads the varints of a ledger, without its checksum.
func parseLedger(offset int64, data []byte, hasTails bool) (l ledger, ok bool) {
	l.next = offset
	r := &numberReader{data: data}
	read := r.number
	if hasTails {
		for range read(maxMetadata) {
			t := keyTail{hash: binary.BigEndian.Uint64(r.bytes(8))}
			t.from = offset + read(math.MaxInt64-offset)
			t.count = int(read(math.MaxInt32))
			if r.failed || len(l.tails) > 0 && t.hash <= l.tails[len(l.tails)-1].hash {
				return l, false
			}
			l.tails = append(l.tails, t)
		}
	}
	for !r.failed {
		l.next += read(math.MaxInt64 - l.next) // the settled offsets before a run, or after the last
		if len(r.data) == 0 {
			break
		}
		tag, length := read(2*math.MaxInt32-1), int64(1) // so that a state fits an int on any platform
		state, hasLength := tag/2, tag%2 == 1
		if hasLength {
			length = read(maxOpenRecords)
		}
		if length > min(int64(maxOpenRecords-len(l.open)), math.MaxInt64-l.next) { // too many open records, or offsets that would overflow
			return l, false
		}
		if length == 0 { // an empty run has the number of reserved offsets in place of a state
			l.reserved = int(min(state, maxOpenRecords))
		}
		for range length {
			l.open = append(l.open, openRecordOf(l.next, state))
			l.next++
		}
	}
	return l, !r.failed && !slices.ContainsFunc(l.tails, func(t keyTail) bool { return t.from > l.next })
}

// numberReader takes stored data apart. After a fault it returns zeros.
type numberReader struct {
	data   []byte
	failed bool
}

// number takes a varint, which must not be above most.
func (r *numberReader) number(most int64) int64 {
	n, size := binary.Uvarint(r.data)
	if r.failed = r.failed || size <= 0 || n > uint64(most); r.failed {
		return 0
	}
	r.data = r.data[size:]
	return int64(n)
}

func (r *numberReader) bytes(n int) []byte {
	if r.failed = r.failed || len(r.data) < n; r.failed {
		return make([]byte, n)
	}
	taken := r.data[:n]
	r.data = r.data[n:]
	return taken
}
