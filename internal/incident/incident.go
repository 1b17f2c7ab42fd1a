// Package incident has the list of what needs a person, and the rules for when an entry begins and ends. The failure
// store keeps the list. The overview shows it, and notifications announce its changes.
package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// The kinds of incident. Notifications have these too, and one of the two ends.
const (
	New            = "new"
	Back           = "back"
	Growing        = "growing"
	Braked         = "braked"
	Stalled        = "stalled"
	Held           = "held"
	Untaken        = "untaken"
	TeamFull       = "team_full"
	PlanStopped    = "plan_stopped"
	Restored       = "restored"
	Stuck          = "stuck"
	Failing        = "failing"
	FallingBehind  = "falling_behind"
	Paused         = "paused"
	BrokerLost     = "broker_lost"
	Finding        = "finding"
	WebhookFailing = "webhook_failing"
	CannotWrite    = "cannot_write"
	Approval       = "approval"
	Found          = "found"

	Over   = "over"
	NoNews = "no_news" // nothing waits, but that is no all-clear
)

// Source is a queue that a service consumes.
type Source struct {
	Broker string `json:"broker"`
	Queue  string `json:"queue"`
}

// Incident is something that needs a person. It is stored, so it has no error text: an erasure would miss that.
type Incident struct {
	Kind    string    `json:"kind"`
	Since   time.Time `json:"since,omitzero"`  // when a server first saw it
	Count   int64     `json:"count,omitempty"` // of messages
	Sources []Source  `json:"sources,omitempty"`
	Team    string    `json:"team,omitempty"`
	Owner   string    `json:"owner,omitempty"`
	Group   string    `json:"group,omitempty"`
	Release string    `json:"release,omitempty"`
	Plan    int64     `json:"plan,omitempty"`
	Place   string    `json:"place,omitempty"` // the queue that the store does not take
	Text    string    `json:"text,omitempty"`  // unless the kind says it all
	Link    string    `json:"link"`            // relative to the console
	Muted   bool      `json:"muted,omitempty"`

	// MayBeLive says that its messages are in a queue of which only the name suggests failures, such as
	// payment.failed. They may just as well be live work.
	MayBeLive bool `json:"may_be_live,omitempty"`

	// Advice replaces the remedy of the kind. Evidence has the doctor's findings about the same queue.
	Advice   string   `json:"advice,omitempty"`
	Evidence []string `json:"evidence,omitempty"`
	Snoozed  bool     `json:"snoozed,omitempty"`

	// NotDue is true while it may still be normal. IsEvidence is true if another incident of its queue was announced instead.
	NotDue     bool `json:"not_due,omitempty"`
	IsEvidence bool `json:"is_evidence,omitempty"`

	// Dismissal says how a person has ended the alert of a queue.
	Dismissal string `json:"dismissal,omitempty"`

	// Resolved is true if a person has ended it.
	Resolved bool `json:"resolved,omitempty"`

	// Quiet and Unreported count the replayed messages that had no outcome at its end. The quiet ones were seen to leave
	// the queue of a consumer that never reports.
	Quiet      int64 `json:"quiet,omitempty"`
	Unreported int64 `json:"unreported,omitempty"`

	// Unchecked is true if its broker has given no current numbers.
	Unchecked bool `json:"unchecked,omitempty"`
}

// OfGroup reports whether the incident is about the messages of a group.
func (in Incident) OfGroup() bool { return in.Kind == New || in.Kind == Back || in.Kind == Growing }

// OfQueue reports whether only a broker can tell how the incident stands.
func (in Incident) OfQueue() bool {
	return in.OfConsumer() || slices.Contains([]string{Untaken, BrokerLost, Finding}, in.Kind)
}

// OfConsumer reports whether the incident is the state of one queue.
func (in Incident) OfConsumer() bool {
	return in.IsWave() || slices.Contains([]string{Braked, Stalled, Stuck, Failing, FallingBehind, Paused, Held}, in.Kind)
}

// IsWave reports whether a queue gets new dead letters. That shares its kind with the reminder of a place that the store does not take.
func (in Incident) IsWave() bool { return in.Kind == Untaken && in.Place == "" }

// StopsWork reports whether messages are not processed now, or nobody can tell.
func (in Incident) StopsWork() bool {
	return in.OfConsumer() && in.Kind != FallingBehind && in.Kind != Held && !in.IsWave() || in.Kind == BrokerLost
}

var labels = map[string]string{
	Braked: "paused", Stalled: "no consumer", Approval: "needs approval", WebhookFailing: "webhook fails", Untaken: "dead letters",
}

// Label names a kind for people.
func Label(kind string) string { return cmp.Or(labels[kind], strings.ReplaceAll(kind, "_", " ")) }

// Label is [Label] for its kind, but does not state a guess as a fact.
func (in Incident) Label() string {
	if in.Kind == Untaken && in.MayBeLive {
		return "possible " + Label(in.Kind)
	}
	return Label(in.Kind)
}

// IsReport is true for the result of a plan, and for what serve has found at its first start. Those are announced, but have no end.
func (in Incident) IsReport() bool {
	return in.Kind == Found || in.Plan != 0 && in.Kind != PlanStopped && in.Kind != Approval
}

// Where names the queue, or the first few of several.
func (in Incident) Where() string {
	switch {
	case in.Place != "":
		return in.Place
	case len(in.Sources) == 0, slices.Contains([]string{TeamFull, BrokerLost, WebhookFailing, Found}, in.Kind):
		return ""
	case len(in.Sources) == 1:
		return in.Sources[0].Queue
	}
	const most = 3
	var names []string
	for _, at := range in.Sources {
		names = append(names, cmp.Or(at.Queue, "an unknown queue"))
	}
	if len(names) > most {
		names = append(names[:most], fmt.Sprint(len(names)-most, " more"))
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
		if in.Count == 0 { // its broker may not count them
			return "The brake has paused the consumer"
		}
		return "The brake has paused the consumer, with " + messages + " in the queue"
	case Stalled:
		return cmp.Or(in.Text, "Nobody consumes the queue, which has "+messages) // an older serve stores no text
	case Held:
		return cmp.Or(in.Text, "It has "+textfmt.Amount(in.Count, "held or postponed message")) // likewise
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

func (in Incident) endKind() string {
	if in.Unreported > 0 {
		return NoNews
	}
	return Over
}

const (
	caughtUp          = "The queue has caught up"
	mayNeedReplay     = ". Failed messages may still need a replay"
	theyMayNeedReplay = ". Its failed messages may still need a replay"
	theyNeedReplay    = ". Its failed messages still need a replay"
)

var endings = map[string]string{
	Braked:         "The brake no longer holds up the queue" + theyMayNeedReplay,
	Stalled:        caughtUp,
	Stuck:          caughtUp,
	Failing:        "Most attempts no longer fail, and the queue has caught up" + mayNeedReplay,
	FallingBehind:  caughtUp,
	Paused:         "The queue is no longer paused",
	Finding:        "The doctor no longer finds this",
	WebhookFailing: "The webhook takes notifications again, or was removed",
	CannotWrite:    "Serve can write again, and sends the alarms that are still due",
	Held:           "No message is held any more. They went back to the queue, or were removed",
	Untaken:        "Serve no longer counts this queue, perhaps because it is now set to take or ignore it. Its messages may still be there",
	Restored:       "The warning of a restore was dismissed, or is a week old. Lost failures have not come back",
}

// Ending says why the incident has ended, and claims no more than was seen.
func (in Incident) Ending() string {
	if in.Dismissal != "" {
		return in.Dismissal
	}
	if in.Unchecked {
		return "The queue was deleted, or serve no longer watches it. Its messages may not have been processed"
	}
	if text, fixed := endings[in.Kind]; fixed {
		if (text == caughtUp || in.Kind == Held) && in.Group != "" {
			text += theyNeedReplay
		}
		return text
	}
	switch in.Kind {
	case BrokerLost:
		return "The broker answers again"
	case TeamFull:
		return "Team " + in.Team + " is no longer at its size limit"
	case PlanStopped:
		return fmt.Sprintf("Plan %d was started again or has ended", in.Plan)
	case Approval:
		return fmt.Sprintf("Plan %d was approved or has ended", in.Plan)
	}
	switch {
	case in.Resolved:
		return "Somebody has resolved the group, though it still has messages"
	case in.Unreported > 0:
		return "The outcome is unknown: nobody has reported on " + textfmt.Amount(in.Unreported+in.Quiet, "replayed message") +
			". Check the service. The filter state:no_news lists them"
	case in.Quiet > 0:
		return textfmt.Amount(in.Quiet, "replayed message") + " left the queue without a new failure, but nothing confirms success"
	}
	return "It has no failed messages left"
}

// DeliveryError is a receiver's error whose text has no secret, so that it can be stored and shown.
type DeliveryError struct {
	Err       error
	Delivered []string // the ids of the notifications that arrived before it
}

// Error implements error.
func (e *DeliveryError) Error() string { return e.Err.Error() }
