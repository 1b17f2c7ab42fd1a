package console

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/queues"
)

// nextSteps say what a user can do about a message that a plan has refused, by the refusal's code. They name the fields
// of the console's form, where the holdfast command would name a flag.
var nextSteps = map[queues.Code]string{
	queues.Malformed:       "Once that is fixed, plan another replay, and tick “Also replay”",
	queues.UnknownQueue:    "An admin can plan another replay, and fill in “To another queue” under Options",
	queues.UnprovenOrigin:  "Look at it, then plan another replay, and tick “Trust the queue that a message names”",
	queues.RetryPermission: "Grant that, then plan another replay, and tick “Retry permitted”",
	queues.UnclearPayload:  "Whoever runs this console can name the field and its encoding under headers.payload",
}

func nextStepFor(code queues.Code) string {
	if code.Acceptable() {
		return fmt.Sprintf("Or plan another replay, and tick the risk “%s” under Options", code)
	}
	return nextSteps[code]
}

// Worded returns the reason why a plan has refused a message, with its code replaced by the next step.
func (planPage) Worded(refusal string) string { return queues.Reword(refusal, nextStepFor) }
