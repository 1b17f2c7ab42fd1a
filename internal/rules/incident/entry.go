package incident

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Entry is an incident in the [List], with what serve (the monitoring server) must remember to announce it once. It is
// stored as JSON.
type Entry struct {
	Incident

	// Key names the subject, such as "consumer/BROKER/QUEUE". A subject has one open entry at a time.
	Key string

	// Event names what is to be announced, such as "stuck/BROKER/QUEUE". If it changes, the incident is announced
	// again.
	Event string

	// FirstKey is the original Key if that has changed, as when a team was renamed. It keeps [Entry.ID] the same.
	FirstKey string `json:",omitempty"`

	Pending    bool      `json:",omitempty"` // it has not lasted long enough to be announced
	SeenAt     time.Time `json:",omitzero"`  // the hour in which a poll of the broker last found the problem
	DueAt      time.Time `json:",omitzero"`  // when the current Event of a queue's incident became due
	ClearSince time.Time `json:",omitzero"`  // since when the problem has been gone; zero while it lasts
	EndedAt    time.Time `json:",omitzero"`

	// PartOf is the id of the incident that is announced instead of this one, and so covers it. See [List.Combine].
	PartOf string `json:",omitempty"`

	JoinedCount int64     `json:",omitempty"` // Count, when that other incident last covered this one
	Began       time.Time `json:",omitzero"`  // when a queue's problem began, which may be before Since
	Deferred    bool      `json:",omitempty"` // its alarm waits, because an alarm of its queue may soon cover it
	SteadyFor   int64     `json:",omitempty"` // its age in minutes if its queue is busy; see [Entry.hasGrownFrom]

	// NamedQueues are the Sources that the incident had when it was announced. They are kept for a group (the stored
	// messages with the same error), and for a reminder of a dead-letter queue.
	NamedQueues []Source `json:",omitempty"`

	// LeadsQueue is true for a group whose alarm also covers other groups that begin at the same time in its queue.
	LeadsQueue bool `json:",omitempty"`

	// These describe the dead letters that came during a queue's incident.
	DeadLettersIn    string   `json:",omitempty"` // a dead-letter queue that has grown, and that other queues share
	DeadLetterQueues []string `json:",omitempty"` // those that have got the queue's own dead letters
	DeadLetterEnding string   `json:",omitempty"` // what the incident's end says about the queue's own
	DeadLetterRate   int64    `json:",omitempty"` // how many of its own come in five minutes, at the peak

	DeadLettersMayBeLive bool `json:",omitempty"` // only the name of DeadLettersIn suggests failures

	// These keep an open alarm from hiding a second bug: see failures.go. Wave follows the queue's new dead letters.
	// Hold follows the messages that are still retried after their last attempt, or were postponed. NamedErrors has a
	// hash of each error that was announced.
	Wave, Hold  FollowedFailures `json:",omitzero"`
	NamedErrors []string         `json:",omitempty"`

	// FailingCheck is set while most attempts fail, and only dead letters were announced. See failing.go.
	FailingCheck failingCheck `json:",omitempty"`

	MayHaveLost bool `json:",omitempty"` // the broker may have dropped messages during the incident
	HasLost     bool `json:",omitempty"` // it was seen to delete unread messages

	MayBeNormal bool   `json:",omitempty"` // the alarm is only about a wait, which a person could accept as normal
	Learnt      string `json:",omitempty"` // a sentence for its end, if serve has learnt to allow longer waits

	Told map[string]Told `json:",omitempty"` // what the log and each webhook have been sent, by receiver
}

// ID identifies the incident. Unlike Key, it differs from that of an earlier incident of the same subject.
func (e *Entry) ID() string { return fmt.Sprint(cmp.Or(e.FirstKey, e.Key), "/", e.Since.UnixMicro()) }

// AlarmLink is the link for the entry's notifications. If the alarm may cover several groups of one queue, it leads to
// that queue's page.
func (e *Entry) AlarmLink() string {
	if e.LeadsQueue && len(e.Sources) == 1 {
		return e.Sources[0].Link()
	}
	return e.Link
}

// wasAnnounced reports whether any receiver has got an alarm for the entry.
func (e *Entry) wasAnnounced() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(e.Told)), func(told Told) bool { return told.Event != "" })
}

// alarmKind is the kind that the entry's alarm has, or will have. It may differ from Kind, because a queue's state can
// change without a new alarm.
func (e *Entry) alarmKind() string {
	kind, _, _ := strings.Cut(e.Event, "/") // an event begins with its kind
	return kind
}
