package failures

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/sensitive"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// secretsDropped is the counter of messages that were not stored. It changes under lockArrivals.
const secretsDropped = "secrets_dropped"

// checkSensitiveKeys refuses a rule that cannot be read, or that could not work on one of the brokers.
func (p *Policy) checkSensitiveKeys(brokers []Broker) error {
	if p == nil {
		return nil
	}
	if _, err := sensitive.Parse(p.SensitiveKeys); err != nil {
		return errorf(ErrInvalid, "sensitive_keys: %v", err)
	}
	for _, b := range brokers {
		if err := sensitive.Check(p.SensitiveKeys, b.Driver); err != nil {
			return errorf(ErrInvalid, "sensitive_keys, on %q: %v", b.Name, err)
		}
	}
	return nil
}

// secretRule fails the transaction if the stored rule cannot be read.
func secretRule(t *tx) sensitive.Rule {
	rule, err := sensitive.Parse(policyOf(t).SensitiveKeys)
	if err != nil {
		t.damage = errors.Join(t.damage, fmt.Errorf("%w: sensitive_keys: %w", store.ErrSchema, err))
	}
	return rule
}

func isSecret(rule sensitive.Rule, m *broker.Stored) bool {
	headers := m.Message.Headers
	return rule.On() && (rule.Covers(m.Queue) || rule.Match(m.Message.Origin, headers) || rule.Match(triage.Origin(m), headers))
}

// secretReport is what the rule has done with one batch.
type secretReport struct {
	dropped   []*broker.Stored
	unchecked int
}

// dropSecrets returns the arrivals that may be stored, and counts the others.
func dropSecrets(t *tx, arrivals []arrival) (kept []arrival, report secretReport) {
	rule := secretRule(t)
	if !rule.On() {
		return arrivals, report
	}
	for _, a := range arrivals {
		if isSecret(rule, a.Stored) {
			report.dropped = append(report.dropped, a.Stored)
			continue
		}
		if kept = append(kept, a); rule.Unchecked(triage.Origin(a.Stored)) {
			report.unchecked++
		}
	}
	if n := len(report.dropped); n > 0 {
		t.set(secretsDropped, t.counters[secretsDropped]+int64(n))
	}
	return kept, report
}

func (r secretReport) log(logger *slog.Logger, in Intake) {
	for _, m := range r.dropped {
		logger.Warn("a message matches sensitive_keys: it was dropped and not stored", "broker", in.brokerName, "queue", in.queue,
			"key", clean(triage.Origin(m).Key, maxName), "message_id", clean(m.Message.ID, maxName))
	}
	if r.unchecked > 0 {
		logger.Warn("messages have no routing key to compare with sensitive_keys, and were stored; if their queue carries secrets, add queue:NAME",
			"broker", in.brokerName, "queue", in.queue, "count", r.unchecked)
	}
}
