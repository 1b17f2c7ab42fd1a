package console

import (
	"bytes"
	"net/http"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/triage"
)

// loadedMessage is a stored message, and the same without its hidden values.
type loadedMessage struct {
	failures.Message
	redacted *broker.Stored // for downloads, edits and the command
	hidden   []string

	shown   *broker.Stored // for pages, so also without credentials
	masked  []string
	entry   triage.Entry // of shown
	failure string
}

// withoutHidden applies the store's rules.
func withoutHidden(status *failures.Status, m *broker.Stored, versions ...*broker.Message) *masked.Message {
	return masked.Of(redact.New(status.Policy.Hide.Headers, status.Policy.Hide.Fields), m, versions...)
}

// asExported keeps the credentials within texts, so that a message without hidden values stays whole.
func asExported(status *failures.Status, m *broker.Stored, versions ...*broker.Message) *masked.Message {
	return masked.ByRules(redact.New(status.Policy.Hide.Headers, status.Policy.Hide.Fields), m, versions...)
}

// bodyRedacted reports whether the body is shown without some of its values.
func (m *loadedMessage) bodyRedacted() bool {
	return !bytes.Equal(m.redacted.Message.Body, m.Stored.Message.Body)
}

func (rc *requestContext) loadMessage(number int64, status *failures.Status) (loadedMessage, error) {
	stored, err := rc.scopedStore.Messages.Get(rc.ctx, number)
	if err != nil {
		return loadedMessage{}, err
	}
	return maskMessage(stored, status), nil
}

func maskMessage(stored failures.Message, status *failures.Status) loadedMessage {
	exported := asExported(status, stored.Stored)
	shown := withoutHidden(status, stored.Stored)
	return loadedMessage{
		Message: stored, redacted: exported.Stored(), hidden: exported.Hidden(), shown: shown.Stored(), masked: shown.Hidden(),
		entry: shown.Entry(triage.NewEntry(stored.Stored, triage.Detail{})), failure: shown.Failure(),
	}
}

// requestedMessage loads the message that the path names.
func (rc *requestContext) requestedMessage() (loadedMessage, error) {
	status, err := rc.scopedStore.BriefStatus(rc.ctx)
	if err != nil {
		return loadedMessage{}, err
	}
	return rc.loadMessage(rc.params.number("number"), &status)
}

// revealHidden is the only way to the hidden values of a message.
func (rc *requestContext) revealHidden(m *loadedMessage) error {
	return rc.revealHiddenAs("hidden values shown", m)
}

func (rc *requestContext) revealHiddenAs(action string, m *loadedMessage) error {
	if len(m.masked) == 0 || len(m.hidden) == 0 && rc.whoAndWhy().Why == "" {
		return nil
	}
	if rc.whoAndWhy().Why == "" {
		return httpErrorf(http.StatusBadRequest, "say why you need the hidden values, for the audit log")
	}
	e := failures.Event{Action: action, Message: m.Number, Broker: m.Broker, Queue: m.Queue, Group: m.Group, Count: 1, Detail: strings.Join(m.masked, ", ")}
	if err := rc.scopedStore.Record(rc.ctx, e, rc.whoAndWhy()); err != nil {
		return err
	}
	m.redacted = m.Stored
	m.shown = m.Stored
	m.entry = triage.NewEntry(m.Stored, triage.Detail{})
	m.failure = triage.Failure(m.Stored)
	return nil
}
