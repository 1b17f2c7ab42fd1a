package console

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// downloadBody sends a message's body as a file. Values that the store's policy hides are masked in it, and the file's
// name then says so.
func downloadBody(rc *requestContext) (rawResponse, error) {
	m, err := rc.requestedMessage()
	if err != nil {
		return nil, err
	}
	return func() error {
		name := fmt.Sprintf("message-%d.bin", m.Number)
		if m.bodyRedacted() {
			name = fmt.Sprintf("message-%d-without-hidden-values.bin", m.Number)
		}
		rc.setAttachment(name)
		_, _ = rc.w.Write(m.redacted.Message.Body) // an error means that the client has left
		return nil
	}, nil
}

// exportSummary is the last line of an export whose filter could not judge some messages, as with an unreadable body.
type exportSummary struct {
	Type      string           `json:"type"`
	Unchecked triage.Unchecked `json:"unchecked"`
}

// exportMessages sends the messages that match as JSON lines, without their hidden values.
func exportMessages(rc *requestContext) (rawResponse, error) {
	status, err := rc.scopedStore.Status(rc.ctx)
	if err != nil {
		return nil, err
	}
	return rc.streamJSONLines("messages.jsonl", func(write func(any) error) error {
		searchCtx, uncheckedMessages := unchecked.Collect(rc.ctx)
		err := rc.scopedStore.Messages.Export(searchCtx, rc.params.filter(), rc.whoAndWhy(), func(m *broker.Stored) error {
			redacted := maskForExport(&status, m)
			// The ids and the errors come from the whole message, and the errors are then masked. The headers and the
			// body come from the masked message.
			line := redacted.Entry(triage.NewEntry(m, triage.Detail{}))
			redactedLine := triage.NewEntry(redacted.Stored(), triage.Detail{Headers: true, Body: true, NoGroup: true})
			line.Headers = redactedLine.Headers
			line.Binary = redactedLine.Binary
			line.Body = redactedLine.Body
			line.Wire = redactedLine.Wire
			if len(redacted.Hidden()) > 0 {
				line.Type = "message_without_hidden_values" // so that holdfast import does not publish the masks
			}
			return write(line)
		})
		if err != nil || uncheckedMessages.Count().Count == 0 {
			return err
		}
		return write(exportSummary{"summary", triage.Unchecked(uncheckedMessages.Count())})
	}), nil
}
