package triage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/dialect"
	"github.com/holdfast-mq/holdfast/internal/expiry"
)

// originOf returns where m comes from. Every verb and the failure store ask here.
func originOf(m *broker.Stored) provenance {
	switch p := statedOrigin(m); {
	case p.claimed:
		return p
	case !p.known:
		return afterReplay(m, p)
	case m.DeadLettered == "expired" && !parkedByUs(m) && claimOf(m).Queue != p.Queue:
		return afterExpiry(m, p)
	default:
		return p
	}
}

// afterReplay is for a replayed copy that its consumer has published to this place. Its headers
// say where it was replayed to, and count as much as those of a library.
func afterReplay(m *broker.Stored, p provenance) provenance {
	headers := m.Message.Headers
	c := dialect.Claim{Queue: textOf(headers[broker.HeaderQueue]), Exchange: textOf(headers[broker.HeaderExchange]), Key: textOf(headers[broker.HeaderKey])}
	if m.Capture == nil || ReplayID(m) == "" || c.Queue == "" || c.Queue == m.Queue || max(len(c.Queue), len(c.Exchange), len(c.Key)) > dialect.MaxRoute {
		return p
	}
	p = movedOrigin(m, p, c)
	p.unrouted = true
	return p
}

// afterExpiry is for a message that has only ever expired. Either that brought it here, or it only
// ended a delay, and a consumer has published the message here with the old record.
func afterExpiry(m *broker.Stored, p provenance) provenance {
	deaths := Deaths(m)
	if !slices.ContainsFunc(deaths, func(d Death) bool { return d.Queue == p.Queue }) {
		return p // the origin is that of a capture
	}
	for _, d := range slices.Backward(deaths) {
		if expiry.NamedAfter(m.Queue, d.Queue) || sentByUs(m, d) {
			return p.expiredIn(d)
		}
	}
	last, route := deaths[0], expiry.Route(m.Native)
	others := slices.DeleteFunc(slices.Clone(deaths), func(d Death) bool { return expiry.IsDelay(d.Queue) })
	switch direct := slices.Contains(route, m.Queue); {
	case direct && len(others) == 1:
		return p.expiredIn(others[0])
	case !direct && endedADelay(last.Queue, route):
		return afterDelay(last, expiry.WorkQueue(m.Queue, last.Queue, route))
	case len(others) > 0:
		p = p.expiredIn(others[len(others)-1])
	}
	p.unconfirmed, p.mayBeDelay = true, true
	return p
}

// sentByUs reports whether Holdfast had sent m to the queue of d, for its consumer.
func sentByUs(m *broker.Stored, d Death) bool {
	return m.Capture != nil && !expiry.IsDelay(d.Queue) && (strings.HasSuffix(d.Exchange, ".replay."+d.Queue) || strings.HasSuffix(d.Exchange, ".return"))
}

// endedADelay is for a route that does not lead to the message. If it leads to other dead letters,
// somebody has moved the message on from there.
func endedADelay(queue string, route []string) bool {
	if len(route) == 0 {
		return expiry.IsDelay(queue)
	}
	return !slices.ContainsFunc(route, expiry.KeepsFailures)
}

func (d Death) key() string {
	if len(d.Keys) == 0 {
		return ""
	}
	return broker.CutText(d.Keys[0], dialect.MaxRoute)
}

func (p provenance) expiredIn(d Death) provenance {
	if d.Queue != p.Queue {
		p.Origin = broker.Origin{Queue: d.Queue, Exchange: broker.CutText(d.Exchange, dialect.MaxRoute), Key: d.key()}
		p.claimed, p.hearsay = true, true
	}
	return p
}

// afterDelay is the origin of a message that went from the delay d to queue, which may be unknown.
func afterDelay(d Death, queue string) provenance {
	key := d.key()
	if key == d.Queue { // that was only the address of the delay
		key = ""
	}
	return provenance{
		Origin: broker.Origin{Queue: queue, Key: cmp.Or(key, queue)},
		known:  true, claimed: queue != "", hearsay: true, unrouted: true,
	}
}

// doubt says why a person must confirm the queue.
func (p provenance) doubt() string {
	if p.mayBeDelay {
		return fmt.Sprintf("it expired in %q, which may be a delay queue: name that queue if a service consumes it, or choose another with --to-queue", p.Queue)
	}
	return fmt.Sprintf("its producer may have chosen the queue that it shows, %q: look at it, and name that queue or accept its origin", p.Queue)
}

// MayBeDelayed reports whether the [Source] of m may be a delay queue, which nobody consumes.
func MayBeDelayed(m *broker.Stored) bool { return originOf(m).mayBeDelay }

// correctDelay is for exports of earlier releases, which name a delay queue as the origin.
func correctDelay(e *Entry, m *broker.Message) {
	if e.Reason != "" || e.DeadLettered != "expired" || e.QueueHearsay || !expiry.IsDelay(e.OriginQueue) {
		return
	}
	p := originOf(&broker.Stored{Queue: e.Queue, Message: m, DeadLettered: e.DeadLettered})
	if p.Queue != e.OriginQueue {
		m.Origin, e.OriginQueue, e.Exchange, e.Key = p.Origin, p.Queue, p.Exchange, p.Key
		e.OriginKnown, e.OriginHearsay, e.QueueHearsay = p.Queue != "", true, p.unconfirmed
	}
}
