package triage

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/expiry"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/topology"
)

// originOf returns where m comes from. All operations and the failure store use it.
func originOf(m *broker.Stored) provenance {
	switch p := statedOrigin(m); {
	case p.fromLibrary:
		return p
	case !p.known:
		return originAfterReplay(m, p)
	case m.DeadLettered == "expired" && !parkedByHoldfast(m) && claimOf(m).Queue != p.Queue:
		return originAfterExpiry(m, p)
	default:
		return p
	}
}

// originAfterReplay returns the origin of a replayed copy that its consumer has published to this queue. Its
// headers say where it was replayed to, and count as much as those of a library.
func originAfterReplay(m *broker.Stored, p provenance) provenance {
	headers := m.Message.Headers
	c := dlqformat.Claim{Queue: textOf(headers[broker.HeaderQueue]), Exchange: textOf(headers[broker.HeaderExchange]), Key: textOf(headers[broker.HeaderKey])}
	if m.Capture == nil || ReplayID(m) == "" || c.Queue == "" || c.Queue == m.Queue || max(len(c.Queue), len(c.Exchange), len(c.Key)) > dlqformat.MaxRoute {
		return p
	}
	p = movedOrigin(m, p, c.OnKafka(letterOf(m)))
	p.routeUnknown = true
	return p
}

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
	last, route := deaths[0], expiry.Route(m.Native)
	others := slices.DeleteFunc(slices.Clone(deaths), func(d Death) bool { return expiry.IsDelay(d.Queue) })
	switch direct := slices.Contains(route, m.Queue); {
	case direct && len(others) == 1:
		return p.expiredIn(others[0])
	case !direct && endedADelay(last.Queue, route):
		return originAfterDelay(last, expiry.WorkQueue(m.Queue, last.Queue, route))
	case len(others) > 0:
		p = p.expiredIn(others[len(others)-1])
	}
	p.queueUnconfirmed = true
	p.mayBeDelay = true
	return p
}

// sentByHoldfast reports whether Holdfast had sent m to the queue of d, for its consumer.
func sentByHoldfast(m *broker.Stored, d Death) bool {
	var unknown topology.Namespace // so the names are suffixes
	ours := slices.ContainsFunc([]string{unknown.Replay(d.Queue), unknown.KeyedReturn(d.Queue), unknown.Return()}, func(suffix string) bool {
		return strings.HasSuffix(d.Exchange, suffix)
	})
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
		p.routeUntrusted = true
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
		known:  true, fromLibrary: queue != "", routeUntrusted: true, routeUnknown: true,
	}
}

// unconfirmedReason says why a person must confirm the queue.
func (p provenance) unconfirmedReason() string {
	if p.mayBeDelay {
		return queues.UnknownQueue.Refusef("it expired in %q, which may be a delay queue: name that queue if a service consumes it", p.Queue)
	}
	return queues.UnprovenOrigin.Refusef("its producer may have chosen the queue that it shows, %q: name that queue to confirm it", p.Queue)
}

// MayBeDelayed reports whether the [Source] of m may be a delay queue, which nobody consumes.
func MayBeDelayed(m *broker.Stored) bool { return originOf(m).mayBeDelay }

// correctDelayQueueOrigin fixes exports of earlier releases, which name a delay queue as the origin.
func correctDelayQueueOrigin(e *Entry, m *broker.Message) {
	if e.Reason != "" || e.DeadLettered != "expired" || e.QueueHearsay || !expiry.IsDelay(e.OriginQueue) {
		return
	}
	p := originOf(&broker.Stored{Queue: e.Queue, Message: m, DeadLettered: e.DeadLettered})
	if p.Queue != e.OriginQueue {
		m.Origin = p.Origin
		e.OriginQueue = p.Queue
		e.Exchange = p.Exchange
		e.Key = p.Key
		e.OriginKnown = p.Queue != ""
		e.OriginHearsay = true
		e.QueueHearsay = p.queueUnconfirmed
	}
}
