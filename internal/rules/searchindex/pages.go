package searchindex

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
)

// This file has the stored form of the index. Each term has a list of the numbers of its messages. A segment has the
// lists for one range of messages, sorted by term, and is stored in pages. So a search for a term reads one page of
// each segment. [Merge] joins small segments.

// pageSize is the size in bytes up to which a page takes further lists. A single list may be longer.
const pageSize = 900

// Page has the lists of the terms from Low to High. A list is its term, the distances between the numbers of its
// messages as varints, and a zero byte. So a common word costs one byte for each message.
type Page struct {
	Low, High Term
	Lists     []byte
}

// pageWriter encodes lists, and packs them into pages.
type pageWriter struct {
	pages []Page
	list  []byte // a buffer for one list
}

// add appends the list of a term. Both the terms and the numbers must come in ascending order.
func (w *pageWriter) add(term Term, numbers []int64) {
	if len(numbers) == 0 {
		return
	}
	w.list = binary.BigEndian.AppendUint64(w.list[:0], uint64(term))
	var before int64
	for _, n := range numbers {
		w.list = binary.AppendUvarint(w.list, uint64(n-before))
		before = n
	}
	w.list = append(w.list, 0)
	if n := len(w.pages); n == 0 || len(w.pages[n-1].Lists)+len(w.list) > pageSize {
		w.pages = append(w.pages, Page{Low: term, Lists: make([]byte, 0, pageSize)})
	}
	page := &w.pages[len(w.pages)-1]
	page.High = term
	page.Lists = append(page.Lists, w.list...)
}

// Segment has encoded lists, in the order of their terms: those of one page, or of all pages for a range of messages.
type Segment struct {
	Lists []byte

	// First is the lowest number of a message that counts. Lower ones were indexed again in another segment.
	First int64
}

// peekTerm returns the term of the first list.
func (r *Segment) peekTerm() (Term, bool) {
	if len(r.Lists) < 8 {
		return 0, false
	}
	return Term(binary.BigEndian.Uint64(r.Lists)), true
}

// pop removes the first list, and appends its numbers to numbers. It takes those from First on that are less than
// below.
func (r *Segment) pop(numbers []int64, below int64) []int64 {
	list, rest, _ := bytes.Cut(r.Lists[8:], []byte{0}) // no byte of a distance is zero
	r.Lists = rest
	numbers = slices.Grow(numbers, int(max(0, min(int64(len(list)), below-r.First))))
	for n := int64(0); ; {
		distance, size := binary.Uvarint(list)
		n += int64(distance)
		if size <= 0 || n >= below {
			return numbers
		}
		list = list[size:]
		if n >= r.First {
			numbers = append(numbers, n)
		}
	}
}

// Find returns the numbers of the messages that have the term, lowest first, as far as they are less than below.
func (r Segment) Find(want Term, below int64) []int64 {
	for term, more := r.peekTerm(); more && term <= want; term, more = r.peekTerm() {
		if term == want {
			return r.pop(nil, below)
		}
		r.pop(nil, 0)
	}
	return nil
}

// Merge returns the pages of one segment that replaces consecutive segments, which it empties. It leaves out the
// messages that are gone.
func Merge(segments []Segment, gone func(number int64) bool) []Page {
	var w pageWriter
	var numbers []int64
	for {
		lowest, found := Term(0), false
		for i := range segments {
			if term, more := segments[i].peekTerm(); more && (!found || term < lowest) {
				lowest = term
				found = true
			}
		}
		if !found {
			return w.pages
		}
		numbers = numbers[:0]
		for i := range segments {
			if term, more := segments[i].peekTerm(); more && term == lowest {
				numbers = segments[i].pop(numbers, math.MaxInt64)
			}
		}
		w.add(lowest, slices.DeleteFunc(numbers, gone))
	}
}
