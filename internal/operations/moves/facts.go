package moves

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// FactsOf returns what m itself shows about the action a. It asks no broker.
func FactsOf(m *broker.Stored, a broker.Action, secrets sensitive.Rule) queues.Message {
	facts := queues.Message{
		Secret:         IsSecret(secrets, m),
		LargeHeaders:   triage.LargeHeaders(m.Message, a.Fresh),
		OtherNamespace: m.OtherNamespace,
		Inferred:       dlqformat.FailureIsInferred(m.Message.Headers),
	}
	facts.Origins = originsOf(m, a.Target.Queue)
	if m.Capture == nil || m.Capture.Reason == "" {
		letter := letterOf(m)
		facts.StuckCounter = dlqformat.StuckCounter(letter)
		payload := dlqformat.PayloadOf(letter)
		facts.LeftInWrapper = payload.Left
		facts.Dropped = payload.Dropped
		if dlqformat.HidesProperties(letter, m.Native) {
			facts.Dropped = append(facts.Dropped, "any subject that it has in AMQP 1.0")
		}
	}
	if triage.NeedsRetryPermission(m, a) {
		facts.Republisher = triage.Republisher(m)
	}
	return facts
}

// originsOf lets a route that cannot be followed stand for its queues, unless m waits in the target's own dead-letter queue.
func originsOf(m *broker.Stored, target string) []string {
	if sources := triage.PossibleSources(m); len(sources) > 0 {
		return sources
	}
	c := dlqformat.Origin(letterOf(m))
	if c.Exchange == "" || c.Queue != "" || queuename.NamedAfter(m.Queue, target) {
		return nil
	}
	return []string{fmt.Sprintf("the one bound to %q with %q", c.Exchange, c.Key)}
}

func letterOf(m *broker.Stored) dlqformat.DeadLetter {
	return dlqformat.DeadLetter{
		Queue: m.Queue, Type: m.Message.Type, Headers: m.Message.Headers, Body: m.Message.Body,
		Key: m.Message.Origin.Key, DeadLettered: m.DeadLettered != "",
	}
}

// IsSecret reports whether the rule covers m, or that of the consumer or the server that has copied it.
func IsSecret(rule sensitive.Rule, m *broker.Stored) bool {
	return sensitive.IsHidden(m) || RuleCovers(rule, m)
}

// RuleCovers reports whether the rule covers m, by its queue or by any origin that it shows.
func RuleCovers(rule sensitive.Rule, m *broker.Stored) bool {
	headers := m.Message.Headers
	return rule.On() && (rule.Covers(m.Queue) || rule.Match(m.Message.Origin, headers) || rule.Match(triage.Origin(m), headers))
}

// MayBeWrapper reports whether the copy of m would look like a report of its failure, and not like the message itself.
// What Holdfast has parked or held is as its consumer got it.
func MayBeWrapper(m *broker.Stored) bool {
	isOurs := m.Capture != nil && (m.Capture.Reason != "" || m.Capture.Attempt > 0)
	return !isOurs && dlqformat.MayBeWrapper(letterOf(m))
}
