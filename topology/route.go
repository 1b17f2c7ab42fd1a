package topology

// This file works out which queues a message reaches, by RabbitMQ's rules for exchanges and bindings.
//
// Unlike on a broker, a routing key here may itself contain * and #. It then represents all keys that it matches, as
// when a service publishes under keys of which a part varies.

import (
	"slices"
	"strings"
)

// Index looks up exchanges, queues and routes. It never changes once it is built.
type Index struct {
	queues    map[string]*Queue
	exchanges map[string]*Exchange
	from      map[string][]*Binding // by source
	to        map[string][]*Binding // by destination queue
}

// NewIndex makes the index of a topology, which must not change while the index is in use. It adds the default
// exchange.
func NewIndex(t *Topology) *Index {
	x := &Index{
		queues: map[string]*Queue{}, exchanges: map[string]*Exchange{"": {Type: "direct", Durable: true}},
		from: map[string][]*Binding{}, to: map[string][]*Binding{},
	}
	for i := range t.Queues {
		x.queues[t.Queues[i].Name] = &t.Queues[i]
	}
	for i := range t.Exchanges {
		x.exchanges[t.Exchanges[i].Name] = &t.Exchanges[i]
	}
	for i := range t.Bindings {
		b := &t.Bindings[i]
		x.from[b.Source] = append(x.from[b.Source], b)
		if !b.ToExchange {
			x.to[b.Destination] = append(x.to[b.Destination], b)
		}
	}
	return x
}

// Queue returns a queue, or nil.
func (x *Index) Queue(name string) *Queue { return x.queues[name] }

// Exchange returns an exchange, or nil.
func (x *Index) Exchange(name string) *Exchange { return x.exchanges[name] }

// From are the bindings that lead from an exchange.
func (x *Index) From(exchange string) []*Binding { return x.from[exchange] }

// To returns the bindings that lead to a queue. They include its binding to the default exchange, whose Source is "",
// if the topology lists that one, as a topology from RabbitMQ's management API does.
func (x *Index) To(queue string) []*Binding { return x.to[queue] }

// Route returns the sorted queues that get a message with this exchange and key. A key with
// wildcards reaches only the queues that take every key that it matches. A missing exchange
// reaches nothing. If no binding matches, Route follows the alternate exchange.
func (x *Index) Route(exchange, key string) []string {
	found := map[string]bool{}
	x.route(exchange, key, found, map[string]bool{})
	names := make([]string, 0, len(found))
	for name := range found {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// route adds to reached the queues that get a message from exchange. visited ends cycles among exchanges.
func (x *Index) route(exchange, key string, reached, visited map[string]bool) {
	e := x.exchanges[exchange]
	if e == nil || visited[exchange] {
		return
	}
	visited[exchange] = true
	if exchange == "" { // the default exchange delivers to the queue whose name is the key
		if x.queues[key] != nil {
			reached[key] = true
		}
		return
	}
	matched := false
	for _, b := range x.from[exchange] {
		if !b.matches(e, key) {
			continue
		}
		matched = true
		if b.ToExchange {
			x.route(b.Destination, key, reached, visited)
		} else if x.queues[b.Destination] != nil {
			reached[b.Destination] = true
		}
	}
	if !matched && e.Alternate != "" { // as on the broker, a binding counts even if its destination reaches no queue
		x.route(e.Alternate, key, reached, visited)
	}
}

// matches reports whether a binding of the exchange e matches a key. It is always true for a fanout exchange. It is
// also true for those that route by something else (headers, a hash), where any binding may get the message.
func (b *Binding) matches(e *Exchange, key string) bool {
	switch e.routingType() {
	case "direct":
		return b.Key == key
	case "topic":
		return Matches(b.Key, key)
	default:
		return true
	}
}

// routingType is the type that routes: a delayed-message exchange names it in an
// argument.
func (e *Exchange) routingType() string {
	if e.Type == "x-delayed-message" {
		kind, _ := e.Arguments["x-delayed-type"].(string)
		return kind
	}
	return e.Type
}

// Matches reports whether a binding key of a topic exchange matches every routing key that key represents. In both, *
// is one word and # is any number of words.
func Matches(binding, key string) bool {
	if !strings.ContainsAny(binding, "*#") {
		return binding == key
	}
	return match(strings.Split(binding, "."), strings.Split(key, "."))
}

// match compares the words of a binding key with those of a routing key. A # first takes no word. After a mismatch,
// match lets the last # take one more word, and goes on from there. It never needs to go back to an earlier #, because
// the last one can take those words as well. Going back would take exponential time for a pattern with many #, which
// anybody who may create a binding could supply.
func match(pattern, words []string) bool {
	lastHash, afterHash := -1, 0 // the last # in pattern, and the first of words that it has not taken
	i, j := 0, 0                 // positions in pattern and in words
	for j < len(words) {
		switch {
		case i < len(pattern) && pattern[i] == "#":
			lastHash = i
			afterHash = j
			i++
		case i < len(pattern) && matchesWord(pattern[i], words[j]):
			i++
			j++
		case lastHash >= 0:
			afterHash++
			i = lastHash + 1
			j = afterHash
		default:
			return false
		}
	}
	for i < len(pattern) && pattern[i] == "#" { // no word is left, and a # may take none
		i++
	}
	return i == len(pattern)
}

// matchesWord reports whether one word of a binding key, other than #, matches one of a routing key. A # in the routing
// key may be several words, so not even * matches it: only a # of the binding key can take it.
func matchesWord(pattern, word string) bool {
	if word == "#" {
		return false
	}
	return pattern == "*" || pattern == word
}

// patternsOverlap reports whether there is a key that both patterns match.
func patternsOverlap(a, b string) bool { return overlap(strings.Split(a, "."), strings.Split(b, ".")) }

// overlap compares every suffix of a with every suffix of b, shortest first, and keeps the results in a table. Plain
// recursion would take exponential time with many #. row[j] says whether a[i:] and b[j:] overlap, and below is the row
// of a[i+1:].
func overlap(a, b []string) bool {
	below := make([]bool, len(b)+2) // one column for the empty suffix, and a spare one so that [j+1] always exists
	for i := len(a); i >= 0; i-- {
		row := make([]bool, len(b)+2)
		for j := len(b); j >= 0; j-- {
			row[j] = suffixesOverlap(a[i:], b[j:], below[j:], row[j:])
		}
		below = row
	}
	return below[0]
}

// suffixesOverlap reports whether two pattern suffixes overlap. below and row hold the results for shorter ones.
func suffixesOverlap(a, b []string, below, row []bool) bool {
	// Whether they overlap without the first word of a, of b, or of both. It is false if there is no such word.
	withoutA, withoutB, withoutBoth := below[0], row[1], below[1]
	switch {
	case startsWithHash(a) || startsWithHash(b):
		// Either the # ends here, which drops it, or it takes the other pattern's first word, which drops that.
		return withoutA || withoutB
	case len(a) == 0 || len(b) == 0:
		return len(a) == len(b)
	default:
		firstWordsOverlap := a[0] == b[0] || a[0] == "*" || b[0] == "*"
		return firstWordsOverlap && withoutBoth
	}
}

func startsWithHash(words []string) bool { return len(words) > 0 && words[0] == "#" }
