package browsecmd

import (
	"regexp"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	stateHeld     = "held"
	stateRetrying = "retrying"
)

// stateOf says in words what has become of m. inHold is needed because the brake counts no lap.
func stateOf(m *broker.Stored, e triage.Entry, inHold bool) string {
	switch {
	case e.Reason != "":
		return "parked" + reasonText(m, e.Reason)
	case e.CaptureError != "":
		return "failed, with bad headers"
	case e.DeadLettered != "" && !inHold:
		return "dead-lettered (" + e.DeadLettered + ")"
	case e.Library != "" && !inHold:
		return "dead-lettered (" + e.Library + ")"
	case m.Capture == nil:
		return "dead-lettered"
	case (inHold || e.Lap > 0) && contents.HasFailed(m):
		return stateHeld
	case inHold, e.Lap > 0, m.Capture.Wait > 0, delayOf(m.Queue) > 0:
		return stateRetrying
	}
	return "failed" // and somebody has put it here, as an import does
}

// reasonLabel puts the reason verdict into words, since it means nothing to a newcomer.
func reasonLabel(m *broker.Stored, e triage.Entry) string {
	if e.Reason == broker.ReasonVerdict {
		return stateOf(m, e, false)
	}
	return queuesession.ReasonLabel(e)
}

// reasonText leaves out the usual reason.
func reasonText(m *broker.Stored, reason broker.Reason) string {
	switch {
	case queues.IsParkedByHand(m):
		return " by hand"
	case reason == broker.ReasonVerdict:
		return " by the handler"
	case reason == broker.ReasonExhausted:
		return ""
	}
	return " as " + string(reason)
}

// delayInName matches the names of Holdfast's delay queues on RabbitMQ, which have the delay in milliseconds.
var delayInName = regexp.MustCompile(`\.retry\.(\d+)\.`)

// delayOf returns the delay in the name of a delay queue, or 0 for another name.
func delayOf(queue string) time.Duration {
	match := delayInName.FindStringSubmatch(queue)
	if match == nil {
		return 0
	}
	milliseconds, _ := strconv.ParseInt(match[1], 10, 64) // Too many digits give the largest number.
	return time.Duration(milliseconds) * time.Millisecond
}
