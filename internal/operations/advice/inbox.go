package advice

import (
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/store"
)

// ForInbox returns the advice for a group with this title, if the inbox has stopped its messages. A plain replay does not
// help those. The advice only points to the commands in the error, because a message's body can forge that text.
func ForInbox(title string) (advice Advice, applies bool) {
	switch {
	case strings.Contains(title, store.ErrOtherPlace.Error()):
		return Advice{
			Do:      "Say whether the two places do the same work",
			Because: "A message's error has a command for each answer. After that, held messages go on by themselves, and parked ones need a replay.",
		}, true
	case strings.Contains(title, broker.HalfDoneType):
		return Advice{
			Do:      "Check in your tables whether their work is complete",
			Because: "If it is, discard them. Otherwise a message's error has the command that runs it again. A plain replay parks it again.",
			Futile:  true,
		}, true
	}
	return Advice{}, false
}
