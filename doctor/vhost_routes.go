package doctor

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/topology"
)

// findRoutes works out which queues get the dead letters of each queue.
//
// A dead letter keeps its routing key, unless its queue sets another. If a queue is fed by a fanout or a wildcard,
// those keys are unknown, so some targets are only possible. For a work queue, we count the possible targets too,
// because whatever is bound to its dead-letter exchange is there for dead letters. That does not hold for the default
// exchange, which leads to every queue, nor for the exchange through which a delay queue returns messages to work
// queues. There we count only the certain targets.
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

// leadsToFailures reports whether the dead letters of a queue must reach one that is named for failures.
func (v *vhost) leadsToFailures(queue string) bool {
	possible := v.possibleTargets[queue]
	return slices.ContainsFunc(v.certainTargets[queue], queuename.ForFailures) ||
		len(possible) > 0 && !slices.ContainsFunc(possible, func(next string) bool { return !queuename.ForFailures(next) })
}

// retryTarget returns a work queue to which the messages of queue may go when they expire, or "".
func (v *vhost) retryTarget(queue string) string {
	sources := v.sourcesOfDeadLetters(queue)
	_, ttl := v.index.Queue(queue).Number(topology.ArgMessageTTL)
	if !ttl && len(sources) > 0 {
		return "" // a dead letter has lost its own expiration
	}
	isWorkQueue := func(next string) bool {
		if role := v.roles[next]; queuename.ForFailures(next) || role == RoleWaiting || v.hasDrainMark(next) {
			return false
		}
		if ttl && len(sources) == 0 || len(v.onwardTargets(next)) > 0 { // these signs last while the service is down
			return true
		}
		return v.isOrWasConsumed(next) || slices.Contains(sources, next) || strings.HasPrefix(queue, next)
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
