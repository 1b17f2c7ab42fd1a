package doctor

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// findRoutes works out which queues get the dead letters of each queue.
//
// A dead letter keeps its routing key, unless its queue sets another. The topology may not show that key. If a queue is
// bound with order.*, a dead-letter queue that is bound with order.paid is a possible target. With #, it would be a
// certain one.
//
// We normally count the possible targets too, because whatever is bound to a dead-letter exchange is there for dead
// letters. Two exchanges also lead to work queues, so there we count only the certain targets: the default exchange,
// and the exchange through which a delay queue returns its messages.
func (v *vhost) findRoutes() {
	v.possibleTargets = map[string][]string{}
	v.certainTargets = map[string][]string{}
	v.deadLetterSources = map[string][]string{}
	for _, path := range v.paths {
		if len(path.Hops) == 0 {
			continue
		}
		hop := path.Hops[0] // later hops start at other queues
		var certain []string
		for _, key := range hop.Keys {
			certain = append(certain, v.index.Route(hop.Exchange, key)...)
		}
		slices.Sort(certain)
		v.possibleTargets[path.Queue] = hop.Reaches
		v.certainTargets[path.Queue] = slices.Compact(certain)
		v.deadLetterTargets[path.Queue] = hop.Reaches
		if hop.Exchange == "" || v.isDelayQueue(v.byName[path.Queue]) {
			v.deadLetterTargets[path.Queue] = v.certainTargets[path.Queue]
		}
		for _, target := range v.deadLetterTargets[path.Queue] {
			if target != path.Queue {
				v.deadLetterSources[target] = append(v.deadLetterSources[target], path.Queue)
			}
		}
	}
}

// targetIsNamedForFailures reports whether the dead letters of a queue go to a queue that is named for failures,
// whichever of the possible routes they take.
func (v *vhost) targetIsNamedForFailures(queue string) bool {
	if slices.ContainsFunc(v.certainTargets[queue], queuename.ForFailures) {
		return true
	}
	possible := v.possibleTargets[queue]
	hasOtherName := func(next string) bool { return !queuename.ForFailures(next) }
	return len(possible) > 0 && !slices.ContainsFunc(possible, hasOtherName)
}

// retryTarget returns a work queue to which the messages of queue may go when they expire, or "". A queue that is named
// like a dead-letter queue is really a delay queue if it has such a target.
func (v *vhost) retryTarget(queue string) string {
	sources := v.sourcesOfDeadLetters(queue)
	getsDeadLetters := len(sources) > 0
	hasTTL := v.hasTTL(queue)
	if getsDeadLetters && !hasTTL {
		return "" // nothing expires here, because dead-lettering removes a message's own expiration
	}
	isWorkQueue := func(next string) bool {
		if queuename.ForFailures(next) || v.roles[next] == RoleWaiting || v.isDrainedByStore(next) {
			return false // it has failed messages or delays them, or holdfast serve empties it into a database
		}
		// These two signs of a work queue need no consumer, so they last while its service is down.
		delaysPublishedMessages := hasTTL && !getsDeadLetters
		nextHasDeadLetterRoute := len(v.onwardTargets(next)) > 0
		if delaysPublishedMessages || nextHasDeadLetterRoute {
			return true
		}
		isNamedAfterNext := strings.HasPrefix(queue, next) // as orders.dlq is after orders
		return v.isOrWasConsumed(next) || slices.Contains(sources, next) || isNamedAfterNext
	}
	for _, path := range v.paths {
		if path.Queue != queue {
			continue
		}
		for _, hop := range path.Hops {
			if i := slices.IndexFunc(hop.Reaches, isWorkQueue); i >= 0 {
				return hop.Reaches[i]
			}
		}
	}
	return ""
}

// sourcesOfDeadLetters returns the queues whose dead-letter exchange leads to queue.
func (v *vhost) sourcesOfDeadLetters(queue string) []string {
	return slices.Clone(v.deadLetterSources[queue])
}

// onwardTargets returns the other queues to which the dead letters of queue may go.
func (v *vhost) onwardTargets(queue string) []string {
	return slices.DeleteFunc(slices.Clone(v.possibleTargets[queue]), func(next string) bool { return next == queue })
}

// leadsToQueue reports whether there is some routing key with which a message can get from an exchange to a queue: by a
// binding, through other exchanges, or through an alternate exchange.
func (v *vhost) leadsToQueue(exchange string) bool {
	return v.searchForQueue(exchange, map[string]bool{})
}

// searchForQueue is the recursion of [vhost.leadsToQueue]. seen has the visited exchanges, since bindings can form a
// cycle.
func (v *vhost) searchForQueue(exchange string, seen map[string]bool) bool {
	e := v.index.Exchange(exchange)
	if exchange == "" {
		return true // to the queue that the key names
	}
	if e == nil || seen[exchange] {
		return false
	}
	seen[exchange] = true
	for _, b := range v.index.From(exchange) {
		if !b.ToExchange || v.searchForQueue(b.Destination, seen) {
			return true
		}
	}
	return e.Alternate != "" && v.searchForQueue(e.Alternate, seen)
}
