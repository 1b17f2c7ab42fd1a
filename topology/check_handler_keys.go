package topology

import (
	"fmt"
	"slices"
)

// handlerKeyFaults compares the routing keys that a handler knows with those that arrive in its queue. It checks only
// the handlers whose keys are listed in their service's manifest.
func (c *comparison) handlerKeyFaults() (faults []Fault) {
	for _, m := range c.manifests {
		for _, use := range m.Consumes {
			if len(use.Keys) > 0 {
				faults = append(faults, c.compareHandlerKeys(m.Service, use)...)
			}
		}
	}
	return faults
}

func (c *comparison) compareHandlerKeys(service string, use Consumption) (faults []Fault) {
	arriving := c.arrivingKeys(use.Queue)
	subject := fmt.Sprintf("handler of service %q for queue %q", service, use.Queue)
	for _, key := range arriving {
		// A message that is sent straight to the queue has the queue's name as its key, which no handler needs to list.
		if key != use.Queue && !overlapsAny(key, use.Keys) {
			faults = append(faults, Fault{
				Kind: Unhandled, Subject: subject, Summary: fmt.Sprintf("%q arrives, but the handler does not know that key", key),
				Evidence: []string{fmt.Sprintf("it knows %q", use.Keys)}, Remedy: "handle that key, or bind the queue so that it does not get it",
			})
		}
	}
	for _, key := range use.Keys {
		if !overlapsAny(key, arriving) && !c.explainedByBinding(use.Queue, key) {
			faults = append(faults, Fault{
				Kind: Unfed, Subject: subject, Summary: fmt.Sprintf("it knows %q, which does not arrive", key),
				Evidence: []string{fmt.Sprintf("what arrives: %q", arriving)}, Remedy: "bind the queue with that key, or publish it; or take it out of the handler",
			})
		}
	}
	return faults
}

// arrivingKeys returns the published keys whose messages may reach a queue, sorted. A key has * or # for parts that
// vary.
func (c *comparison) arrivingKeys(queue string) (keys []string) {
	for _, m := range c.manifests {
		for _, p := range m.Publishes {
			if slices.Contains(c.index.Route(p.Exchange, p.Key), queue) || c.mayReach(p, queue) {
				keys = append(keys, p.Key)
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// mayReach reports whether a binding of the queue overlaps a published key with wildcards.
func (c *comparison) mayReach(p Publication, queue string) bool {
	e := c.index.Exchange(p.Exchange)
	return e != nil && slices.ContainsFunc(c.index.To(queue), func(b *Binding) bool { return b.Source == p.Exchange && bindingOverlaps(e, b.Key, p.Key) })
}

// explainedByBinding reports whether a key that seems not to arrive needs no fault of its own. That is so if a binding
// of the queue names an unknown exchange. It is also so if one matches the key, and either is reported already or may
// get messages that no manifest lists.
func (c *comparison) explainedByBinding(queue, key string) bool {
	return slices.ContainsFunc(c.index.To(queue), func(b *Binding) bool {
		e := c.index.Exchange(b.Source)
		switch {
		case e == nil:
			return true // reported as Undeclared
		case !bindingOverlaps(e, b.Key, key):
			return false
		case c.indirectlyFed[b.Source]:
			return true // the key may come from another exchange, or with a dead letter
		default:
			return !c.matchesAnyPublication(e, b) // reported as Unpublished
		}
	})
}

func overlapsAny(key string, others []string) bool {
	return slices.ContainsFunc(others, func(other string) bool { return patternsOverlap(key, other) })
}
