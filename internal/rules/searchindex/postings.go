package searchindex

import (
	"maps"
	"slices"
)

// Postings collects, in memory, the numbers of the messages that have each term. Numbers are positive. The zero value
// is empty.
//
// Most terms are ids that occur once, and a slice for each would mean many allocations. So each term has a linked list,
// from its newest message backwards, and all lists share two arrays. Index 0 of both is unused, and means none.
type Postings struct {
	lists   map[Term]int32 // the index of each term in newest
	newest  []posting      // the newest posting of each list
	earlier []posting      // all other postings

	// recent is a cache for the map lists, so that the words which many messages share need no lookup. Each term has one
	// slot, which it shares with others.
	recent [1024]struct {
		term Term
		list int32
	}
}

// posting says that one message has a term.
type posting struct {
	number   int64
	previous int32 // the index in earlier of the term's previous posting; 0 for none
}

// Add notes that a message has the term. Call it in the order of the messages.
func (p *Postings) Add(term Term, number int64) {
	cached := &p.recent[uint64(term)%uint64(len(p.recent))]
	if cached.term != term || cached.list == 0 {
		cached.term = term
		cached.list = p.listOf(term)
	}
	switch newest := &p.newest[cached.list]; newest.number {
	case number: // the message has the term more than once
	case 0: // the list is new
		newest.number = number
	default:
		p.earlier = append(p.earlier, *newest)
		*newest = posting{number, int32(len(p.earlier) - 1)}
	}
}

// listOf returns the index of a term in newest. For a new term, it adds an empty list.
func (p *Postings) listOf(term Term) int32 {
	if p.lists == nil {
		p.lists = map[Term]int32{}
		p.newest = make([]posting, 1)
		p.earlier = make([]posting, 1)
	}
	list := p.lists[term]
	if list == 0 {
		list = int32(len(p.newest))
		p.lists[term] = list
		p.newest = append(p.newest, posting{})
	}
	return list
}

// Pages encodes the lists for storage, in the order of their terms.
func (p *Postings) Pages() []Page {
	var w pageWriter
	var numbers []int64
	terms := slices.AppendSeq(make([]Term, 0, len(p.lists)), maps.Keys(p.lists))
	slices.Sort(terms)
	for _, term := range terms {
		numbers = numbers[:0]
		for at := p.newest[p.lists[term]]; at.number != 0; at = p.earlier[at.previous] {
			numbers = append(numbers, at.number)
		}
		slices.Reverse(numbers)
		w.add(term, numbers)
	}
	return w.pages
}

// Reset empties p, and keeps its memory.
func (p *Postings) Reset() {
	if p.lists != nil {
		clear(p.lists)
		*p = Postings{lists: p.lists, newest: p.newest[:1], earlier: p.earlier[:1]}
	}
}
