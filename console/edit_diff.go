package console

import (
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/msgdiff"
	"github.com/holdfast-mq/holdfast/triage"
)

// editDiff returns the lines that show what a plan changes, without hidden values. Removed and added lines begin with -
// and +. A user who does not operate the messages' queue gets none.
func (rc *requestContext) editDiff(p *failures.Plan, status *failures.Status) ([]string, error) {
	// A plan's Edit is the new content of a single message. Without one, the plan may have rules that change each of
	// its messages.
	if p.Edit == nil {
		return rc.scopedStore.Plans.SampleDiff(rc.ctx, p.ID)
	}
	items, err := firstPlanItem(rc.ctx, rc.scopedStore, p.ID)
	if err != nil || len(items.Items) == 0 {
		return nil, err
	}
	m, err := rc.loadMessage(items.Items[0].Number, status)
	if err != nil || !rc.canOperate(m.Broker, m.Queue) {
		return nil, err
	}
	if p.FromOriginals > 0 { // the message is an edited copy that has failed, and the plan edits its original
		if m, err = rc.withOriginalContent(m); err != nil {
			return nil, err
		}
	}
	// The store returns the Number attributes of SQS as strings, which would look like a change.
	dlqformat.RestoreSQSNumbers(p.Edit.Headers, m.Stored.Native)
	edited := content.Edited(m.Stored.Message, p.Edit.Body, p.Edit.Headers)
	editedStored := *m.Stored
	editedStored.Message = edited
	// Each version is masked with the hidden values of both, because its error may quote either.
	before := maskForDisplay(status, m.Stored, edited).Stored()
	after := maskForDisplay(status, &editedStored, m.Stored.Message).Stored()
	if p.Kind == failures.Answer { // the body is a reply to the message, so all of it is new
		return msgdiff.All(&broker.Stored{Message: &broker.Message{}}, triage.Edit{Body: after.Message.Body}), nil
	}
	var lines []string
	if p.Edit.Key != "" {
		lines = []string{"- key: " + triage.Origin(m.Stored).Key, "+ key: " + p.Edit.Key}
	}
	for _, line := range msgdiff.All(before, triage.Edit{Body: after.Message.Body, Headers: after.Message.Headers}) {
		// A line break in a header must not pass for another change.
		lines = append(lines, strings.ReplaceAll(line, "\n", `\n`))
	}
	// Masks look alike, so the lines above do not show a change behind one.
	if !status.Policy.Hide.Same(m.Stored.Message, edited) || !masked.SameCredentials(m.Stored.Message, edited) {
		lines = append(lines, "+ Hidden values change, too.")
	}
	return lines, nil
}
