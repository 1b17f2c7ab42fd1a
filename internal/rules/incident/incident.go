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
	"slices"
	"time"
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
	Stuck         = "stuck"   // messages wait, and none leaves
	Failing       = "failing"
	FallingBehind = "falling_behind"
	Paused        = "paused" // by an operator

	// Untaken is about a queue's new dead letters, or about a dead-letter queue whose messages the failure store does
	// not take. [Incident.IsWave] tells the two apart.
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

// Incident is a problem that needs a person. It is stored as JSON. It does not quote the error of any message, because
// an erasure of personal data would miss that copy.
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

	// These count the replayed messages whose outcome nobody had reported when the incident ended. Quiet counts those
	// that were consumed, and have not failed again in time. Unreported counts the rest.
	Quiet      int64 `json:"quiet,omitempty"`
	Unreported int64 `json:"unreported,omitempty"`

	// Unchecked is true if its broker has given no current numbers, so that this is only the last known state. In an
	// ended incident, it means that the queue was deleted, or is no longer watched.
	Unchecked bool `json:"unchecked,omitempty"`
}

// OfGroup reports whether the incident is about the messages of a group.
func (in Incident) OfGroup() bool { return in.Kind == New || in.Kind == Back || in.Kind == Growing }

// OfQueue reports whether the incident is found by polling a broker, and not in the failure store. That includes those
// of [Incident.OfConsumer], and some that concern no single queue, such as a lost broker.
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

// IsReport is true for the result of a plan, and for what serve has found at its first start. A report is announced
// like an incident, but its end is not.
func (in Incident) IsReport() bool {
	isPlanResult := in.Plan != 0 && in.Kind != PlanStopped && in.Kind != Approval
	return in.Kind == Found || isPlanResult
}
