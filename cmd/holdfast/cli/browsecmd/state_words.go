package browsecmd

import (
	"regexp"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	stateHeld     = "held"
	stateRetrying = "retrying"
)

// stateOf says in words what has become of m, whose entry is e. A message is parked if Holdfast has given up on it,
// dead-lettered if the broker or another library has, and held if it has failed and waits for an outage to end.
//
// inHold says that m was found in a hold queue, which its headers do not always show. Lap counts its waits there, but
// stays 0 if the consumer has held it because most messages were failing (the "brake").
func stateOf(m *broker.Stored, e triage.Entry, inHold bool) string {
	switch {
	case e.Reason != "": // Holdfast records a reason when it parks a message.
		return "parked" + reasonText(m, e.Reason)
	case e.CaptureError != "":
		return "failed, with bad headers"
	case e.DeadLettered != "" && !inHold:
		return "dead-lettered (" + e.DeadLettered + ")"
	case e.Library != "" && !inHold:
		return "dead-lettered (" + e.Library + ")"
	case m.Capture == nil: // It has none of Holdfast's failure headers.
		return "dead-lettered"
	case (inHold || e.Lap > 0) && contents.HasFailed(m):
		return stateHeld
	case inHold, e.Lap > 0, m.Capture.Wait > 0, delayOf(m.Queue) > 0: // It is postponed, or waits for its next attempt.
		return stateRetrying
	}
	return "failed" // It has failure headers, but somebody else has put it here, as an import does.
}

// reasonLabel says why m is in a failure queue. The recorded reason "verdict" means nothing to a newcomer, so it
// becomes "parked by the handler" or "parked by hand".
func reasonLabel(m *broker.Stored, e triage.Entry) string {
	if e.Reason == broker.ReasonVerdict {
		const inHold = false
		return stateOf(m, e, inHold)
	}
	return queuesession.ReasonLabel(e)
}

// reasonText returns the words that follow "parked". It is empty for the usual reason, that the attempts are used up.
func reasonText(m *broker.Stored, reason broker.Reason) string {
	switch {
	case queues.IsParkedByHand(m):
		return " by hand"
	case reason == broker.ReasonVerdict:
		return " by the handler"
	case reason == broker.ReasonHalfDone:
		return " as " + broker.HalfDoneType
	case reason == broker.ReasonExhausted:
		return ""
	}
	return " as " + string(reason)
}

// delayInName matches the names of Holdfast's delay queues on RabbitMQ, which have the delay in milliseconds.
var delayInName = regexp.MustCompile(`\.retry\.(\d+)(?:-keyed)?\.`)

// delayOf returns the delay in the name of a delay queue, or 0 for another name.
func delayOf(queue string) time.Duration {
	match := delayInName.FindStringSubmatch(queue)
	if match == nil {
		return 0
	}
	milliseconds, _ := strconv.ParseInt(match[1], 10, 64) // Too many digits give the largest number.
	return time.Duration(milliseconds) * time.Millisecond
}
