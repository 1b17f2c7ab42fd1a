package queuesession

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/triage"
)

// EntryOf returns what a command prints of a message, without its secret values. If a console has already left such
// values out, the entry gets a type that import and try refuse, so that nobody sends the incomplete message.
func EntryOf(r *cmdutil.Runtime, m *broker.Stored, show triage.Detail) triage.Entry {
	e := r.Hiding().Entry(m, show)
	if storebackend.IsMasked(m) {
		e.Type = "message_without_hidden_values"
	}
	return e
}

// ReasonLabel says in a word why a message is in a failure queue. Only a message that Holdfast has parked has a reason,
// so the others get a label in brackets.
func ReasonLabel(e triage.Entry) string {
	switch {
	case e.Reason != "":
		return string(e.Reason)
	case e.CaptureError != "":
		return "(bad headers)"
	case e.DeadLettered != "":
		return "(dead: " + e.DeadLettered + ")"
	case e.Library != "":
		return "(" + e.Library + ")"
	case e.Lap > 0: // Lap counts its waits in a hold queue.
		return "(held)"
	case e.ID != "": // It has Holdfast's failure headers, but somebody else has put it here, as an import does.
		return "(failed)"
	default:
		return "(foreign)"
	}
}
