package kafka

// A commit has room for about 1,500 open records. When more wait for their keys, the owner moves those keys into pages,
// which are records of the queue's hold topic. The commit then points to the newest page, and has the rest of the ledger
// itself. This is a stored format, which other releases read too.
//
// A page never changes, and counts only if a commit points to it. So a member that the group has dropped can do no harm
// by writing one. Like a note it has no value, so every release takes it for a tombstone, and Kafka deletes it after a
// day. A group whose page is missing repeats the records from its committed offset on, and skips none.

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strings"
)

const (
	// headerPage has the content of a page.
	headerPage = envelopePrefix + "page"

	// pagedPrefix is unknown to releases up to 0.0.10, which therefore repeat all records from the committed offset on.
	pagedPrefix = "holdfast3:"

	// pagedOverhead is the most metadata that a pagedCommit takes beside its rest. A topic's name has up to 249 bytes.
	pagedOverhead = 400
)

var errPageMissing = errors.New("a page of its ledger is missing in the hold topic")

// pagedKey is the part of a ledger that pages have about one key. Earlier and later records of the key may be open in
// the commit itself.
type pagedKey struct {
	hash uint64       // see keyHash
	open []openRecord // by offset
	tail *tail        // after those, or nil; only its start and its count are stored
}

func (k *pagedKey) isEmpty() bool { return len(k.open) == 0 && k.tail == nil }

// first returns the lowest offset of k, which must not be empty.
func (k *pagedKey) first() int64 {
	if len(k.open) > 0 {
		return k.open[0].offset
	}
	return k.tail.from()
}

func (k *pagedKey) countRecords() int64 {
	if k.tail == nil {
		return int64(len(k.open))
	}
	return int64(len(k.open) + k.tail.count)
}

// below returns k without the records from an offset on, and reports whether it had any.
func (k *pagedKey) below(offset int64) (rest *pagedKey, isCut bool) {
	n, _ := slices.BinarySearchFunc(k.open, offset, func(o openRecord, offset int64) int { return cmp.Compare(o.offset, offset) })
	rest = &pagedKey{hash: k.hash, open: k.open[:n]}
	if k.tail != nil && k.tail.from() < offset {
		rest.tail = k.tail
	}
	return rest, n < len(k.open) || rest.tail != k.tail
}

// pageRef points to a page in the only partition of a hold topic. The zero value points to none.
type pageRef struct {
	end int64  // its offset plus one
	sum uint32 // the CRC-32 of its content, so that no other record at that offset passes for it
}

func (r pageRef) appendTo(data []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.AppendUvarint(data, uint64(r.end)), r.sum)
}

// A page lists the keys that have changed since the page before it, so that a change costs little however many keys
// wait. Its content is unsigned varints, except where a size is given:
//
//	the page before it, or two zeros:
//	    its offset plus one
//	    its CRC-32, in four bytes
//	for each key, in place of what earlier pages say about it:
//	    its hash, in eight bytes
//	    the number of its open records times 2, plus 1 if it has a tail; 0 if it has left the pages
//	    for each open record, the gap before it, and its state, as in a ledger
//	    for a tail, the gap before it, and its count
//
// A key's first gap counts from offset 0.

// appendTo adds k to the content of a page.
func (k *pagedKey) appendTo(data []byte) []byte {
	tag := 2 * uint64(len(k.open))
	if k.tail != nil {
		tag++
	}
	data = binary.AppendUvarint(binary.BigEndian.AppendUint64(data, k.hash), tag)
	end := int64(0)
	for _, o := range k.open {
		data = binary.AppendUvarint(binary.AppendUvarint(data, uint64(o.offset-end)), o.state())
		end = o.offset + 1
	}
	if k.tail != nil {
		data = binary.AppendUvarint(binary.AppendUvarint(data, uint64(k.tail.from()-end)), uint64(min(k.tail.count, math.MaxInt32)))
	}
	return data
}

// parsePage reads the content of a page.
func parsePage(content []byte) (previous pageRef, keys []*pagedKey, ok bool) {
	r := &numberReader{data: content}
	previous = r.pageRef()
	for len(r.data) > 0 && !r.failed {
		k := &pagedKey{hash: binary.BigEndian.Uint64(r.bytes(8))}
		tag, end := r.number(int64(len(r.data))), int64(0) // a record takes two bytes, which bounds the memory
		k.open = make([]openRecord, tag/2)
		for i := range k.open {
			offset := end + r.number(math.MaxInt64-1-end)
			k.open[i] = openRecordOf(offset, r.number(math.MaxInt32-1))
			end = min(offset+1, math.MaxInt64-1)
			r.failed = r.failed || end == offset
		}
		if tag%2 == 1 {
			from := end + r.number(math.MaxInt64-end)
			k.tail = &tail{scanned: from, end: from, count: int(r.number(math.MaxInt32))}
		}
		keys = append(keys, k)
	}
	return previous, keys, !r.failed
}

// readPages returns the keys of a page and of those before it, by their hashes. fetch returns the content of the page at
// an offset, or nil if there is none.
func readPages(newest pageRef, fetch func(offset int64) ([]byte, error)) (map[uint64]*pagedKey, error) {
	all := map[uint64]*pagedKey{}
	for ref := newest; ref.end > 0; {
		content, err := fetch(ref.end - 1)
		if err != nil {
			return nil, err
		}
		previous, keys, ok := parsePage(content)
		if !ok || crc32.ChecksumIEEE(content) != ref.sum || previous.end >= ref.end {
			return nil, errPageMissing
		}
		for _, k := range keys {
			if all[k.hash] == nil { // otherwise a newer page has it
				all[k.hash] = k
			}
		}
		ref = previous
	}
	maps.DeleteFunc(all, func(_ uint64, k *pagedKey) bool { return k.isEmpty() })
	return all, nil
}

// pagedCommit is the commit of a ledger with pages. Its offset is the lowest unsettled one, as always. Its metadata is
// pagedPrefix and then, in base64 with a checksum as for any ledger:
//
//	the length of the hold topic's name, and that name
//	the newest page, as in a page
//	records
//	the distance from the committed offset to the lowest unsettled one of rest
//
// After a space follows rest, as it would be committed at that offset.
type pagedCommit struct {
	topic   string
	newest  pageRef
	records int64  // in the pages; more than they say if tails have grown since they were written
	rest    ledger // of the other records; its end is that of the whole ledger
}

// encode returns what to commit. lowest is the lowest offset in the pages.
func (c pagedCommit) encode(lowest int64, limit int) (offset int64, metadata string) {
	if limit < pagedOverhead+minMetadata {
		return min(lowest, c.rest.lowest()), ""
	}
	restOffset, rest := c.rest.encode(limit - pagedOverhead)
	offset = min(lowest, restOffset)
	data := append(binary.AppendUvarint(nil, uint64(len(c.topic))), c.topic...)
	data = binary.AppendUvarint(binary.AppendUvarint(c.newest.appendTo(data), uint64(c.records)), uint64(restOffset-offset))
	return offset, sealLedger(pagedPrefix, offset, data) + " " + rest
}

// decodePagedCommit reports false for any other metadata, and for such as is damaged or made for another offset.
func decodePagedCommit(offset int64, metadata string) (c pagedCommit, ok bool) {
	head, rest, hasRest := strings.Cut(metadata, " ")
	encoded, isPaged := strings.CutPrefix(head, pagedPrefix)
	if !isPaged || !hasRest || offset < 0 {
		return c, false
	}
	data, err := base64.RawStdEncoding.DecodeString(encoded)
	end := len(data) - crc32.Size
	if err != nil || end <= 0 || sealLedger(pagedPrefix, offset, data[:end]) != head {
		return c, false
	}
	r := &numberReader{data: data[:end]}
	c.topic = string(r.bytes(int(r.number(int64(end)))))
	c.newest, c.records = r.pageRef(), r.number(math.MaxInt64)
	c.rest = decodeLedger(offset+r.number(math.MaxInt64-offset), rest)
	return c, !r.failed && len(r.data) == 0 && validTopic(c.topic)
}

// whole returns the ledger of c together with the keys of its pages.
func (c pagedCommit) whole(keys map[uint64]*pagedKey) ledger {
	l := c.rest.with(keys)
	l.inCommit, l.uncounted = &c.rest, c.records
	for _, k := range keys {
		l.uncounted -= k.countRecords()
	}
	return l
}

// with returns l with the records of keys, as far as they are below its end.
func (l ledger) with(keys map[uint64]*pagedKey) ledger {
	l.open, l.tails = slices.Clone(l.open), slices.Clone(l.tails)
	for _, k := range keys {
		k, _ = k.below(l.next)
		l.open = append(l.open, k.open...)
		if k.tail != nil {
			l.tails = append(l.tails, keyTail{k.hash, k.tail.from(), k.tail.count})
		}
	}
	slices.SortFunc(l.open, func(a, b openRecord) int { return cmp.Compare(a.offset, b.offset) })
	slices.SortFunc(l.tails, func(a, b keyTail) int { return cmp.Compare(a.hash, b.hash) })
	return l
}

func (r *numberReader) pageRef() pageRef {
	return pageRef{r.number(math.MaxInt64), binary.BigEndian.Uint32(r.bytes(crc32.Size))}
}
