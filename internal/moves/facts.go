package moves

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/sensitive"
	"github.com/holdfast-mq/holdfast/triage"
)

// FactsOf returns what m itself shows about the action a. It asks no broker.
func FactsOf(m *broker.Stored, a broker.Action, secrets sensitive.Rule) queues.Message {
	facts := queues.Message{
		Secret:         IsSecret(secrets, m),
		LargeHeaders:   triage.LargeHeaders(m.Message, a.Fresh),
		OtherNamespace: m.OtherNamespace,
	}
	if source := triage.Source(m); source != "" {
		facts.Origins = []string{source}
	}
	if triage.NeedsRetryPermission(m, a) {
		facts.Republisher = triage.Republisher(m)
	}
	return facts
}

// IsSecret reports whether the rule covers m, by its queue or by any origin that it shows.
func IsSecret(rule sensitive.Rule, m *broker.Stored) bool {
	headers := m.Message.Headers
	return rule.On() && (rule.Covers(m.Queue) || rule.Match(m.Message.Origin, headers) || rule.Match(triage.Origin(m), headers))
}
