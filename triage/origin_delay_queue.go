package triage

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/expiry"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/topology"
)

// Many services retry by publishing a failed message to a delay queue, from which RabbitMQ routes it back when it
// expires. After the last attempt, the service publishes it to a dead-letter queue. Its x-death record then names the
// delay queue, exactly as if it had expired in a work queue. A copy that was replayed to the delay queue could
// block the retries behind it. So this file finds the real work queue, by routes and by names.

// originAfterExpiry returns the origin of a message whose dead-letter record shows only expiries. p is the origin that
// the driver has read from that record. Either the last expiry has brought m here, or it only ended a delay, and a
// consumer has published m here with the old record.
func originAfterExpiry(m *broker.Stored, p provenance) provenance {
	deaths := Deaths(m)
	if !slices.ContainsFunc(deaths, func(d Death) bool { return d.Queue == p.Queue }) {
		return p // the origin comes from the failure headers
	}
	// A queue is certainly the work queue if the dead-letter queue is named after it, or if Holdfast has sent m there.
	for _, d := range slices.Backward(deaths) { // oldest first
		if queuename.NamedAfter(m.Queue, d.Queue) || sentByHoldfast(m, d) {
			return p.expiredIn(d)
		}
	}
	last := deaths[0]                       // the latest; the first test above has shown that there is one
	expiryTargets := expiry.Route(m.Native) // the queues to which the last expiry leads, if they were looked up
	inWorkQueues := slices.DeleteFunc(slices.Clone(deaths), func(d Death) bool { return expiry.IsDelay(d.Queue) })
	routedHere := slices.Contains(expiryTargets, m.Queue)
	switch {
	case routedHere && len(inWorkQueues) == 1: // an expiry has brought it here, and only one queue can be the work queue
		return p.expiredIn(inWorkQueues[0])
	case !routedHere && expiryEndedDelay(last.Queue, expiryTargets):
		return originAfterDelay(last, expiry.WorkQueue(m.Queue, last.Queue, expiryTargets))
	case len(inWorkQueues) > 0: // guess the earliest queue that is not named like a delay queue
		p = p.expiredIn(inWorkQueues[len(inWorkQueues)-1])
	}
	p.queueTrust = queueMayBeDelay
	return p
}

// sentByHoldfast reports whether m came to the queue of d through one of Holdfast's exchanges, as a replay or a
// returning retry. Holdfast sends those to work queues.
func sentByHoldfast(m *broker.Stored, d Death) bool {
	// The names of Holdfast's exchanges begin with a namespace, which is not known here. An empty one yields their
	// ends.
	var noNamespace topology.Namespace
	suffixes := []string{noNamespace.Replay(d.Queue), noNamespace.KeyedReturn(d.Queue), noNamespace.Return()}
	isHoldfastExchange := slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(d.Exchange, suffix) })
	return m.Capture != nil && !expiry.IsDelay(d.Queue) && isHoldfastExchange
}

// expiryEndedDelay reports whether an expiry in queue was the end of a delay, for a message that is not where that
// expiry leads. route has the queues to which it leads. If one of them is named like a dead-letter queue, the expiry
// was a real failure, and somebody has moved the message on from there. Without a route, the name of queue decides.
func expiryEndedDelay(queue string, route []string) bool {
	if len(route) == 0 {
		return expiry.IsDelay(queue)
	}
	return !slices.ContainsFunc(route, queuename.HasAffix)
}

// key returns the first routing key of d, cut to the length that AMQP allows.
func (d Death) key() string {
	if len(d.Keys) == 0 {
		return ""
	}
	return broker.CutText(d.Keys[0], dlqformat.MaxRoute)
}

// expiredIn returns p with the queue of d as the origin. If the driver has named another queue, the route now comes
// straight from x-death, which a producer can forge, and is untrusted.
func (p provenance) expiredIn(d Death) provenance {
	if d.Queue != p.Queue {
		p.Origin = broker.Origin{Queue: d.Queue, Exchange: broker.CutText(d.Exchange, dlqformat.MaxRoute), Key: d.key()}
		p.overridesDriver = true
		p.routeTrust = routeClaimed
	}
	return p
}

// originAfterDelay returns the origin of a message that went from the delay queue of d back to its work queue. queue is
// that work queue, or "" if it is unknown. The first exchange is lost.
func originAfterDelay(d Death, queue string) provenance {
	key := d.key()
	if key == d.Queue { // that key only addressed the delay queue
		key = ""
	}
	return provenance{
		Origin:    broker.Origin{Queue: queue, Key: cmp.Or(key, queue)},
		hasRecord: true, overridesDriver: queue != "", routeTrust: routeUnknown,
	}
}

// MayBeDelayed reports whether the [Source] of m may be a delay queue, which nobody consumes.
func MayBeDelayed(m *broker.Stored) bool { return originOf(m).queueTrust == queueMayBeDelay }
