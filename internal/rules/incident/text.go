package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// This file words an open incident for people. Serve is Holdfast's monitoring server, and "the file of serve" is its
// configuration.

var labels = map[string]string{
	Braked: "paused", Stalled: "no consumer", Approval: "needs approval", WebhookFailing: "webhook fails", Untaken: "dead letters",
}

// Label names a kind for people.
func Label(kind string) string { return cmp.Or(labels[kind], strings.ReplaceAll(kind, "_", " ")) }

// Label is [Label] for its kind. It adds "possible" to dead letters that may be live work.
func (in Incident) Label() string {
	if in.Kind == Untaken && in.MayBeLive {
		return "possible " + Label(in.Kind)
	}
	return Label(in.Kind)
}

// Where names the incident's queue, or the first few of several. It is empty for a kind that is not about particular
// queues.
func (in Incident) Where() string {
	isOfNoParticularQueue := slices.Contains([]string{TeamFull, BrokerLost, WebhookFailing, Found}, in.Kind)
	switch {
	case in.Place != "":
		return in.Place
	case len(in.Sources) == 0, isOfNoParticularQueue:
		return ""
	case len(in.Sources) == 1:
		return in.Sources[0].Queue
	}
	const maxNames = 3
	var names []string
	for _, source := range in.Sources {
		names = append(names, cmp.Or(source.Queue, "an unknown queue"))
	}
	if len(names) > maxNames {
		names = append(names[:maxNames], fmt.Sprint(len(names)-maxNames, " more"))
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}

// Summary says what is wrong.
func (in Incident) Summary() string {
	messages := textfmt.Amount(in.Count, "message")
	switch in.Kind {
	case New, Back, Growing:
		if in.Release != "" {
			messages += ", in release " + in.Release
		}
		return fmt.Sprintf("The failure is %s, with %s", in.Kind, messages)
	case Braked:
		if in.Count == 0 { // some brokers do not count the backlog
			return "The brake has paused the consumer"
		}
		return "The brake has paused the consumer, with " + messages + " in the queue"
	case Stalled: // an older release has stored no Text for this kind, or for Held
		return cmp.Or(in.Text, "Nobody consumes the queue, which has "+messages)
	case Held:
		return cmp.Or(in.Text, "It has "+textfmt.Amount(in.Count, "held or postponed message"))
	case Untaken:
		return cmp.Or(in.Text, "The store does not take this queue, which has "+textfmt.Amount(in.Count, "failed message"))
	}
	return in.Text
}

// ReplayAdvice is the remedy for failed messages.
const ReplayAdvice = "Find the cause, and then replay them"

// Remedy says what to do. It is empty where that depends on more than the kind.
func (in Incident) Remedy() string {
	if in.Advice != "" {
		return in.Advice
	}
	if in.IsWave() {
		return ReplayAdvice
	}
	switch in.Kind {
	case Braked:
		return "Deploy a fix. If the messages are wrong, let them pass the brake and edit them"
	case Failing:
		return "Check the service, or roll it back"
	case FallingBehind:
		return "Add consumers, or find what slows them"
	case Paused:
		return "Resume it once the service is fixed"
	case BrokerLost:
		return "Check the broker, and serve's connection to it"
	case WebhookFailing:
		return "Check its URL in the file of serve"
	case CannotWrite:
		return "Check the database and its disk. Failed messages stay on their brokers meanwhile"
	case Stalled, Stuck:
		return "Check the consumer of " + in.Where()
	case Held:
		return "Check the error, the service and what it depends on"
	case Untaken:
		return "Add it to the file of serve"
	}
	return ""
}
