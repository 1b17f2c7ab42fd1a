package searchindex

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
)

// pageSize is where a page is full. A search reads one page of each segment.
const pageSize = 900

// Page has the lists of the terms from Low to High. A list is its term in eight bytes, the
// distances between the numbers of its messages, and a zero. So a common word costs one byte
// for each message.
type Page struct {
	Low, High Term
	Lists     []byte
}

type pageWriter struct {
	pages []Page
	list  []byte
}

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

// Segment is the lists of one page, or of all pages of some messages, one after the other.
type Segment struct {
	Lists []byte

	// First is the lowest number that counts. Lower ones were indexed again elsewhere.
	First int64
}

func (r *Segment) peekTerm() (Term, bool) {
	if len(r.Lists) < 8 {
		return 0, false
	}
	return Term(binary.BigEndian.Uint64(r.Lists)), true
}

// pop removes the first list, and appends its numbers below a bound.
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

// Find returns the messages below a number that have the term, lowest first.
func (r Segment) Find(want Term, below int64) []int64 {
	for term, more := r.peekTerm(); more && term <= want; term, more = r.peekTerm() {
		if term == want {
			return r.pop(nil, below)
		}
		r.pop(nil, 0)
	}
	return nil
}

// Merge consumes consecutive segments, and returns their pages as one segment. It leaves out the messages that are
// gone.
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
