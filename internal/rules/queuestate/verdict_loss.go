package queuestate

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// lossWarning says how the broker deletes messages during the problem f, or may do so. Otherwise it is empty.
func (j *judge) lossWarning(f finding) string {
	t := &j.queue.Track
	onlyHeld := f.kind == incident.Held && j.status.Backlog+j.status.BehindKey == 0
	concernsBacklog := f.kind != "" && f.kind != incident.Untaken && !onlyHeld // Untaken is about dead letters
	switch {
	case !concernsBacklog, !j.fresh:
		return ""
	case f.state == Paused: // the status has the warnings of a pause already
		return ""
	case t.Waits.LostAt.After(t.WellAt): // since the queue was last well
		return "The broker has deleted unread messages"
	case t.Abandoned > 0:
		return "The broker has given up on " + textfmt.Amount(t.Abandoned, "message") + ", and will not deliver them again"
	case f.kind == incident.Held && j.status.Backlog == 0: // the consumer parks a blocked key's messages before they expire
		return ""
	case lacksDeadLetterQueue(t.Limits):
		return j.lossWithoutDeadLetterQueue(f)
	}
	return ""
}

// lacksDeadLetterQueue reports whether a queue's settings are known, and name no dead-letter queue.
func lacksDeadLetterQueue(settings *queues.Rules) bool {
	areKnown := settings != nil && settings.Unknown == "" && !settings.DeadLettersUnknown
	return areKnown && len(settings.DeadLetters) == 0
}

func (j *judge) lossWithoutDeadLetterQueue(f finding) string {
	t := &j.queue.Track
	if t.Waits.Requeued.size() > 0 { // messages are requeued again and again
		if t.Limits.DeliveryLimit == nil {
			return ""
		}
		return fmt.Sprintf("The broker deletes a message at its delivery limit of %d, because the queue has no dead-letter queue", *t.Limits.DeliveryLimit)
	}
	if f.state == Failing && t.Baseline != nil && t.Baseline.dropsRejected(j.now) {
		return "The broker deletes what consumers reject, because the queue has no dead-letter queue"
	}
	return j.riskOfWaiting()
}

// riskOfWaiting warns of a setting that endangers a waiting backlog, such as a short TTL, or returns "". The same
// settings make Holdfast refuse to pause a queue, so it uses that check.
func (j *judge) riskOfWaiting() string {
	var noneAccepted []queues.Code
	for _, risk := range queues.CheckPause(*j.queue.Track.Limits, noneAccepted) {
		if risk.Level == queues.Refuse && j.status.Backlog > 0 { // Refuse is the gravest level
			return "Note that " + risk.Detail
		}
	}
	return ""
}
