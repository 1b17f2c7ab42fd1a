package moves

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// FactsOf returns those facts for [queues.Check] that m itself shows. a is the action that would be applied to m, such
// as a copy to a queue. It asks no broker. m is usually the message as it has failed, even if the copy is edited. So a
// fact about the body must also be handled in [Checker.Measure] and [Checker.Edit].
func FactsOf(m *broker.Stored, a broker.Action, secrets sensitive.Rule) queues.Message {
	facts := queues.Message{
		Secret:         IsSecret(secrets, m),
		LargeHeaders:   triage.LargeHeaders(m.Message, a.Fresh),
		OtherNamespace: m.OtherNamespace,
		Inferred:       dlqformat.FailureIsInferred(m.Message.Headers),
	}
	facts.Origins = originsOf(m, a.Target.Queue)
	if !parkedByHoldfast(m) { // the broker or another library has dead-lettered it, perhaps in a way that a copy cannot undo
		deadLetter := asDeadLetter(m)
		facts.StuckCounter = dlqformat.StuckCounter(deadLetter)
		payload := dlqformat.PayloadOf(deadLetter)
		facts.LeftInWrapper = payload.Left
		facts.Dropped = payload.Dropped
		if dlqformat.HidesProperties(deadLetter, m.Native) {
			facts.Dropped = append(facts.Dropped, "any subject that it has in AMQP 1.0")
		}
	}
	if triage.NeedsRetryPermission(m, a) {
		facts.Republisher = triage.Republisher(m)
	}
	return facts
}

// originsOf returns the queues in which m may have failed, for the check against mixing the messages of several queues.
// If only m's exchange and key are known, a description of that route takes the place of a queue's name. That is not
// needed if m waits in the dead-letter queue that is named after the target.
func originsOf(m *broker.Stored, target string) []string {
	if sources := triage.PossibleSources(m); len(sources) > 0 {
		return sources
	}
	route := dlqformat.Origin(asDeadLetter(m))
	if route.Exchange == "" || route.Queue != "" || queuename.NamedAfter(m.Queue, target) {
		return nil
	}
	return []string{fmt.Sprintf("the one bound to %q with %q", route.Exchange, route.Key)}
}

// parkedByHoldfast reports whether m has Holdfast's failure headers (its Capture) with a reason for parking it.
func parkedByHoldfast(m *broker.Stored) bool { return m.Capture != nil && m.Capture.Reason != "" }

func asDeadLetter(m *broker.Stored) dlqformat.DeadLetter {
	return dlqformat.DeadLetter{
		Queue: m.Queue, Type: m.Message.Type, Headers: m.Message.Headers, Body: m.Message.Body,
		Key: m.Message.Origin.Key, DeadLettered: m.DeadLettered != "", Custom: m.Message.Formats.Custom(),
	}
}

// IsSecret reports whether m may contain secrets. Either the rule (the setting sensitive_keys) covers it, or a consumer
// or a server with its own rule has flagged it.
func IsSecret(rule sensitive.Rule, m *broker.Stored) bool {
	return sensitive.IsHidden(m) || RuleCovers(rule, m)
}

// RuleCovers reports whether the rule covers m, by its queue or by any origin that it shows.
func RuleCovers(rule sensitive.Rule, m *broker.Stored) bool {
	headers := m.Message.Headers
	if !rule.On() {
		return false
	}
	return rule.Covers(m.Queue) || rule.Match(m.Message.Origin, headers) || rule.Match(triage.Origin(m), headers)
}

// MayBeWrapper reports whether the body of m looks like a failure report with the real message inside. A replay would
// then send the report. Holdfast wraps nothing, so this is false for a message that it has parked or held.
func MayBeWrapper(m *broker.Stored) bool {
	copiedByHoldfast := m.Capture != nil && (m.Capture.Reason != "" || m.Capture.Attempt > 0)
	return !copiedByHoldfast && dlqformat.MayBeWrapper(asDeadLetter(m))
}
