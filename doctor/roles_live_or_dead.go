package doctor

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/topology"
)

// NamedForFailures reports whether a queue has a name such as orders.dlq or orders_error.
func NamedForFailures(queue string) bool { return queuename.ForFailures(queue) }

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
	onward := v.onwardTargets(queue)
	switch {
	case v.holdfastRole(queue).Kept():
		return "", true
	case v.deadByName(queue):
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

// DeadLetterSources returns the queues of a RabbitMQ whose dead letters can reach queue, under the keys of their bindings.
func (f *Facts) DeadLetterSources(vhost, queue string) []string {
	if v := f.vhost(vhost); v != nil {
		return v.origins(queue)
	}
	return nil
}

func (v *vhost) onwardTargets(queue string) []string {
	return slices.DeleteFunc(slices.Clone(v.possibleTargets[queue]), func(next string) bool { return next == queue })
}

// deadByName reports whether a queue is named for failures, and its routes do not contradict that. MassTransit,
// NServiceBus, Spring and Watermill publish failures there, so that no dead-letter exchange tells.
func (v *vhost) deadByName(queue string) bool {
	return queuename.ForFailures(queue) && (!v.onlyNamedForFailures(queue) || !v.hasOwnFailurePath(queue))
}

// onlyNamedForFailures reports whether a queue has a name that work queues also have, and gets no dead letters.
func (v *vhost) onlyNamedForFailures(queue string) bool {
	exists := func(name string) bool { return v.byName[name] != nil }
	return queuename.ForFailures(queue) && !queuename.Conventional(queue, exists) && len(v.origins(queue)) == 0
}

// hasOwnFailurePath reports whether somebody expects a consumer of queue to fail. A dead-letter route alone does not
// show that: a policy may give one to all queues, and a TTL may move old failures to an archive.
func (v *vhost) hasOwnFailurePath(queue string) bool {
	if v.isHoldfastSource(queue) {
		return true
	}
	if len(v.onwardTargets(queue)) == 0 {
		return false
	}
	_, declared := v.byName[queue].Arguments.Text(topology.ArgDeadLetterExchange)
	_, expires := v.index.Queue(queue).Number(topology.ArgMessageTTL)
	return declared && !expires || v.sharesExchangeWithWork(queue)
}

func (v *vhost) sharesExchangeWithWork(queue string) bool {
	toWork := func(b *topology.Binding) bool { return !queuename.ForFailures(b.Destination) }
	return slices.ContainsFunc(v.index.To(queue), func(b *topology.Binding) bool {
		return b.Source != "" && slices.ContainsFunc(v.index.From(b.Source), toWork)
	})
}
