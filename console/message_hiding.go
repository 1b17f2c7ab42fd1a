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

// A store's policy can name headers and fields as hidden values, such as an IBAN. The console masks those everywhere,
// until an operator reveals them and gives a reason for the audit log. Pages also mask credentials that stand within a
// text, such as the password in a URL.

// loadedMessage is a stored message in three forms: Stored is whole, redacted lacks the hidden values, and shown also
// lacks the credentials. After [requestContext.revealHidden], all three may be whole.
type loadedMessage struct {
	failures.Message
	redacted    *broker.Stored // for downloads, edits and the command
	hiddenNames []string       // of the values that redacted lacks

	shown       *broker.Stored // for pages
	maskedNames []string       // of the values that are masked in shown, wholly or in part
	entry       triage.Entry   // the ids and failure headers, with the errors masked like shown
	failure     string         // the whole error, masked like shown
}

// maskForDisplay masks hidden values and credentials. versions are other versions of an edited message, whose hidden
// values its errors may quote.
func maskForDisplay(status *failures.Status, m *broker.Stored, versions ...*broker.Message) *masked.Message {
	return masked.Of(redact.New(status.Policy.Hide.Headers, status.Policy.Hide.Fields), m, versions...)
}

// maskForExport masks hidden values, but keeps the credentials within texts. So a message without hidden values stays
// whole, and can be imported again.
func maskForExport(status *failures.Status, m *broker.Stored, versions ...*broker.Message) *masked.Message {
	return masked.ByRules(redact.New(status.Policy.Hide.Headers, status.Policy.Hide.Fields), m, versions...)
}

// bodyRedacted reports whether hidden values are masked in the body.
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
	exported := maskForExport(status, stored.Stored)
	shown := maskForDisplay(status, stored.Stored)
	return loadedMessage{
		Message:  stored,
		redacted: exported.Stored(), hiddenNames: exported.Hidden(),
		shown: shown.Stored(), maskedNames: shown.Hidden(),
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

// revealHidden removes the masks from m, after it has recorded that in the audit log. It is the only way to show hidden
// values. The user must give a reason. Without one, a message in which only credentials are masked stays as it is, and
// any other masked message is an error.
func (rc *requestContext) revealHidden(m *loadedMessage) error {
	return rc.revealHiddenAs("hidden values shown", m)
}

// revealHiddenAs is [requestContext.revealHidden] with another action in the audit log.
func (rc *requestContext) revealHiddenAs(action string, m *loadedMessage) error {
	if len(m.maskedNames) == 0 {
		return nil
	}
	if rc.whoAndWhy().Why == "" {
		if len(m.hiddenNames) == 0 { // only credentials are masked, which downloads, edits and the command get anyway
			return nil
		}
		return httpErrorf(http.StatusBadRequest, "say why you need the hidden values, for the audit log")
	}
	event := failures.Event{
		Action: action, Message: m.Number, Broker: m.Broker, Queue: m.Queue, Group: m.Group, Count: 1,
		Detail: strings.Join(m.maskedNames, ", "),
	}
	if err := rc.scopedStore.Record(rc.ctx, event, rc.whoAndWhy()); err != nil {
		return err
	}
	m.redacted = m.Stored
	m.shown = m.Stored
	m.entry = triage.NewEntry(m.Stored, triage.Detail{})
	m.failure = triage.Failure(m.Stored)
	return nil
}
