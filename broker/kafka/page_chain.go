package kafka

// Each page points to the one before it, and a new owner must read them all. This file keeps that chain short, without
// writing all keys for each change: now and then, a new page replaces the newest few.

import (
	"hash/crc32"
	"maps"
	"slices"
	"time"
)

// maxChainLength is how many writes a chain can have before some are merged.
const maxChainLength = 16

// pageChain is the pages of a partition. It is never changed, so a write that fails leaves no trace.
type pageChain struct {
	topic   string
	writes  []pageWrite // the oldest first
	begunAt time.Time   // zero if the next write must begin a new chain, as after an earlier owner
}

// pageWrite is the pages that were written together: one, unless their keys need more.
type pageWrite struct {
	last   pageRef
	hashes []uint64
}

func (c pageChain) newest() pageRef {
	if len(c.writes) == 0 {
		return pageRef{}
	}
	return c.writes[len(c.writes)-1].last
}

// needsRenewal reports whether all keys must be written again. Kafka deletes a page as it does a note.
func (c pageChain) needsRenewal(now time.Time) bool {
	return len(c.writes) > 0 && now.Sub(c.begunAt) >= noteRenewal
}

// pageDraft is a write that is ready to be made.
type pageDraft struct {
	base   pageChain // what stays of the chain
	hashes []uint64
	pages  [][]byte // their contents, without the references to the pages before them
}

// draft returns the write that applies changes to keys, which are those of c. Its pages have about size bytes at most.
func (c pageChain) draft(keys, changes map[uint64]*pagedKey, topic string, size int, now time.Time) pageDraft {
	d := pageDraft{base: c, hashes: slices.Collect(maps.Keys(changes))}
	if len(c.writes) >= maxChainLength {
		d.merge()
	}
	isFirst := len(d.base.writes) == 0 || c.needsRenewal(now) || leavesNone(keys, changes)
	if isFirst {
		d.base = pageChain{topic: topic, begunAt: now}
		d.hashes = slices.AppendSeq(d.hashes, maps.Keys(keys))
	}
	slices.Sort(d.hashes)
	d.hashes = slices.Compact(d.hashes)
	var encoded []byte
	for _, hash := range d.hashes {
		k := changes[hash]
		if k == nil {
			k = keys[hash]
		}
		if k == nil {
			k = &pagedKey{hash: hash}
		}
		if isFirst && k.isEmpty() { // no earlier page has it
			continue
		}
		encoded = k.appendTo(encoded[:0])
		if len(d.pages) == 0 || len(d.pages[len(d.pages)-1])+len(encoded) > size {
			d.pages = append(d.pages, nil)
		}
		last := &d.pages[len(d.pages)-1]
		*last = append(*last, encoded...)
	}
	return d
}

// merge takes the keys of the newest writes into d, until the next is much larger. So large ones are seldom repeated.
func (d *pageDraft) merge() {
	for isFirst := true; len(d.base.writes) > 0; isFirst = false {
		last := len(d.base.writes) - 1
		if !isFirst && len(d.base.writes[last].hashes) > 2*len(d.hashes) {
			return
		}
		d.hashes = append(d.hashes, d.base.writes[last].hashes...)
		d.base.writes = d.base.writes[:last]
	}
}

func leavesNone(keys, changes map[uint64]*pagedKey) bool {
	left := len(keys)
	for hash, k := range changes {
		if !k.isEmpty() {
			return false
		}
		if keys[hash] != nil {
			left--
		}
	}
	return left == 0
}

// write gives the content of each page to store, which returns its offset. It returns the chain that ends with them.
func (d pageDraft) write(store func(content []byte) (offset int64, err error)) (pageChain, error) {
	chain, last := d.base, d.base.newest()
	for _, keys := range d.pages {
		content := append(last.appendTo(nil), keys...)
		offset, err := store(content)
		if err != nil {
			return pageChain{}, err
		}
		last = pageRef{offset + 1, crc32.ChecksumIEEE(content)}
	}
	if len(d.pages) > 0 {
		chain.writes = append(slices.Clip(chain.writes), pageWrite{last, d.hashes})
	}
	return chain, nil
}
