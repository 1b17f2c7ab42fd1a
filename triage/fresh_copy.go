package triage

import (
	"cmp"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// freshCopy returns the copy that a driver would make of m for a. It is for a [broker.Publisher], which makes none.
func freshCopy(m *broker.Stored, a broker.Action) *broker.Message {
	inner, _ := m.Unwrapped()
	unwrapped := *m
	unwrapped.Message = new(*inner)
	unwrapped.Message.Origin = cmp.Or(a.Claimed, inner.Origin)
	unwrapped.Hearsay = m.Hearsay || a.Claimed != broker.Origin{}
	fresh := *unwrapped.Message
	fresh.Body = unwrapped.FreshBody()
	fresh.Headers = freshHeaders(&unwrapped, a.Target)
	fresh.Wire = freshWire(m)
	maps.Copy(fresh.Headers, wrappedHeaders(&unwrapped))
	maps.Copy(fresh.Headers, a.Stamp)
	if home := kafkaHome(m); home != "" {
		fresh.Headers[dlqformat.KafkaHomeHeader] = home
	}
	return &fresh
}

// keptHeaders are those of Holdfast that describe the message, and not its failure.
var keptHeaders = []string{broker.HeaderExpiration, dlqformat.KafkaTombstoneHeader, dlqformat.KafkaHomeHeader}

// freshHeaders returns the headers that give a copy of m a fresh start at its target.
func freshHeaders(m *broker.Stored, to broker.Target) map[string]any {
	var added []string
	if !parkedByHoldfast(m) {
		added = dlqformat.AddedFields(m.Message.Headers)
	}
	own := map[string]any{}
	for name, v := range m.Message.Headers {
		addedByFailure := broker.FailureField(name) || slices.Contains(added, name)
		if !addedByFailure || slices.Contains(keptHeaders, name) {
			own[name] = v
		}
	}
	broker.Renew(own)
	m.History(to).Each(func(name string, v any) { own[name] = v })
	if m.Hearsay {
		own[broker.HeaderHearsay] = true
	}
	return own
}

// freshWire returns the [broker.Message].Wire of a fresh copy of m. It is empty if that form belongs to a report of the failure.
func freshWire(m *broker.Stored) string {
	if dlqformat.EnvelopeName(m.Native) != "" && !parkedByHoldfast(m) && dlqformat.ReportedThroughSNS(letterOf(m)) {
		return ""
	}
	return m.Native[dlqformat.SQSWireKey]
}

// kafkaHome returns the partition in which a record has failed, or "". A dead letter's own position does not say that.
func kafkaHome(m *broker.Stored) string {
	position := dlqformat.KafkaPosition(m.Message.Headers)
	isInSourceTopic := position.Topic == m.Message.Origin.Exchange && position.Topic != m.Queue
	if position.Topic == "" || isInSourceTopic {
		return position.Home()
	}
	return letterOf(m).KafkaSource().Home()
}

// wrappedHeaders returns the headers that a wrapper has saved in the body of m.
func wrappedHeaders(m *broker.Stored) map[string]any {
	if parkedByHoldfast(m) {
		return nil
	}
	return dlqformat.PayloadOf(letterOf(m)).Headers
}
