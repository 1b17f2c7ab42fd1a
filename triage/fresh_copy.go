package triage

import (
	"cmp"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// A fresh copy is what a replay sends: the failed message without the headers and counters that its failure has added,
// so that it gets all its attempts again. A driver usually makes that copy during its scan. This file makes the same
// copy where there is no such scan, as in an import.

// freshCopy returns the fresh copy of m for the action a.
func freshCopy(m *broker.Stored, a broker.Action) *broker.Message {
	// Some libraries wrap a failed message in a report. The copy is made of the message inside.
	inner, _ := m.Unwrapped()
	unwrapped := *m
	unwrapped.Message = new(*inner)
	// a.Claimed is an origin from another library's headers. A producer could have forged it, so the copy marks it
	// as untrusted (Hearsay).
	unwrapped.Message.Origin = cmp.Or(a.Claimed, inner.Origin)
	unwrapped.Hearsay = m.Hearsay || a.Claimed != broker.Origin{}
	fresh := *unwrapped.Message
	fresh.Body = unwrapped.FreshBody()
	fresh.Headers = freshHeaders(&unwrapped, a.Target)
	fresh.Wire = freshWire(m)
	maps.Copy(fresh.Headers, headersInReport(&unwrapped))
	maps.Copy(fresh.Headers, a.Stamp) // the headers that the operation adds, such as the id of a replay
	if home := failedPartition(m); home != "" {
		fresh.Headers[dlqformat.KafkaHomeHeader] = home
	}
	return &fresh
}

// keptHeaders are those of Holdfast's headers that describe the message, and not its failure.
var keptHeaders = []string{broker.HeaderExpiration, optional.HeaderUserID, dlqformat.KafkaTombstoneHeader, dlqformat.KafkaHomeHeader}

// freshHeaders returns the headers that give a copy of m a fresh start at its target.
func freshHeaders(m *broker.Stored, to broker.Target) map[string]any {
	var addedByLibrary []string
	if !parkedByHoldfast(m) {
		addedByLibrary = dlqformat.AddedFields(m.Message.Headers, m.Message.Formats.Custom())
	}
	headers := map[string]any{}
	for name, v := range m.Message.Headers {
		addedByFailure := broker.FailureFieldOf(m.Message, name) || slices.Contains(addedByLibrary, name)
		if !addedByFailure || slices.Contains(keptHeaders, name) {
			headers[name] = v
		}
	}
	broker.Renew(m.Message, headers) // removes the traces of a failure that a header's name does not reveal
	// Add back Holdfast's record of what went wrong, without the counts of attempts.
	m.History(to).Each(func(name string, v any) { headers[name] = v })
	if m.Hearsay { // its origin may be forged, and the copy must say so too
		headers[broker.HeaderHearsay] = true
	}
	return headers
}

// freshWire returns the [broker.Message].Wire for a fresh copy of m. Wire is an SQS message as it was written, with any
// SNS envelope. The result is empty if the message got its envelope only after it had failed, because its consumer has
// then never seen that envelope.
func freshWire(m *broker.Stored) string {
	if dlqformat.EnvelopeName(m.Native) != "" && !parkedByHoldfast(m) && dlqformat.ReportedThroughSNS(deadLetterOf(m)) {
		return ""
	}
	return m.Native[dlqformat.SQSWireKey]
}

// failedPartition returns TOPIC/PARTITION for the partition in which a Kafka record has failed, or "". The driver needs
// that for the copy. It is usually where Holdfast first read the record. If Holdfast read it in a dead-letter topic,
// the answer comes from the headers of the library that put it there.
func failedPartition(m *broker.Stored) string {
	position := dlqformat.KafkaPosition(m.Message.Headers)
	isInSourceTopic := position.Topic == m.Message.Origin.Exchange && position.Topic != m.Queue
	if position.Topic == "" || isInSourceTopic {
		return position.Home() // TOPIC/PARTITION
	}
	return deadLetterOf(m).KafkaSource().Home()
}

// headersInReport returns the original headers of a message that a service has wrapped in a report of its failure. The
// report keeps them in its body.
func headersInReport(m *broker.Stored) map[string]any {
	if parkedByHoldfast(m) {
		return nil
	}
	return dlqformat.PayloadOf(deadLetterOf(m)).Headers
}
