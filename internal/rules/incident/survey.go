package incident

import (
	"errors"
	"net/url"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// Serve, the monitoring server, polls the brokers. These types carry the result of one poll, a [Survey], to packages
// queuestate and incident.

// Unknown stands for a number that a broker has not given.
const Unknown = -1

// Queue is what one poll has learnt about a source queue. Each number may be [Unknown].
type Queue struct {
	Source
	Ready, Consumers int64

	// Held counts the messages that are still retried after their last attempt, or that a handler has postponed. If
	// HeldIsGuess is true, they may all be ordinary retries.
	Held        int64
	HeldIsGuess bool

	// HeldFailed is the part of Held that has had its last attempt. It is nil if nobody has asked.
	HeldFailed *queues.FailedCount
	Hold       HoldDetail // from the same count as HeldFailed

	// DelayQueues are those in which its retries wait, if the broker lists its queues.
	DelayQueues []string

	// HidesInPlace says that its consumers keep an order, and that the broker does not count the messages that they have.
	HidesInPlace bool

	// Totals are the broker's counters, or nil if it gives none. They were read TotalsAge ago.
	Totals    *flow.Sample
	TotalsAge time.Duration

	Trouble Trouble       // why Ready is unknown; empty if the broker was not asked
	Error   string        // the broker's words for Trouble
	Every   time.Duration // the extra time between its polls, if one poll cannot ask all queues
	Guessed bool          // it may never have had a service that consumes it
	Ignored bool          // serve's configuration excludes it, but its consumers report
	MaxWait time.Duration // how long a message may wait, if serve's configuration says so
	Limits  *queues.Rules // such as its TTL and length limit; nil unless this poll has looked them up

	IsNew               bool // an earlier list of the broker's queues lacked it
	MayHoldDelayedTasks bool // its library, such as Celery, keeps a delayed task unacknowledged until due
	KeepsDeadLetters    bool // it is a dead-letter queue that belongs to no single watched queue
	HasOtherGroups      bool // other watched consumer groups read the same topic

	// Unrouted is a warning that retries of the queue could not return to it, or is empty.
	Unrouted string

	// Findings are the worst faults that the doctor (Holdfast's scan of a broker) has found in the queue. They raise no
	// alarm, and are stored for a command that has only serve's database.
	Findings []ShortFinding

	// The failure store fills in DeadLetters, from its own messages and from [Survey.Listings].
	DeadLetters DeadLetters
}

// HoldDetail describes a queue's held messages for its pages. It is stored, so it has nothing of their contents, and
// not their error either.
type HoldDetail struct {
	Messages int64 `json:",omitempty"` // as [Queue].Held, but 0 if that is unknown

	// Refused is how many of them a busy service has postponed. Those wait in a delay queue, from which nobody can
	// resume them.
	Refused int64 `json:",omitempty"`

	// Charge describes the side effect of reading them, such as a counted delivery, if that needs a person's consent.
	Charge string `json:",omitempty"`

	// These are about one of the oldest, and are zero if none was read.
	Since        time.Time `json:",omitzero"`  // when it began to fail
	Lap          int       `json:",omitempty"` // how often it has been held
	LapStartedAt time.Time `json:",omitzero"`
}

// ShortFinding is a finding of the doctor without its evidence and its remedy.
type ShortFinding struct{ ID, Severity, Subject, Summary string }

// DeadLetters counts a queue's failed messages, wherever they lie.
type DeadLetters struct {
	Counts   []LetterCount
	Complete bool // if not, the queue may have dead-letter queues that Counts lacks
	Replays  Replays
}

// Replays sums up the replays to a queue since its current run of new dead letters began. It is zero without such a run.
type Replays struct {
	Sent       int64
	Unreported int64     // the part of Sent that has had time to fail again, and on which no consumer has reported
	LastAt     time.Time // when the last replay ended

	// Inconclusive says that they show no repair: one may still fail, the last has failed, or some of the queue's messages
	// were discarded, edited or sent elsewhere.
	Inconclusive bool
}

// AreCounted reports whether the poll says anything about dead letters: it has a count, or knows that there is nothing
// to count.
func (d DeadLetters) AreCounted() bool { return d.Complete || len(d.Counts) > 0 }

// LetterCount counts a source queue's failed messages in one dead-letter queue, or in the failure store.
type LetterCount struct {
	Place    string // the dead-letter queue, or "" for the store
	Messages int64  // grows with each new one; in the store, it includes those that were dealt with
	Waiting  int64  // those that nobody has dealt with

	IsNew  bool // the dead-letter queue did not exist at the last count
	IsFull bool // it is at its length limit, so Messages no longer grows
	NoNews bool // growth raises no alarm: the new messages failed long ago, or their error is muted

	MayBeLive bool // only the queue's name suggests that its messages have failed
}

// Trouble says why a broker gives no numbers for a queue.
type Trouble string

// The values of [Trouble].
const (
	Unreachable Trouble = "unreachable"
	Missing     Trouble = "missing"
	Deleted     Trouble = "deleted"   // the queue is missing, and nobody expects it any more
	Refused     Trouble = "refused"   // for lack of permission, or a wrong configuration
	Uncounted   Trouble = "uncounted" // the broker cannot count messages
)

// TroubleOf classifies the error of a question about a queue.
func TroubleOf(err error) Trouble {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, broker.ErrMissing):
		return Missing
	case errors.Is(err, broker.ErrUnsupported):
		return Uncounted
	case errors.Is(err, broker.ErrPermission), errors.Is(err, broker.ErrConfig):
		return Refused
	}
	return Unreachable
}

// Numbers returns the backlog and the consumers from the result of a driver's Depth. Either may be [Unknown].
func Numbers(d broker.Depth, err error) (ready, consumers int64) {
	switch {
	case err != nil:
		return Unknown, Unknown
	case d.Blind: // the broker does not count consumers
		return int64(d.Messages + d.Blocked), Unknown
	}
	return int64(d.Messages + d.Blocked), int64(d.Consumers)
}

// SetDepth fills in the result of a driver's Depth.
func (q *Queue) SetDepth(d broker.Depth, err error) {
	q.Ready, q.Consumers = Numbers(d, err)
	q.HidesInPlace = d.KeepsOrder
	q.Trouble = TroubleOf(err)
	if err != nil {
		q.Error = err.Error()
	}
}

// Stalled reports whether the queue has messages and no consumer.
func (q Queue) Stalled() bool { return q.Consumers == 0 && q.Ready > 0 }

// FailureQueue is a queue with failed messages that the failure store does not take. Source is the queue in which they
// failed, and may be empty.
type FailureQueue = struct {
	Queue    string `json:"queue"`
	Source   string `json:"source,omitempty"`
	Messages int64  `json:"messages"`

	// MayBeLive says that only its name suggests failures, so its messages do not count as failed until they are read.
	MayBeLive bool `json:"may_be_live,omitempty"`
}

// Listing has a broker's dead-letter queues whose messages the failure store does not take.
type Listing struct {
	Broker   string
	Untaken  []FailureQueue // the empty ones too
	Complete bool           // if not, there may be others

	// Sources has the queues whose failures go to a dead-letter queue, by that queue, as far as the broker says.
	Sources map[string][]string

	// Full names the dead-letter queues that are at their length limit.
	Full []string

	// Refused has the queues that serve was told to take, and in which it has then found a message without a record of
	// a failure. They need not be among Untaken.
	Refused []string

	// OnlyWatched is true if serve only raises alarms, and is not meant to take any messages into a store.
	OnlyWatched bool
}

// ListingOf returns the listing for the result of a search for dead-letter queues. An error makes it incomplete.
func ListingOf[Q ~FailureQueue](brokerName string, untaken []Q, err error) Listing {
	l := Listing{Broker: brokerName, Complete: err == nil}
	for _, q := range untaken {
		l.Untaken = append(l.Untaken, FailureQueue(q))
	}
	return l
}

// Survey is the result of one poll of the brokers. It says nothing about the queues that it lacks.
type Survey struct {
	Queues   []Queue
	Listings []Listing

	// Findings has the doctor's findings by broker, for each broker on which its last run has succeeded.
	Findings map[string][]DoctorFinding

	// Unreachable says of each broker whether serve has lost it. It is empty in a survey that is not serve's.
	Unreachable map[string]bool

	// Hosts has what people are to see in place of a broker's name, such as its host.
	Hosts map[string]string
}

// DoctorFinding is a fault that the doctor has found, with what the list of incidents needs to know of it.
type DoctorFinding struct {
	ID, Subject string
	Queue       string // empty if the subject is no queue
	Summary     string
	Acute       bool // work has stopped or is being lost; other findings are not announced
	OfState     bool // the state of a watched queue shows the same problem
	OfSlowness  bool // it says only that the consumers are absent or slow, which a [Restraint] explains
}

// key is BROKER/QUEUE. With an empty Queue, it is a prefix of the keys of all queues of the broker.
func (s Source) key() string { return url.PathEscape(s.Broker) + "/" + s.Queue }

// Link leads to the queue's page, from the top of the console.
func (s Source) Link() string {
	return "queue?" + url.Values{"broker": {s.Broker}, "queue": {s.Queue}}.Encode()
}
