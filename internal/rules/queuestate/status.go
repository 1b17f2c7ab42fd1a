package queuestate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/consumer/report"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// State is how a queue does, in one word.
type State string

// The states.
const (
	Failing       State = "failing" // such as when most attempts fail, or messages are dead-lettered or held
	Stuck         State = "stuck"   // messages wait, and none leaves
	NoConsumer    State = "no_consumer"
	Paused        State = "paused"         // by an operator
	FallingBehind State = "falling_behind" // messages are finished, but too late
	Unknown       State = "unknown"        // numbers are missing, or work waits and nothing shows yet whether it succeeds
	Flowing       State = "flowing"        // messages succeed
	Idle          State = "idle"           // nothing waits anywhere
)

// worstFirst orders lists of queues. Which state a queue gets is decided by [stateRules.firstThatApplies], whose order
// differs. "A queue's state" in docs/dev/design.md lists the steps for a new state.
var worstFirst = []State{Failing, Stuck, NoConsumer, Paused, FallingBehind, Unknown, Flowing, Idle}

// Rank is lower for a worse state.
func (s State) Rank() int { return slices.Index(worstFirst, s) }

// Well reports whether nothing is wrong, on fresh evidence.
func (s State) Well() bool { return s == Flowing || s == Idle }

// Label is the state for people.
func (s State) Label() string { return strings.ReplaceAll(string(s), "_", " ") }

// mutableStates returns the states whose alarms a person may mute, because they are normal for some services.
func mutableStates() []State { return []State{NoConsumer, Stuck, FallingBehind} }

// Status is a queue as people see it, in the console, the commands and the JSON API. A count is -1 if it is not known.
type Status struct {
	incident.Source
	Team string `json:"team,omitempty"`

	State    State     `json:"state"`
	Since    time.Time `json:"since,omitzero"`
	Reason   string    `json:"reason"`
	Muted    bool      `json:"muted,omitempty"`     // the state raises no alarm
	BrakedBy string    `json:"braked_by,omitempty"` // the group of errors for which a consumer has paused itself
	Warnings []string  `json:"warnings,omitempty"`

	// Remark is Reason without the figures that a list of queues has in its columns. It is empty if Reason says no
	// more.
	Remark string `json:"-"`

	// Due is true while the state is an incident. Until then, it may be normal for the queue.
	Due     bool   `json:"due"`
	Advice  string `json:"advice,omitempty"`
	TakenBy string `json:"taken_by,omitempty"` // the person who looks after the incident
	Watched bool   `json:"watched"`            // false if a person or the configuration has excluded the queue

	// WaitSeconds is how long the oldest unfinished message has waited. RecentWaits has its peak in each of the last 60
	// minutes. The queue is late once the wait reaches MaxWaitSeconds.
	WaitSeconds    int64       `json:"wait_seconds"`
	RecentWaits    []int64     `json:"recent_waits,omitempty"`
	MaxWaitSeconds int64       `json:"max_wait_seconds"`
	MaxWaitOrigin  LimitOrigin `json:"max_wait_origin"`
	Acceptable     bool        `json:"acceptable,omitempty"` // a person can accept the wait of the last alarm as normal

	// LearntWaitSeconds is set if the max wait was raised, because waits of that length have ended twice without help.
	LearntWaitSeconds int64 `json:"learnt_wait_seconds,omitempty"`

	// SuggestedMaxWaitSeconds is the max wait that accepting would set.
	SuggestedMaxWaitSeconds int64 `json:"suggested_max_wait_seconds,omitempty"`

	// FailedCount is the total of the queue's failed messages. Package contents adds it up from FailedParts.
	queues.FailedCount
	FailedParts FailedParts `json:"-"`
	Postponed   int64       `json:"postponed,omitempty"` // the part of Held that a handler has postponed

	// HeldInPlace is the part of that total which consumers hold in its place, ahead of the rest of its key. No list has
	// these messages. Those on Kafka count as in the hold instead.
	HeldInPlace queues.FailedCount `json:"held_in_place,omitzero"`

	// Unnamed are dead letters that may have failed in this queue too, but nothing proves it. The total leaves them
	// out, and so does a replay.
	Unnamed []queues.UnnamedLetters `json:"unnamed,omitempty"`

	// Holding says that the messages in Held are the reason of the state.
	Holding bool                `json:"-"`
	Hold    incident.HoldDetail `json:"-"`

	// AnsweredAt is when its broker last gave numbers. Trouble is the broker's error, if it has given none since.
	AnsweredAt time.Time `json:"-"`
	Trouble    string    `json:"-"`

	DeadLetters      int64    `json:"dead_letters,omitempty"` // those in DeadLetterQueues and in the failure store
	DeadLetterQueues []string `json:"dead_letter_queues,omitempty"`
	NewDeadLetters   bool     `json:"new_dead_letters,omitempty"`   // new ones are the reason of the state
	UsualDeadLetters int64    `json:"usual_dead_letters,omitempty"` // so many in five minutes raise no alarm

	// Acknowledged says that DonePerMinute and LastSuccess are about acknowledgements. Those prove no success, because
	// a library may also acknowledge a failed message that it has published again.
	Acknowledged     bool  `json:"acknowledged,omitempty"`
	ArrivedPerMinute int64 `json:"arrived_per_minute"`

	Backlog         int64     `json:"backlog"`
	Ready           int64     `json:"-"`                    // the part of Backlog that no consumer has
	BehindKey       int64     `json:"behind_key,omitempty"` // wait for a failed message of their key, and are not in Backlog
	Retrying        int64     `json:"retrying"`
	Held            int64     `json:"held"` // still retried after their last attempt, or postponed by a handler
	Consumers       int64     `json:"consumers"`
	DonePerMinute   int64     `json:"done_per_minute"`
	FailedPerMinute int64     `json:"failed_per_minute"`
	LastSuccess     time.Time `json:"last_success,omitzero"`
	EmptyInSeconds  int64     `json:"empty_in_seconds,omitempty"` // only while the backlog shrinks

	Control Control `json:"control,omitzero"`

	// These are about replicas, which are the consumers that send reports to serve, the monitoring server.
	Reporting int      `json:"reporting"`
	Confirmed int      `json:"confirmed"`        // those of Reporting that have applied the current Control
	Silent    int      `json:"silent,omitempty"` // those that no longer report, and have announced no stop
	Releases  []string `json:"releases,omitempty"`
	Causes    []Cause  `json:"causes,omitempty"` // their most frequent errors
}

// LimitOrigin says where a queue's max wait comes from.
type LimitOrigin string

// The origins. A later one outranks an earlier one.
const (
	Learnt    LimitOrigin = "learnt" // nobody has set it
	SetInFile LimitOrigin = "file"   // in serve's configuration
	SetOnPage LimitOrigin = "page"   // by an operator, as on the queue's page in the console
)

// Wait is WaitSeconds as a duration.
func (s Status) Wait() time.Duration { return time.Duration(s.WaitSeconds) * time.Second }

func (s Status) backlogText() string { return textfmt.Amount(s.Backlog, "message") }

// oldestWaitSentence is to be appended to a reason. It is empty if no wait is known.
func (s Status) oldestWaitSentence() string {
	if s.WaitSeconds <= 0 {
		return ""
	}
	return ". The oldest has waited " + formatWait(s.Wait())
}

// MaxWait is MaxWaitSeconds as a duration.
func (s Status) MaxWait() time.Duration { return time.Duration(s.MaxWaitSeconds) * time.Second }

// WhyMaxWait explains a max wait that was raised because long waits came again. Otherwise it is empty.
func (s Status) WhyMaxWait() string {
	if s.LearntWaitSeconds == 0 {
		return ""
	}
	return fmt.Sprintf("raised to %s, because long waits ended twice by themselves", formatWait(s.MaxWait()))
}

// SuggestedMaxWait is SuggestedMaxWaitSeconds as a duration.
func (s Status) SuggestedMaxWait() time.Duration {
	return time.Duration(s.SuggestedMaxWaitSeconds) * time.Second
}

// DoneLabel is the word for the messages in DonePerMinute. It calls them done only if their success is known.
func (s Status) DoneLabel() string {
	if s.Acknowledged {
		return "acknowledged"
	}
	return "done"
}

// EmptyIn is EmptyInSeconds as a duration.
func (s Status) EmptyIn() time.Duration { return time.Duration(s.EmptyInSeconds) * time.Second }

// Confirmation says how many replicas have applied the current Control. A consumer whose reports serve does not get or
// keep may obey or not, so the text claims nothing about it.
func (s Status) Confirmation() string {
	if s.Reporting+s.Silent == 0 {
		const unconfirmed = "Not confirmed, because no replica is known to serve"
		if s.Control.Paused() {
			return unconfirmed + "; a consumer of another local user may obey the pause all the same, and then logs that"
		}
		return unconfirmed
	}
	return fmt.Sprintf("Confirmed by %d of %s known to serve; any other consumer is not counted", s.Confirmed, textfmt.Count(s.Reporting+s.Silent, "replica"))
}

// Cause counts the recent failures of one group of similar errors, as the consumers report them. Reports have no error
// text, so Title is empty until the failure store has one of the queue's messages in that group.
type Cause struct {
	report.Cause
	Title string `json:"title,omitempty"`
}

// Name is the title of the error, or else its type or its group's id.
func (c Cause) Name() string { return cmp.Or(c.Title, c.Type, "group "+c.Group) }
