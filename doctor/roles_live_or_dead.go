package doctor

import (
	"fmt"
	"slices"
	"strings"
)

// NamedForFailures reports whether a queue has a name such as orders.dlq or orders_error.
func NamedForFailures(queue string) bool { return namedForFailures(strings.TrimSuffix(queue, ".fifo")) }

// LiveOrDead says why a queue of a RabbitMQ has live work, or else whether dead letters end there. Both results are
// zero if the topology does not tell. Unlike [Facts.RoleOf], it does not believe the mark of a failure store.
func (f *Facts) LiveOrDead(vhost, queue string) (whyLive string, dead bool) {
	v := f.vhost(vhost)
	if v == nil || v.byName[queue] == nil {
		return "", false
	}
	for _, c := range f.RabbitMQ.Consumers {
		if c.VHost == vhost && c.Queue == queue && !c.Passing() {
			return "a service consumes it", false
		}
	}
	return v.liveOrDead(queue)
}

func (v *vhost) liveOrDead(queue string) (whyLive string, dead bool) {
	from := v.origins(queue)
	onward := slices.DeleteFunc(slices.Clone(v.possibleTargets[queue]), func(next string) bool { return next == queue })
	switch {
	case v.holdfastRole(queue).Kept():
		return "", true
	case namedForFailures(queue):
		if work := v.retryTarget(queue); work != "" {
			return fmt.Sprintf("its messages go back to %q when they expire", work), false
		}
		return "", true
	case v.isHoldfastSource(queue):
		return "a consumer of Holdfast has worked on it", false
	case len(onward) > 0:
		return fmt.Sprintf("its own dead letters go to %s", quoteList(onward)), false
	}
	return "", v.getsOnlyUnroutable(queue) || slices.ContainsFunc(from, v.isOrWasConsumed) // the others may be delay queues
}
