package failures

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// counterSecretsDropped is the counter of messages that were not stored. It changes under failuredb.LockArrivals.
const counterSecretsDropped = "secrets_dropped"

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

func (p *Policy) secrets() (rule sensitive.Rule) {
	if p != nil {
		rule, _ = sensitive.Parse(p.SensitiveKeys) // checkSensitiveKeys reports the error
	}
	return rule
}

// secretRule fails the transaction if the stored rule cannot be read.
func secretRule(t *tx) sensitive.Rule {
	rule, err := sensitive.Parse(loadPolicy(t).SensitiveKeys)
	if err != nil {
		t.Fail(fmt.Errorf("%w: sensitive_keys: %w", store.ErrSchema, err))
	}
	return rule
}

// matchSpellings finds the arrivals whose queue the rule spells differently, as shop/orders for SQS's shop-orders. That
// can take a request to the broker, so it comes before the transaction. It fails while a name cannot be looked up, and
// the batch then stays on the broker. It returns the policy that it has applied, or nil if queues have only one name.
func (in Intake) matchSpellings(ctx context.Context, incoming []incomingMessage, driver any) (policy *Policy, err error) {
	if !secretnames.HasSpellings(driver) {
		return nil, nil
	}
	var rule sensitive.Rule
	err = in.db.read(ctx, "reading sensitive_keys", func(t *tx) error {
		policy = new(loadPolicy(t))
		rule = secretRule(t)
		return nil
	})
	if err != nil || len(rule.QueuePatterns()) == 0 {
		return policy, err
	}
	matcher := secretnames.New(rule, driver)
	for i, a := range incoming {
		if moves.RuleCovers(rule, a.Stored) {
			continue
		}
		match, err := matcher.Match(ctx, broker.Origin{Queue: a.Queue}, a.Message.Origin, triage.Origin(a.Stored))
		if err != nil {
			return nil, err
		}
		incoming[i].inSecretQueue = match.Exact
		if match.Spelling != "" { // The digest stays, so that a copy is recognised under any rule.
			incoming[i].envelope = envelope.Append(nil, sensitive.HideAs(a.Stored, match.Spelling))
		}
	}
	return policy, nil
}

// failureToGroup keeps the error of a hidden message out of titles and the search index.
func failureToGroup(m *broker.Stored) string {
	if sensitive.HiddenAs(m) != "" {
		return sensitive.HiddenError
	}
	return triage.Failure(m)
}

// secretReport records what the rule has done with one batch.
type secretReport struct {
	dropped   []*broker.Stored
	unchecked int
}

// dropSecrets returns the arrivals that may be stored, and counts the others.
func dropSecrets(t *tx, incoming []incomingMessage) (kept []incomingMessage, report secretReport) {
	rule := secretRule(t)
	if !rule.On() {
		return incoming, report
	}
	for _, a := range incoming {
		if a.inSecretQueue || moves.RuleCovers(rule, a.Stored) { // a mark only hides a message, since a handler may have passed it on to another
			report.dropped = append(report.dropped, a.Stored)
			continue
		}
		kept = append(kept, a)
		if rule.Unchecked(triage.Origin(a.Stored)) {
			report.unchecked++
		}
	}
	if n := len(report.dropped); n > 0 {
		t.SetCounter(counterSecretsDropped, t.Counters[counterSecretsDropped]+int64(n))
	}
	return kept, report
}

func (r secretReport) log(logger *slog.Logger, in Intake) {
	for _, m := range r.dropped {
		logger.Warn("a message matches sensitive_keys: it was dropped and not stored", "broker", in.brokerName, "queue", in.queue,
			"key", sanitize(triage.Origin(m).Key, maxName), "message_id", sanitize(m.Message.ID, maxName))
	}
	if r.unchecked > 0 {
		logger.Warn("messages have no routing key to compare with sensitive_keys, and were stored; if their queue carries secrets, add queue:NAME",
			"broker", in.brokerName, "queue", in.queue, "count", r.unchecked)
	}
}
