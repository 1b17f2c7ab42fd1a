package doctor

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/topology"
)

// Holdfast moves messages out of dead-letter queues. If it took a work queue for one, it would take a service's
// messages away. This file tells the two apart. A name such as payment.failed does not decide that, because a queue of
// ordinary events may have it too.

// LiveOrDead judges a RabbitMQ queue. If its messages are work that a service has yet to do, whyLive gives the
// evidence. If it is a dead-letter queue, dead is true. Both results are zero if the topology does not tell.
//
// A failure store flags each queue that it empties. [Facts.RoleOf] takes a flagged queue for a dead-letter queue.
// LiveOrDead does not rely on that flag.
func (f *Facts) LiveOrDead(vhost, queue string) (whyLive string, dead bool) {
	v := f.vhost(vhost)
	if v == nil || v.byName[queue] == nil {
		return "", false
	}
	for _, c := range f.RabbitMQ.Consumers {
		if c.VHost == vhost && c.Queue == queue && !c.Passing() { // Passing: one of Holdfast's readers, and no service
			return "a service consumes it", false
		}
	}
	return v.liveOrDead(queue)
}

func (v *vhost) liveOrDead(queue string) (whyLive string, dead bool) {
	onward := v.onwardTargets(queue)
	switch {
	case v.holdfastRole(queue).Kept(): // a queue in which Holdfast keeps messages for a person
		return "", true
	case v.isDeadLetterQueueByName(queue):
		if work := v.retryTarget(queue); work != "" {
			return fmt.Sprintf("its messages go back to %q when they expire", work), false
		}
		return "", true
	case v.isOrWasConsumedByHoldfast(queue):
		return "a consumer of Holdfast has worked on it", false
	case len(onward) > 0:
		return fmt.Sprintf("its own dead letters go to %s", quoteList(onward)), false
	}
	// Only dead letters from a consumed queue count. Any other sender may be a delay queue, which leads to a work queue.
	getsRejectedMessages := slices.ContainsFunc(v.sourcesOfDeadLetters(queue), v.isOrWasConsumed)
	return "", v.getsOnlyUnroutable(queue) || getsRejectedMessages
}

// DeadLetterSources returns the queues of a RabbitMQ whose dead letters can reach queue, under the keys of their bindings.
func (f *Facts) DeadLetterSources(vhost, queue string) []string {
	if v := f.vhost(vhost); v != nil {
		return v.sourcesOfDeadLetters(queue)
	}
	return nil
}

// isDeadLetterQueueByName reports whether a queue is named for failures, and its routes do not contradict that. Often
// the name is the only sign: MassTransit, NServiceBus, Spring and Watermill publish their failures themselves, without a
// dead-letter exchange.
func (v *vhost) isDeadLetterQueueByName(queue string) bool {
	if !queuename.ForFailures(queue) {
		return false
	}
	looksLikeWorkQueue := v.hasOnlyAmbiguousName(queue) && v.hasOwnFailurePath(queue)
	return !looksLikeWorkQueue
}

// hasOnlyAmbiguousName reports whether nothing but an ambiguous name, such as payment.failed, suggests that a queue has
// failed messages: the name follows no library's convention, and no dead-letter route leads to the queue.
func (v *vhost) hasOnlyAmbiguousName(queue string) bool {
	exists := func(name string) bool { return v.byName[name] != nil }
	return queuename.ForFailures(queue) && !queuename.Conventional(queue, exists) && len(v.sourcesOfDeadLetters(queue)) == 0
}

// hasOwnFailurePath reports whether somebody has prepared for the failures of the queue's consumer, which suggests a
// work queue. A dead-letter route alone does not show that: a policy may give one to all queues, and a TTL may move old
// failures to an archive.
func (v *vhost) hasOwnFailurePath(queue string) bool {
	if v.isOrWasConsumedByHoldfast(queue) {
		return true
	}
	if len(v.onwardTargets(queue)) == 0 {
		return false
	}
	_, routeIsOwnArgument := v.byName[queue].Arguments.Text(topology.ArgDeadLetterExchange)
	routeIsForRejections := routeIsOwnArgument && !v.hasTTL(queue)
	return routeIsForRejections || v.sharesExchangeWithWork(queue)
}

// sharesExchangeWithWork reports whether an exchange that feeds queue also feeds something that is not named for
// failures. The default exchange does not count.
func (v *vhost) sharesExchangeWithWork(queue string) bool {
	toWork := func(b *topology.Binding) bool { return !queuename.ForFailures(b.Destination) }
	return slices.ContainsFunc(v.index.To(queue), func(b *topology.Binding) bool {
		return b.Source != "" && slices.ContainsFunc(v.index.From(b.Source), toWork)
	})
}
