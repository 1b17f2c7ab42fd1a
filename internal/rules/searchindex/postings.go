package searchindex

import (
	"maps"
	"slices"
)

// Postings has the numbers of the messages for each term. Numbers are positive. The zero value is empty.
//
// Most terms are ids that occur once, so all lists share one array.
type Postings struct {
	lists   map[Term]int32 // the place of each term in newest
	newest  []posting      // the end of each list
	earlier []posting

	// recent spares the words that messages have in common the lookup in lists.
	recent [1024]struct {
		term Term
		list int32
	}
}

type posting struct {
	number   int64
	previous int32 // its place in earlier; 0 for none
}

// Add notes that a message has the term. Call it in the order of the messages.
func (p *Postings) Add(term Term, number int64) {
	cached := &p.recent[uint64(term)%uint64(len(p.recent))]
	if cached.term != term || cached.list == 0 {
		cached.term, cached.list = term, p.listOf(term)
	}
	switch end := &p.newest[cached.list]; end.number {
	case number:
	case 0:
		end.number = number
	default:
		p.earlier = append(p.earlier, *end)
		*end = posting{number, int32(len(p.earlier) - 1)}
	}
}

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

// Pages returns the lists in the order of their terms.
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
