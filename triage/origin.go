package triage

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// A replay sends a message back to its origin: the queue in which it has failed, or the exchange and key with which it
// was first published. Three records can name the origin: Holdfast's failure headers, the broker's dead-letter record
// (x-death), and the headers of another library, which are called its claim. They can disagree, and a producer can
// forge some of them to have its message replayed into another queue.
//
// This file weighs them, and returns a provenance, which also says how far the result can be trusted. Start with
// originOf.

// PossibleSources returns the queues in which m may have failed: its [Source], or all to which its recorded route
// leads.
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
	p := recordedOrClaimedOrigin(m)
	switch {
	case p.overridesDriver: // a library's claim has won
		return p
	case !p.hasRecord:
		return originAfterReplay(m, p)
	case m.DeadLettered == "expired" && !parkedByHoldfast(m) && claimOf(m).Queue != p.Queue:
		// The record is of an expiry, and no library confirms its queue, which may just be a delay queue.
		return originAfterExpiry(m, p)
	default:
		return p
	}
}

// originAfterReplay returns the origin of a replayed copy that its consumer has itself published to the dead-letter
// queue. Holdfast's headers still name the queue to which it was replayed, but the driver does not trust them in a
// dead-letter queue. So they count only as much as a library's claim. If m is no such copy, the result is p.
func originAfterReplay(m *broker.Stored, p provenance) provenance {
	headers := m.Message.Headers
	claim := dlqformat.Claim{
		Queue:    textOf(headers[broker.HeaderQueue]),
		Exchange: textOf(headers[broker.HeaderExchange]),
		Key:      textOf(headers[broker.HeaderKey]),
	}
	wasReplayed := m.Capture != nil && ReplayID(m) != ""
	namesOtherQueue := claim.Queue != "" && claim.Queue != m.Queue
	isTooLong := max(len(claim.Queue), len(claim.Exchange), len(claim.Key)) > dlqformat.MaxRoute
	if !wasReplayed || !namesOtherQueue || isTooLong {
		return p
	}
	p = originIfMovedByLibrary(m, p, claim.OnKafka(deadLetterOf(m)))
	p.routeTrust = routeUnknown // its consumer has published it anew
	return p
}

// recordedOrigin returns the origin that the driver has read from the failure headers or from the broker's dead-letter
// record. If a consumer has itself published a replayed message to the dead-letter queue, the driver reports that very
// queue as the origin. That says nothing, so the origin is then unknown.
func recordedOrigin(m *broker.Stored) provenance {
	p := provenance{Origin: m.Message.Origin}
	if m.Hearsay { // the driver warns that a producer may have written the origin
		p.routeTrust = routeClaimed
	}
	headersNameOtherQueue := m.Capture != nil && p.Queue != m.Queue
	p.hasRecord = headersNameOtherQueue || m.DeadLettered != ""
	if !p.hasRecord {
		p.Queue = ""
	}
	return p
}

// recordedOrClaimedOrigin weighs the driver's record against the claim of another library.
func recordedOrClaimedOrigin(m *broker.Stored) provenance {
	p := recordedOrigin(m)
	hasTrustedHeaders := p.hasRecord && !p.routeUntrusted() && m.DeadLettered == ""
	seemsWrittenByHoldfast := parkedByHoldfast(m) || hasTrustedHeaders
	// Holdfast's own copies have no x-death. If m has one, a library may have copied forged failure headers here.
	_, hasXDeath := m.Message.Headers["x-death"]
	if seemsWrittenByHoldfast && !hasXDeath {
		return p
	}
	claim := claimOf(m)
	switch {
	case claim.Moved: // the library says that it has published m to this queue
		return originIfMovedByLibrary(m, p, claim)
	case p.isDirect() && claim.Queue == p.Queue && claim.Exchange != "":
		// The library rascal retries by publishing straight to the queue, so only its headers have the first route.
		p.Exchange = claim.Exchange
		p.Key = claim.Key
		p.routeTrust = routeClaimed
	}
	return p
}

// originIfMovedByLibrary returns the origin of a message whose headers claim that a library has moved it to its present
// queue.
//
// Neither the claim nor the broker's dead-letter record can be trusted alone. If the claim is true, the library has
// copied all headers, including any record that the producer made up. If it is false, the producer has made up the
// claim. So the claimed queue is confirmed only if the record or the dead-letter queue's name agrees with it, and no
// other record contradicts it.
func originIfMovedByLibrary(m *broker.Stored, recorded provenance, claim dlqformat.Claim) provenance {
	// A record about one of the library's own delay queues says nothing about where the message has failed.
	recordIsOfDelay := claim.Delays != "" && strings.HasPrefix(recorded.Queue, claim.Delays)
	hasRecord := m.DeadLettered != "" && !recordIsOfDelay
	recordAgrees := recorded.Queue == claim.Queue
	nameAgrees := claim.Owns(m.Queue) // as orders_error agrees with orders
	// An expiry does not outweigh the claim, because it may be the end of some other delay.
	recordOutweighsClaim := !nameAgrees && m.DeadLettered != "expired"
	if hasRecord && (recordAgrees || recordOutweighsClaim) {
		recorded.routeTrust = routeClaimed
		if claim.Disputed || !recordAgrees { // Disputed: several libraries claim to have moved it
			recorded.queueTrust = queueClaimed
		}
		return recorded
	}
	p := claimedOrigin(claim)
	// If there is a record at this point, it names another queue than the claim. An import loses that record, and keeps
	// the doubt in HeaderUnconfirmed.
	isContradicted := hasRecord || claim.Disputed || m.Message.Headers[broker.HeaderUnconfirmed] != nil
	if !nameAgrees || isContradicted {
		p.queueTrust = queueClaimed
	}
	return p
}

// claimedOrigin converts a library's claim to an origin, whose route is never trusted.
func claimedOrigin(claim dlqformat.Claim) provenance {
	origin := broker.Origin{Queue: claim.Queue, Exchange: claim.Exchange, Key: claim.Key}
	if origin.Exchange == "" {
		origin.Key = cmp.Or(origin.Key, origin.Queue) // on the default exchange, the key is the queue's name
	}
	p := provenance{Origin: origin, hasRecord: origin != broker.Origin{}, overridesDriver: true, routeTrust: routeClaimed}
	if claim.KeyOnly { // the exchange is empty because it is not known
		p.routeTrust = routeUnknown
	}
	return p
}

// claimOf returns what the headers of other libraries say about the origin of m. If they name only an exchange and a
// key, the broker's bindings may supply the queue.
func claimOf(m *broker.Stored) dlqformat.Claim {
	claim := dlqformat.Origin(deadLetterOf(m))
	// If a replayed copy fails, a library records Holdfast's replay exchange as the original one. Holdfast's own
	// headers on the copy have the real one.
	if queue := queueOfReplayExchange(m, claim); queue != "" {
		claim.Queue = cmp.Or(claim.Queue, queue)
		claim.Exchange = broker.CutText(textOf(m.Message.Headers[broker.HeaderExchange]), dlqformat.MaxRoute)
	}
	bound := boundQueues(m)
	if claim.ByName && len(bound) > 0 { // bindings outrank a guess from the dead-letter queue's name
		claim.Queue = ""
	}
	// With Spring Cloud Stream, the dead-letter queue is named after a consumer group. Prefer the queues of that group.
	inGroup := slices.DeleteFunc(slices.Clone(bound), func(queue string) bool { return !claim.InGroup(queue) })
	if len(inGroup) > 0 {
		bound = inGroup
	}
	if claim.Queue == "" && len(bound) == 1 {
		claim.Queue = bound[0]
	}
	if claim.Queue == m.Queue {
		claim.Queue = "" // a replay would only put m back into this same queue
	}
	return claim
}

// boundQueues returns the queues to which RabbitMQ's bindings route the exchange and key that a library has recorded
// for m, if those were looked up. If the dead-letter queue is named after one of them, it returns only that one.
func boundQueues(m *broker.Stored) []string {
	bound := slices.DeleteFunc(dlqformat.BoundQueues(m.Native), func(queue string) bool { return queue == m.Queue })
	for _, queue := range bound {
		if (dlqformat.Claim{Queue: queue}).Owns(m.Queue) {
			return []string{queue}
		}
	}
	return bound
}

// queueOfReplayExchange returns the queue to which m was replayed, if the exchange in a library's claim is Holdfast's
// replay exchange for that queue, <namespace>.replay.<queue>. Otherwise it returns "".
func queueOfReplayExchange(m *broker.Stored, claim dlqformat.Claim) string {
	if queue := textOf(m.Message.Headers[broker.HeaderQueue]); strings.HasSuffix(claim.Exchange, ".replay."+queue) {
		return queue
	}
	return ""
}
