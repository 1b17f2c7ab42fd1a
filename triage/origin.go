package triage

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// PossibleSources returns the queues in which m may have failed: its [Source], or all to which its recorded route leads.
func PossibleSources(m *broker.Stored) []string {
	if source := Source(m); source != "" {
		return []string{source}
	}
	return boundQueues(m)
}

// Origin returns where m was first published, as far as its failure headers, the broker or another library
// has recorded it. Queue is its [Source].
func Origin(m *broker.Stored) broker.Origin { return originOf(m).Origin }

// Source returns the queue whose consumer has failed, or "" if it is not known. A producer
// may have chosen it: see [Entry].QueueHearsay.
func Source(m *broker.Stored) string { return originOf(m).Queue }

// OriginKnown reports whether m has a [Source].
func OriginKnown(m *broker.Stored) bool { return Source(m) != "" }

// originOf returns where m comes from. All operations and the failure store use it.
func originOf(m *broker.Stored) provenance {
	p := statedOrigin(m)
	switch {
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
	c := dlqformat.Claim{
		Queue:    textOf(headers[broker.HeaderQueue]),
		Exchange: textOf(headers[broker.HeaderExchange]),
		Key:      textOf(headers[broker.HeaderKey]),
	}
	wasReplayed := m.Capture != nil && ReplayID(m) != ""
	namesOtherQueue := c.Queue != "" && c.Queue != m.Queue
	isTooLong := max(len(c.Queue), len(c.Exchange), len(c.Key)) > dlqformat.MaxRoute
	if !wasReplayed || !namesOtherQueue || isTooLong {
		return p
	}
	p = movedOrigin(m, p, c.OnKafka(letterOf(m)))
	p.routeTrust = routeUnknown
	return p
}

// recordedOrigin returns the origin in the failure headers or in the broker's dead-letter record. If a
// consumer has published a replayed message to this queue itself, the driver shows this queue as its
// origin, which says nothing.
func recordedOrigin(m *broker.Stored) provenance {
	p := provenance{Origin: m.Message.Origin}
	if m.Hearsay {
		p.routeTrust = routeClaimed
	}
	headersNameOtherQueue := m.Capture != nil && p.Queue != m.Queue
	p.known = headersNameOtherQueue || m.DeadLettered != ""
	if !p.known {
		p.Queue = ""
	}
	return p
}

// statedOrigin weighs the driver's record against the headers of other libraries.
func statedOrigin(m *broker.Stored) provenance {
	p := recordedOrigin(m)
	hasTrustedHeaders := p.known && !p.routeUntrusted() && m.DeadLettered == ""
	seemsWrittenByHoldfast := parkedByHoldfast(m) || hasTrustedHeaders
	// Holdfast's own copies have no x-death. If m has one, a library may have copied forged failure headers here.
	_, hasXDeath := m.Message.Headers["x-death"]
	if seemsWrittenByHoldfast && !hasXDeath {
		return p
	}
	c := claimOf(m)
	switch {
	case c.Moved:
		return movedOrigin(m, p, c)
	case p.isDirect() && c.Queue == p.Queue && c.Exchange != "": // rascal has published it to its queue again
		p.Exchange = c.Exchange
		p.Key = c.Key
		p.routeTrust = routeClaimed
	}
	return p
}

// movedOrigin returns the origin of a message that says a library has moved it. If that is true, its
// producer may have written the dead-letter record. If not, its producer has written the claim. So a queue
// is only confirmed if the name of the dead-letter queue or the dead-letter record agrees with the claim,
// and no record contradicts it.
func movedOrigin(m *broker.Stored, recorded provenance, c dlqformat.Claim) provenance {
	// A record about one of the library's own delay queues says nothing about where the message has failed.
	recordIsOfDelay := c.Delays != "" && strings.HasPrefix(recorded.Queue, c.Delays)
	hasRecord := m.DeadLettered != "" && !recordIsOfDelay
	recordAgrees := recorded.Queue == c.Queue
	nameAgrees := c.Owns(m.Queue)
	// An expiry does not outweigh the claim, because it may be the end of some other delay.
	recordOutweighsClaim := !nameAgrees && m.DeadLettered != "expired"
	if hasRecord && (recordAgrees || recordOutweighsClaim) {
		recorded.routeTrust = routeClaimed
		if c.Disputed || !recordAgrees {
			recorded.queueTrust = queueClaimed
		}
		return recorded
	}
	p := claimedOrigin(c)
	// Here, a record names another queue than the claim. An import keeps such a doubt in HeaderUnconfirmed.
	isContradicted := hasRecord || c.Disputed || m.Message.Headers[broker.HeaderUnconfirmed] != nil
	if !nameAgrees || isContradicted {
		p.queueTrust = queueClaimed
	}
	return p
}

func claimedOrigin(c dlqformat.Claim) provenance {
	o := broker.Origin{Queue: c.Queue, Exchange: c.Exchange, Key: c.Key}
	if o.Exchange == "" {
		o.Key = cmp.Or(o.Key, o.Queue)
	}
	p := provenance{Origin: o, known: o != broker.Origin{}, fromLibrary: true, routeTrust: routeClaimed}
	if c.KeyOnly {
		p.routeTrust = routeUnknown
	}
	return p
}

// claimOf returns what the headers of other libraries say about the origin of m.
func claimOf(m *broker.Stored) dlqformat.Claim {
	c := dlqformat.Origin(letterOf(m))
	// After a replay, a library takes the replay's exchange for the first one. The copy's headers have the
	// real one.
	if queue := replayedTo(m, c); queue != "" {
		c.Queue = cmp.Or(c.Queue, queue)
		c.Exchange = broker.CutText(textOf(m.Message.Headers[broker.HeaderExchange]), dlqformat.MaxRoute)
	}
	bound := boundQueues(m)
	if c.ByName && len(bound) > 0 {
		c.Queue = ""
	}
	// With Spring Cloud Stream, the dead-letter queue's name shows which of the bound queues can be meant.
	inGroup := slices.DeleteFunc(slices.Clone(bound), func(queue string) bool { return !c.InGroup(queue) })
	if len(inGroup) > 0 {
		bound = inGroup
	}
	if c.Queue == "" && len(bound) == 1 {
		c.Queue = bound[0]
	}
	if c.Queue == m.Queue {
		c.Queue = "" // a replay would go round in a circle
	}
	return c
}

// boundQueues returns the queues to which the recorded route of m leads. Of several, it picks the one after which
// the dead-letter queue is named.
func boundQueues(m *broker.Stored) []string {
	bound := slices.DeleteFunc(dlqformat.BoundQueues(m.Native), func(queue string) bool { return queue == m.Queue })
	for _, queue := range bound {
		if (dlqformat.Claim{Queue: queue}).Owns(m.Queue) {
			return []string{queue}
		}
	}
	return bound
}

// replayedTo returns the queue that the headers of m name, if c is about the exchange of a replay to it, or else "".
func replayedTo(m *broker.Stored, c dlqformat.Claim) string {
	if queue := textOf(m.Message.Headers[broker.HeaderQueue]); strings.HasSuffix(c.Exchange, ".replay."+queue) {
		return queue
	}
	return ""
}
