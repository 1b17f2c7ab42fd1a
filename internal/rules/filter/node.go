package filter

import (
	"iter"
	"math/big"
	"regexp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
)

// Kind says what a [Node] is.
type Kind int

// The kinds. The first three have children, and the others are conditions.
const (
	All        Kind = iota // a b, or a AND b
	Any                    // a OR b
	Not                    // -a, or NOT a
	Words                  // bank, or "no funds"
	Field                  // queue:orders
	Comparison             // body.qty>1
	ExactField             // key:=orders.paid; see exact.go
)

// Node is a filter, or a part of one.
type Node struct {
	Kind      Kind
	Children  []*Node
	Text      string // as it was typed, with its parentheses
	Condition        // zero if it has children

	// mergedChildren is what a node of the kind All evaluates: its Children, with a repeated field such as
	// queue:a queue:b turned into one Any.
	mergedChildren []*Node
}

// Condition is a leaf of a filter: words, a field with its value, or a comparison.
type Condition struct {
	Name   string             // of a field, or the path of a comparison
	Value  string             // without quotes
	Time   time.Time          // Value as a time, for since:, before: and a comparison with a date
	Phrase []searchindex.Term // Value as terms of the search index, for words without wildcards

	// Negated is true under an odd number of negations. The more such a condition matches, the less its filter selects.
	Negated bool

	// These are set for a comparison.
	source   string   // "body", "header", or empty for either
	operator string   // one of = != < <= > >=
	number   *big.Rat // Value as a number, or nil
	isDate   bool     // Value is a date, which Time has

	pattern      *regexp.Regexp  // nil unless Value has wildcards
	queuePattern resolve.Pattern // the same for queue: and place:, where it also matches other spellings
	quoted       bool
	exact        bool // it is written with :=
	start, end   int  // offsets in the filter's text
}

// Wild reports whether the value has wildcards.
func (c *Condition) Wild() bool { return c.pattern != nil }

// Conditions yields the conditions in n, in the order of the text.
func (n *Node) Conditions() iter.Seq[*Node] {
	return func(yield func(*Node) bool) {
		n.Contains(func(c *Node) bool { return !yield(c) }) // Contains stops at the first true
	}
}

// Contains reports whether some condition in n satisfies match.
func (n *Node) Contains(match func(*Node) bool) bool {
	if isCondition := n.Kind >= Words; isCondition {
		return match(n)
	}
	return slices.ContainsFunc(n.Children, func(c *Node) bool { return c.Contains(match) })
}

// Is reports whether n is a condition on one of the fields.
func (n *Node) Is(fields ...string) bool { return n.Kind == Field && slices.Contains(fields, n.Name) }

// isOnQueueOrBroker reports whether n is a condition on the name of a queue or broker. Case matters in those, and
// wildcards work even in quotes, except after :=.
func (n *Node) isOnQueueOrBroker() bool { return n.Is("queue", "place", "broker") }

// isOnTime reports whether n is a condition on the time of failure.
func (n *Node) isOnTime() bool { return n.Is("since", "before") || n.IsExact("since", "before") }

// Only reports whether all conditions in n are on these fields.
func (n *Node) Only(fields ...string) bool {
	return !n.Contains(func(c *Node) bool { return !c.Is(fields...) })
}

// Values returns the values if n has the form field:a, or field:a OR field:b. For anything else, it returns nil.
func (n *Node) Values(field string) (all []string) {
	if n.Is(field) {
		return []string{n.Value}
	}
	for _, c := range n.Children {
		values := c.Values(field)
		if n.Kind != Any || values == nil {
			return nil
		}
		all = append(all, values...)
	}
	return all
}
