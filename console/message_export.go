package console

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

func downloadBody(rc *requestContext) (rawResponse, error) {
	m, err := rc.requestedMessage()
	return func() error {
		name := fmt.Sprintf("message-%d.bin", m.Number)
		if m.bodyRedacted() {
			name = fmt.Sprintf("message-%d-without-hidden-values.bin", m.Number)
		}
		rc.setAttachment(name)
		_, _ = rc.w.Write(m.redacted.Message.Body) // the client has left
		return nil
	}, err
}

// exportSummary ends an export whose filter could not check some messages.
type exportSummary struct {
	Type      string           `json:"type"`
	Unchecked triage.Unchecked `json:"unchecked"`
}

func exportMessages(rc *requestContext) (rawResponse, error) {
	status, err := rc.scopedStore.Status(rc.ctx)
	return rc.streamJSONLines("messages.jsonl", func(write func(any) error) error {
		searching, left := unchecked.Collect(rc.ctx)
		err := rc.scopedStore.Messages.Export(searching, rc.params.filter(), rc.whoAndWhy(), func(m *broker.Stored) error {
			shown := asExported(&status, m)
			line := shown.Entry(triage.NewEntry(m, triage.Detail{}))
			payload := triage.NewEntry(shown.Stored(), triage.Detail{Headers: true, Body: true, NoGroup: true})
			line.Headers = payload.Headers
			line.Binary = payload.Binary
			line.Body = payload.Body
			line.Wire = payload.Wire
			if len(shown.Hidden()) > 0 {
				line.Type = "message_without_hidden_values" // so that holdfast import does not publish the masks
			}
			return write(line)
		})
		if err != nil || left.Count().Count == 0 {
			return err
		}
		return write(exportSummary{"summary", triage.Unchecked(left.Count())})
	}), err
}
