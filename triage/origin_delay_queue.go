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

// originAfterExpiry returns the origin of a message that has only ever expired. Either that brought it here, or
// it only ended a delay, and a consumer has published the message here with the old record.
func originAfterExpiry(m *broker.Stored, p provenance) provenance {
	deaths := Deaths(m)
	if !slices.ContainsFunc(deaths, func(d Death) bool { return d.Queue == p.Queue }) {
		return p // the origin comes from the failure headers
	}
	for _, d := range slices.Backward(deaths) {
		if queuename.NamedAfter(m.Queue, d.Queue) || sentByHoldfast(m, d) {
			return p.expiredIn(d)
		}
	}
	last := deaths[0]
	route := expiry.Route(m.Native)
	inWorkQueues := slices.DeleteFunc(slices.Clone(deaths), func(d Death) bool { return expiry.IsDelay(d.Queue) })
	routedHere := slices.Contains(route, m.Queue)
	switch {
	case routedHere && len(inWorkQueues) == 1:
		return p.expiredIn(inWorkQueues[0])
	case !routedHere && endedADelay(last.Queue, route):
		return originAfterDelay(last, expiry.WorkQueue(m.Queue, last.Queue, route))
	case len(inWorkQueues) > 0:
		p = p.expiredIn(inWorkQueues[len(inWorkQueues)-1])
	}
	p.queueTrust = queueMayBeDelay
	return p
}

// sentByHoldfast reports whether Holdfast had sent m to the queue of d, for its consumer.
func sentByHoldfast(m *broker.Stored, d Death) bool {
	// The names of Holdfast's exchanges begin with a namespace, which is not known here. An empty one yields their ends.
	var unknown topology.Namespace
	suffixes := []string{unknown.Replay(d.Queue), unknown.KeyedReturn(d.Queue), unknown.Return()}
	ours := slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(d.Exchange, suffix) })
	return m.Capture != nil && !expiry.IsDelay(d.Queue) && ours
}

// endedADelay reports whether an expiry in queue was the end of a delay, given a route that does not lead
// to the message. If the route leads to another dead-letter queue, somebody has moved the message on from
// there.
func endedADelay(queue string, route []string) bool {
	if len(route) == 0 {
		return expiry.IsDelay(queue)
	}
	return !slices.ContainsFunc(route, queuename.HasAffix)
}

func (d Death) key() string {
	if len(d.Keys) == 0 {
		return ""
	}
	return broker.CutText(d.Keys[0], dlqformat.MaxRoute)
}

func (p provenance) expiredIn(d Death) provenance {
	if d.Queue != p.Queue {
		p.Origin = broker.Origin{Queue: d.Queue, Exchange: broker.CutText(d.Exchange, dlqformat.MaxRoute), Key: d.key()}
		p.fromLibrary = true
		p.routeTrust = routeClaimed
	}
	return p
}

// originAfterDelay is the origin of a message that went from the delay d to queue, which may be unknown.
func originAfterDelay(d Death, queue string) provenance {
	key := d.key()
	if key == d.Queue { // that was only the address of the delay
		key = ""
	}
	return provenance{
		Origin: broker.Origin{Queue: queue, Key: cmp.Or(key, queue)},
		known:  true, fromLibrary: queue != "", routeTrust: routeUnknown,
	}
}

// MayBeDelayed reports whether the [Source] of m may be a delay queue, which nobody consumes.
func MayBeDelayed(m *broker.Stored) bool { return originOf(m).queueTrust == queueMayBeDelay }
