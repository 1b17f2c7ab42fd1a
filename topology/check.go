package topology

// Each service lists in a manifest what it declares, publishes and consumes. This file finds the mistakes that show
// only when all manifests are put together, such as a binding to which nobody publishes.
//
// A published key may contain * and #, for its parts that vary. Two patterns overlap if some key matches both.
//
// The terms are RabbitMQ's. The exchange with the empty name is the default exchange, which routes to the queue that the
// key names. The numbers in the texts are its error codes: 404 is NOT_FOUND, and 406 is PRECONDITION_FAILED.

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// FaultKind is the category of a [Fault]. The set is closed.
type FaultKind string

// The kinds of fault.
const (
	Unpublished FaultKind = "unpublished" // a binding that nothing publishes to
	Unbound     FaultKind = "unbound"     // a publication that no binding takes
	Conflict    FaultKind = "conflict"    // one thing that is declared in two ways
	Unhandled   FaultKind = "unhandled"   // a key that arrives, and that the handler does not know
	Unfed       FaultKind = "unfed"       // a key that the handler knows, and that does not arrive
	Unconsumed  FaultKind = "unconsumed"  // a queue that nobody consumes
	Undeclared  FaultKind = "undeclared"  // a queue that is consumed, or an exchange that is bound, and declared by nobody
	DeadEnd     FaultKind = "dead_end"    // a dead-letter exchange that leads nowhere
)

// Fault is a disagreement between manifests.
type Fault struct {
	Kind     FaultKind `json:"kind"`
	VHost    string    `json:"vhost"`
	Subject  string    `json:"subject"` // what it is about, such as: queue "orders"
	Summary  string    `json:"summary"` // what is wrong with that
	Evidence []string  `json:"evidence,omitempty"`
	Remedy   string    `json:"remedy"`
}

// Check compares the manifests of all services, and returns the faults in a fixed order.
// Pass every manifest: if one is missing, the keys of that service seem to have no
// publisher.
func Check(manifests []Manifest) (faults []Fault) {
	hosts := map[string][]Manifest{}
	for _, m := range manifests {
		name := m.VHost
		if name == "" {
			name = "/" // the default virtual host
		}
		hosts[name] = append(hosts[name], m)
	}
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		c := newComparison(hosts[name])
		for _, f := range slices.Concat(c.conflicts(), c.unpublished(), c.unbound(), c.handlerKeyFaults(), c.consumerFaults(), c.deadEnds()) {
			f.VHost = name
			faults = append(faults, f)
		}
	}
	return faults
}

// conflicts finds the exchanges and queues that services declare in different ways.
func (c *comparison) conflicts() (faults []Fault) {
	for _, subject := range slices.Sorted(maps.Keys(c.conflicting)) {
		if !c.conflicting[subject] { // the map has every declared thing, also those whose declarations agree
			continue
		}
		faults = append(faults, Fault{
			Kind: Conflict, Subject: subject, Summary: "services declare it in different ways: the second one to start is refused with 406",
			Evidence: c.declarations[subject], Remedy: "declare it in one place, or in the same way in both",
		})
	}
	return faults
}

// unpublished finds queue bindings that no published key matches.
func (c *comparison) unpublished() (faults []Fault) {
	for _, b := range c.sortedBindings() {
		e := c.index.Exchange(b.Source)
		if b.ToExchange || b.Source == "" {
			continue // it leads to an exchange, or is the binding that every queue has to the default exchange
		}
		if e == nil {
			continue // undeclaredSources reports that
		}
		if c.indirectlyFed[b.Source] {
			continue // it also gets keys that no manifest lists, from other exchanges or as dead letters
		}
		if c.matchesAnyPublication(e, &b) {
			continue
		}
		faults = append(faults, Fault{
			Kind: Unpublished, Subject: fmt.Sprintf("binding of queue %q to exchange %q with %q", b.Destination, b.Source, b.Key),
			Summary: "no published key matches it", Evidence: c.keysOf(b.Source),
			Remedy: "fix the side that is wrong; a binding that nobody needs any more has to be removed by hand: declarations never remove",
		})
	}
	return faults
}

// matchesAnyPublication reports whether a binding takes anything that is published.
func (c *comparison) matchesAnyPublication(e *Exchange, b *Binding) bool {
	return slices.ContainsFunc(c.published[b.Source], func(p servicePublication) bool { return bindingOverlaps(e, b.Key, p.Key) })
}

// bindingOverlaps reports whether a binding key of e may take a message with a published key. It is true for exchanges
// that do not route by the key alone.
func bindingOverlaps(e *Exchange, binding, key string) bool {
	switch e.routingType() {
	case "direct":
		return binding == key || key == "#" || key == "*" // a published key that varies as a whole may equal any binding
	case "topic":
		return patternsOverlap(binding, key)
	default:
		return true
	}
}

// keysOf describes who publishes which keys to an exchange, as the evidence of a fault.
func (c *comparison) keysOf(exchange string) (lines []string) {
	for _, p := range c.published[exchange] {
		lines = append(lines, fmt.Sprintf("service %q publishes %q", p.service, p.Key))
	}
	if len(lines) == 0 {
		lines = append(lines, fmt.Sprintf("no service publishes to %q", exchange))
	}
	slices.Sort(lines)
	return lines
}

// unbound finds the publications that reach no queue.
func (c *comparison) unbound() (faults []Fault) {
	for _, m := range c.manifests {
		for _, p := range m.Publishes {
			// For a key with wildcards, Route returns only the queues that take all of its keys. One that takes some
			// of them is enough here.
			if len(c.index.Route(p.Exchange, p.Key)) > 0 || c.overlapsAnyBinding(p) {
				continue
			}
			var evidence []string
			for _, b := range c.index.From(p.Exchange) {
				evidence = append(evidence, fmt.Sprintf("%q is bound with %q", b.Destination, b.Key))
			}
			if c.index.Exchange(p.Exchange) == nil {
				evidence = append(evidence, "no service declares that exchange")
			}
			slices.Sort(evidence)
			faults = append(faults, Fault{
				Kind: Unbound, Subject: fmt.Sprintf("publication of service %q to exchange %q with %q", m.Service, p.Exchange, p.Key),
				Summary: "no binding takes it", Evidence: evidence, Remedy: "bind the queue that should receive it, or publish under the key that is bound",
			})
		}
	}
	return faults
}

// overlapsAnyBinding reports whether p's key has wildcards, and overlaps a binding of p's exchange.
func (c *comparison) overlapsAnyBinding(p Publication) bool {
	e := c.index.Exchange(p.Exchange)
	if e == nil || !strings.ContainsAny(p.Key, "*#") {
		return false
	}
	return slices.ContainsFunc(c.index.From(p.Exchange), func(b *Binding) bool { return bindingOverlaps(e, b.Key, p.Key) })
}

// consumerFaults finds the queues that are consumed but not declared, the exchanges that are bound but not declared,
// and the queues that lack a consumer.
func (c *comparison) consumerFaults() (faults []Fault) {
	consumers := map[string][]string{} // the services, by queue
	for _, m := range c.manifests {
		for _, use := range m.Consumes {
			consumers[use.Queue] = append(consumers[use.Queue], m.Service)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(consumers)) {
		if c.index.Queue(name) == nil {
			faults = append(faults, Fault{
				Kind: Undeclared, Subject: fmt.Sprintf("queue %q", name), Summary: "it is consumed, and no service declares it",
				Evidence: []string{"consumed by " + strings.Join(consumers[name], ", ")}, Remedy: "declare it in the manifest of whoever owns it",
			})
		}
	}
	faults = append(faults, c.undeclaredSources()...)
	for _, q := range c.sortedQueues() {
		if len(consumers[q.Name]) > 0 || c.storesFailures(q.Name) || c.mayDelay(&q, consumers) {
			continue
		}
		faults = append(faults, Fault{
			Kind: Unconsumed, Subject: fmt.Sprintf("queue %q", q.Name), Summary: "no service says that it consumes it",
			Evidence: c.declarations[fmt.Sprintf("queue %q", q.Name)], Remedy: "say who consumes it, or remove it",
		})
	}
	return faults
}

// mayDelay reports whether q may be a delay queue, whose messages expire into another queue and so need no consumer. It
// must have a dead-letter exchange. If it also has a TTL, it is one.
//
// Without a TTL, its messages may still bring their own, which no manifest shows. Then q gets the benefit of the doubt
// if its dead letters reach a consumed queue, or no queue at all. Those of an ordinary queue go to one that only stores
// them.
func (c *comparison) mayDelay(q *Queue, consumers map[string][]string) bool {
	if _, deadLetters := q.DeadLetter(); !deadLetters {
		return false
	}
	if _, expires := q.Number(ArgMessageTTL); expires {
		return true
	}
	isConsumed := func(queue string) bool { return len(consumers[queue]) > 0 }
	hops := c.index.path(q, Rules{}).Hops // the rules of a broker's version do not change the hops
	return slices.ContainsFunc(hops, func(h Hop) bool {
		return len(h.Reaches) == 0 || slices.ContainsFunc(h.Reaches, isConsumed)
	})
}

// undeclaredSources finds the exchanges that have bindings but no declaration.
func (c *comparison) undeclaredSources() (faults []Fault) {
	reported := map[string]bool{}
	for _, b := range c.sortedBindings() {
		if c.index.Exchange(b.Source) != nil || reported[b.Source] {
			continue
		}
		reported[b.Source] = true
		faults = append(faults, Fault{
			Kind: Undeclared, Subject: fmt.Sprintf("exchange %q", b.Source), Summary: "queues are bound to it, and no service declares it",
			Evidence: []string{"bound: " + bindingName(b)}, Remedy: "declare it in the manifest of whoever binds or publishes; otherwise the one that binds first is refused with 404",
		})
	}
	return faults
}

// storesFailures reports whether a queue is meant for failed messages, and so needs no consumer. That is so if it gets
// dead letters, or is one of Holdfast's own: for messages that wait for a person (parked), wait out an outage (held),
// or cannot return to their queue (unrouted).
func (c *comparison) storesFailures(name string) bool {
	if _, isParkedOrHold := SourceOf(name); isParkedOrHold || strings.HasSuffix(name, unroutedSuffix) {
		return true
	}
	if c.deadLetterQueues[name] { // it gets dead letters through the default exchange, which needs no binding
		return true
	}
	return slices.ContainsFunc(c.index.To(name), func(b *Binding) bool { return c.deadLettered[b.Source] })
}

// deadEnds finds the queues whose dead-letter exchange leads to no queue.
func (c *comparison) deadEnds() (faults []Fault) {
	for _, p := range Paths(c.index, Rules{}) {
		// A queue without a dead-letter exchange has no hops. Only the first hop counts, because a later one is the
		// first of another queue's path. It is a black hole if it reaches no queue.
		if len(p.Hops) == 0 || p.Hops[0].Promise != BlackHole {
			continue
		}
		h := p.Hops[0]
		faults = append(faults, Fault{
			Kind: DeadEnd, Subject: fmt.Sprintf("queue %q", p.Queue), Summary: fmt.Sprintf("its rejected messages go to exchange %q, where no queue takes them", h.Exchange),
			Evidence: []string{fmt.Sprintf("keys: %q", h.Keys)}, Remedy: "declare a queue, and bind it to that exchange with the key that is used",
		})
	}
	return faults
}
