// Package incident keeps the list of problems that need a person, and decides when each is announced and when it is
// over. Holdfast's monitoring server, called serve, updates the list and sends the notifications. The failure store
// keeps the list as JSON, and the web console shows it.
//
// Start with [Incident] and [List]. [List.Observe] turns the states of queues into entries, [List.Combine] leaves one
// alarm for each queue, and [Entry.Due] says what to send. The package uses these words:
//
//	alarm     the notification that announces an incident
//	receiver  the log or a webhook, which gets notifications
//	group     the stored messages that have failed with the same error
//	wave      a run of new dead letters of one queue
//	hold      the messages that are still retried after their last attempt, or that a handler has postponed
//	brake     a consumer's rule that pauses it when most messages fail
//	plan      a replay or discard of stored messages, which serve carries out
//	doctor    the checks that scan a broker for faults
package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// The kinds of incident. A notification has one of these kinds too.
const (
	// These are about a group: the stored messages that have failed with the same error.
	New     = "new"
	Back    = "back"    // it fails again after it was resolved or emptied
	Growing = "growing" // also the kind of a further notification about an incident that has grown

	// These are states of a queue.
	Braked        = "braked"  // a consumer has paused itself, because most messages failed
	Stalled       = "stalled" // nobody consumes the backlog, or the queue has vanished
	Held          = "held"    // messages are still retried after their last attempt, or were postponed
	Stuck         = "stuck"
	Failing       = "failing"
	FallingBehind = "falling_behind"
	Paused        = "paused" // by an operator

	// Untaken is about dead letters, and has two forms. See [Incident.IsWave].
	Untaken = "untaken"

	TeamFull       = "team_full"    // a team's stored messages have reached its size limit
	PlanStopped    = "plan_stopped" // a plan (a replay or discard of stored messages) has stopped by itself
	Approval       = "approval"     // a plan needs a second person
	Restored       = "restored"     // the failure store may have lost messages, as by a restore from a backup
	BrokerLost     = "broker_lost"
	Finding        = "finding" // the doctor has found a fault in a broker
	WebhookFailing = "webhook_failing"
	CannotWrite    = "cannot_write" // serve cannot write to its database
	Found          = "found"        // lists the old messages that serve has found at its first start

	// These are the kinds of the notification that ends an incident.
	Over   = "over"
	NoNews = "no_news" // the failed messages were replayed, but nobody has reported the outcome
)

// Source is a queue that a service consumes.
type Source struct {
	Broker string `json:"broker"`
	Queue  string `json:"queue"`
}

// Incident is a problem that needs a person. It is stored, and so quotes no error of a message: an erasure of personal
// data would miss that copy.
type Incident struct {
	Kind    string    `json:"kind"`
	Since   time.Time `json:"since,omitzero"`  // when a server first saw it
	Count   int64     `json:"count,omitempty"` // of messages
	Sources []Source  `json:"sources,omitempty"`
	Team    string    `json:"team,omitempty"`
	Owner   string    `json:"owner,omitempty"`   // the person or team that looks after it
	Group   string    `json:"group,omitempty"`   // the id of a group of failed messages
	Release string    `json:"release,omitempty"` // of the service, at the group's last failure
	Plan    int64     `json:"plan,omitempty"`
	Place   string    `json:"place,omitempty"` // a dead-letter queue whose messages the failure store does not take
	Text    string    `json:"text,omitempty"`  // empty if [Incident.Summary] needs only the other fields
	Link    string    `json:"link"`            // relative to the console
	Muted   bool      `json:"muted,omitempty"` // it raises no alarm

	// MayBeLive says that its messages are in a queue of which only the name suggests failures, such as
	// payment.failed. They may just as well be live work.
	MayBeLive bool `json:"may_be_live,omitempty"`

	Advice   string   `json:"advice,omitempty"`   // replaces the usual remedy for the kind
	Evidence []string `json:"evidence,omitempty"` // more about the same queue, such as the doctor's findings
	Snoozed  bool     `json:"snoozed,omitempty"`  // a person has silenced the queue for a while

	NotDue     bool `json:"not_due,omitempty"`     // it is not announced yet, because it may still be normal
	IsEvidence bool `json:"is_evidence,omitempty"` // another incident of its queue was announced instead

	// Dismissal replaces the usual text for its end, as when a person has muted the queue's state.
	Dismissal string `json:"dismissal,omitempty"`

	// Resolved is true if it has ended because a person has marked its group as resolved.
	Resolved bool `json:"resolved,omitempty"`

	// These count the replayed messages whose outcome nobody had reported when the incident ended. The Quiet ones were
	// seen to leave the queue of a consumer that never reports outcomes. Unreported has the rest.
	Quiet      int64 `json:"quiet,omitempty"`
	Unreported int64 `json:"unreported,omitempty"`

	// Unchecked is true if its broker has given no current numbers, so that this is only the last known state.
	Unchecked bool `json:"unchecked,omitempty"`
}

// OfGroup reports whether the incident is about the messages of a group.
func (in Incident) OfGroup() bool { return in.Kind == New || in.Kind == Back || in.Kind == Growing }

// OfQueue reports whether the incident is found by polling a broker, and not in the failure store.
func (in Incident) OfQueue() bool {
	return in.OfConsumer() || slices.Contains([]string{Untaken, BrokerLost, Finding}, in.Kind)
}

// OfConsumer reports whether the incident is the state of one source queue, such as stuck or failing.
func (in Incident) OfConsumer() bool {
	return in.IsWave() || slices.Contains([]string{Braked, Stalled, Stuck, Failing, FallingBehind, Paused, Held}, in.Kind)
}

// IsWave reports whether the incident is a wave: a source queue gets new dead letters. The kind [Untaken] has a second
// form, with a Place, which reminds people of a dead-letter queue that the failure store does not take.
func (in Incident) IsWave() bool { return in.Kind == Untaken && in.Place == "" }

// StopsWork reports whether messages are not being processed, or nobody can tell because the broker is lost.
func (in Incident) StopsWork() bool {
	workGoesOn := in.Kind == FallingBehind || in.Kind == Held || in.IsWave()
	queueHasStopped := in.OfConsumer() && !workGoesOn
	return queueHasStopped || in.Kind == BrokerLost
}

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

// IsReport is true for the result of a plan, and for what serve has found at its first start. A report is announced
// like an incident, but its end is not.
func (in Incident) IsReport() bool {
	isPlanResult := in.Plan != 0 && in.Kind != PlanStopped && in.Kind != Approval
	return in.Kind == Found || isPlanResult
}

// Where names the incident's queue, or the first few of several. It is empty for a kind that is not about particular
// queues.
func (in Incident) Where() string {
	switch {
	case in.Place != "":
		return in.Place
	case len(in.Sources) == 0, slices.Contains([]string{TeamFull, BrokerLost, WebhookFailing, Found}, in.Kind):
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

// endKind is the kind of the notification that ends the incident.
func (in Incident) endKind() string {
	if in.Unreported > 0 {
		return NoNews
	}
	return Over
}

// These parts of endings have names, because [Entry.Ending] and [ForSecrets] find and replace them.
const (
	caughtUp          = "The queue has caught up"
	mayNeedReplay     = ". Failed messages may still need a replay"
	theyMayNeedReplay = ". Its failed messages may still need a replay"
	theyNeedReplay    = ". Its failed messages still need a replay"
)

// endings has the usual text for the end of an incident, by kind.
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
	if text, found := endings[in.Kind]; found {
		soundsLikeAllClear := text == caughtUp || in.Kind == Held
		hasFailedMessages := in.Group != ""
		if soundsLikeAllClear && hasFailedMessages {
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
	return in.groupEnding()
}

// groupEnding says why the incident of a group of failed messages has ended.
func (in Incident) groupEnding() string {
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

// DeliveryError says that a receiver has not taken all notifications. Its text has no secret, so it may be stored and
// shown.
type DeliveryError struct {
	Err       error
	Delivered []string // the ids of the notifications that arrived before the error
}

// Error implements error.
func (e *DeliveryError) Error() string { return e.Err.Error() }
