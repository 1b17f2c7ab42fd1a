package console

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/queues"
)

// waysOn name the fields of the form for a plan.
var waysOn = map[queues.Code]string{
	queues.Malformed:       "Once that is fixed, plan another replay, and tick “Also replay”",
	queues.UnknownQueue:    "An admin can plan another replay, and fill in “To another queue” under Options",
	queues.UnprovenOrigin:  "Look at it, then plan another replay, and tick “Trust the queue that a message names”",
	queues.RetryPermission: "Grant that, then plan another replay, and tick “Retry permitted”",
	queues.UnclearPayload:  "Whoever runs this console can name the field and its encoding under headers.payload",
}

func wayOn(code queues.Code) string {
	if code.Acceptable() {
		return fmt.Sprintf("Or plan another replay, and tick the risk “%s” under Options", code)
	}
	return waysOn[code]
}

// Worded returns the refusal of a message in the console's words.
func (planPage) Worded(refusal string) string { return queues.Reword(refusal, wayOn) }
