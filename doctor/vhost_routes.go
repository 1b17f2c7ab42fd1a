package doctor

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/topology"
)

// findRoutes fills in v.possibleTargets, v.certainTargets, v.deadLetterTargets and v.deadLetterSources.
//
// Behind a fanout or a wildcard, the keys of a queue's messages are unknown. For a work queue,
// whatever is bound to its dead-letter exchange is there for dead letters. That does not hold for the
// default exchange, which leads to every queue, nor for the exchange through which a delay queue
// returns messages.
func (v *vhost) findRoutes() {
	v.possibleTargets = map[string][]string{}
	v.certainTargets = map[string][]string{}
	v.deadLetterSources = map[string][]string{}
	for _, p := range v.paths {
		if len(p.Hops) == 0 {
			continue
		}
		h := p.Hops[0]
		var certain []string
		for _, key := range h.Keys {
			certain = append(certain, v.index.Route(h.Exchange, key)...)
		}
		slices.Sort(certain)
		v.possibleTargets[p.Queue] = h.Reaches
		v.certainTargets[p.Queue] = slices.Compact(certain)
		v.deadLetterTargets[p.Queue] = h.Reaches
		if h.Exchange == "" || v.isDelayQueue(v.byName[p.Queue]) {
			v.deadLetterTargets[p.Queue] = v.certainTargets[p.Queue]
		}
		for _, target := range v.deadLetterTargets[p.Queue] {
			if target != p.Queue {
				v.deadLetterSources[target] = append(v.deadLetterSources[target], p.Queue)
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
	from := v.origins(queue)
	_, ttl := v.index.Queue(queue).Number(topology.ArgMessageTTL)
	if !ttl && len(from) > 0 {
		return "" // a dead letter has lost its own expiration
	}
	works := func(next string) bool {
		if role := v.roles[next]; queuename.ForFailures(next) || role == RoleWaiting || v.drained(next) {
			return false
		}
		if ttl && len(from) == 0 || len(v.onwardTargets(next)) > 0 { // these signs last while the service is down
			return true
		}
		return v.isOrWasConsumed(next) || slices.Contains(from, next) || strings.HasPrefix(queue, next)
	}
	for _, p := range v.paths {
		if p.Queue != queue {
			continue
		}
		for _, h := range p.Hops {
			if i := slices.IndexFunc(h.Reaches, works); i >= 0 {
				return h.Reaches[i]
			}
		}
	}
	return ""
}
