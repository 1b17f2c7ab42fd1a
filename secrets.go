package holdfast

import (
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/errortext"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

// secretRule reads SensitiveKeys, and refuses a rule that could not work for this queue on b.
func (c ConsumerConfig) secretRule(b broker.Broker) (sensitive.Rule, error) {
	rule, err := sensitive.Parse(c.SensitiveKeys)
	switch {
	case err != nil:
		return rule, fmt.Errorf("consumer: SensitiveKeys: %w", err)
	case !rule.On() || rule.Covers(c.Queue) || rule.CoversPart(c.Queue):
		return rule, nil
	case !rule.HasKeys():
		return rule, errors.New("consumer: SensitiveKeys names only other queues, so it would protect nothing")
	case sensitive.Keyless(b):
		return rule, fmt.Errorf("consumer: SensitiveKeys: %w", sensitive.ErrKeyless)
	}
	return rule, nil
}

// applySecretRule discards a secret message that would be parked. It comes after the brake, so
// that a bad deploy cannot discard a whole queue.
func (j *job) applySecretRule() {
	s := j.session
	j.decision = j.decision.DiscardSecret(&j.facts)
	if j.decision.Fate == broker.FatePark && s.consumer.secrets.Unchecked(j.delivery.Message().Origin) && j.refusals == 0 {
		ev := j.newEvent(EventWarning, 0, nil)
		ev.Text = "this message has no routing key to compare with the sensitive keys, and is parked; if this queue carries secrets, write queue:NAME"
		s.consumer.emit(ev)
	}
}

func (c *Consumer) isSecret(m *Message) bool {
	return c.secrets.On() && (c.secrets.Covers(c.cfg.Queue) || c.secrets.Match(m.Origin, m.Headers))
}

var errSecret = errors.New(sensitive.HiddenError)

// redactError hides the error of a secret message, because it may quote the body.
func (j *job) redactError(err error) error {
	if err != nil && j.facts.Secret {
		return errSecret
	}
	return err
}

// fingerprint is that of the handler's error, or empty without one.
func (j *job) fingerprint() string {
	if j.err == nil {
		return ""
	}
	return errortext.Fingerprint(j.err)
}

// shownError is for an error that is reported apart from its message, whose credentials it may quote.
func (j *job) shownError(err error) error {
	err = j.redactError(err)
	if credentials := errortext.CredentialsOf(j.delivery.Message().Headers); err != nil && credentials != "" {
		return maskedError{err, credentials}
	}
	return err
}

// maskedError has no credentials in its text.
type maskedError struct {
	error
	known errortext.Credentials
}

func (e maskedError) Error() string { return e.known.Mask(fmt.Sprint(e.error)) }

func (e maskedError) Unwrap() error { return e.error }
