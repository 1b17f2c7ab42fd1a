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

// termBytes is the size of the term at the start of a list.
const termBytes = 8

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
func (s *Segment) peekTerm() (term Term, found bool) {
	if len(s.Lists) < termBytes {
		return 0, false
	}
	return Term(binary.BigEndian.Uint64(s.Lists)), true
}

// cutList removes the first list, and returns its encoded distances.
func (s *Segment) cutList() []byte {
	list, rest, _ := bytes.Cut(s.Lists[termBytes:], []byte{0}) // a positive varint has no zero byte
	s.Lists = rest
	return list
}

// popNumbers removes the first list, and appends its numbers to numbers. It takes only those from First up to limit,
// exclusive.
func (s *Segment) popNumbers(numbers []int64, limit int64) []int64 {
	list := s.cutList()
	atMost := min(int64(len(list)), limit-s.First) // each number takes at least one byte
	numbers = slices.Grow(numbers, int(max(atMost, 0)))
	for n := int64(0); ; {
		distance, size := binary.Uvarint(list)
		n += int64(distance)
		if size <= 0 || n >= limit { // size is 0 at the end of the list
			return numbers
		}
		list = list[size:]
		if n >= s.First {
			numbers = append(numbers, n)
		}
	}
}

// Find returns the numbers of the messages that have the term, lowest first. It takes only those below limit.
func (s Segment) Find(want Term, limit int64) []int64 {
	for term, more := s.peekTerm(); more && term <= want; term, more = s.peekTerm() {
		if term == want {
			return s.popNumbers(nil, limit)
		}
		s.cutList()
	}
	return nil
}

// Merge returns the pages of one segment that replaces consecutive segments, which it empties. It leaves out the
// messages that are gone.
func Merge(segments []Segment, gone func(number int64) bool) []Page {
	var w pageWriter
	var numbers []int64
	for {
		lowest, found := lowestTerm(segments)
		if !found {
			return w.pages
		}
		numbers = numbers[:0]
		for i := range segments {
			if term, more := segments[i].peekTerm(); more && term == lowest {
				numbers = segments[i].popNumbers(numbers, math.MaxInt64)
			}
		}
		w.add(lowest, slices.DeleteFunc(numbers, gone))
	}
}

func lowestTerm(segments []Segment) (lowest Term, found bool) {
	for i := range segments {
		if term, more := segments[i].peekTerm(); more && (!found || term < lowest) {
			lowest = term
			found = true
		}
	}
	return lowest, found
}
