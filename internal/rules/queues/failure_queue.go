package queues

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
)

// Role says why messages wait in a failure queue.
type Role string

// The roles. JSON output has these words.
const (
	RoleParked Role = "parked" // a Holdfast consumer gave up on them
	RoleDead   Role = "dead"   // the broker or another library gave up on them
	RoleStrays Role = "strays" // they are retries that found no way back to their work queue; see [Unrouted]
	RoleHold   Role = "hold"   // they wait for some minutes, as when their service seems to be broken, and then go back
	RoleRetry  Role = "retry"  // they wait between two attempts
)

// Returns reports whether such messages go back to their queue by themselves.
func (r Role) Returns() bool { return r == RoleHold || r == RoleRetry }

// Evidence is the reason to believe that a queue has failed messages. A greater value outranks a smaller one.
type Evidence uint8

// The kinds of evidence.
const (
	EvidenceNone   Evidence = iota // somebody has asked for the queue, and nothing else is known
	EvidenceName                   // it is named like a dead-letter queue, but so is the work queue payment.failed
	EvidenceStated                 // a person has said so, as with the flag --from or the setting unchecked_dead_letters
	EvidenceRoute                  // the broker sends dead letters there
	EvidenceOurs                   // Holdfast has declared it
)

// NeedsRecord reports whether the evidence is so weak that a message counts as failed only if it has a record of a
// failure itself, such as the header x-death.
func (e Evidence) NeedsRecord() bool { return e <= EvidenceName }

// FailureQueue describes a queue in which failed messages wait, or may wait. RabbitMQ's list of queues also describes
// work queues with it, which have no Role.
type FailureQueue struct {
	// Broker and Name identify the queue. Broker is the broker's name in the configuration of holdfast serve, and is
	// empty in a command, which has only one broker.
	Broker string
	Name   string

	Role     Role
	Evidence Evidence

	// Sources are the work queues whose failed messages go to this queue, as far as they are known.
	Sources []string

	// CopiesOf has the sources for which this queue is only an archive, because each of their dead letters also goes to
	// their own dead-letter queue. It maps such a source to that other queue. It is only known on RabbitMQ.
	CopiesOf map[string]string

	// Twins has, by source, the other queues into which an exchange puts some of the same dead letters. It is only
	// known on RabbitMQ.
	Twins map[string][]string

	// Namespace is the prefix of the exchange names of the Holdfast consumers that use this queue. It is only known on
	// RabbitMQ.
	Namespace string

	// Shared says that several sources may use this queue, so only each message shows where it has failed. A message
	// that does not show it may be another team's.
	Shared bool

	// Conventional says that the name clearly means failures, as with orders.dlq, or with orders_error if there is a
	// queue orders.
	Conventional bool

	// Live tells people why this seems to be a work queue, such as "a service consumes it", or is empty.
	Live string

	// Unexplained says that the queue has messages, but neither a Role nor any sign of a service that consumes it.
	Unexplained bool

	// InUse takes the place of Live if the messages are known to have failed. It tells people why somebody else seems
	// to use them, or is empty. Holdfast must not keep emptying such a queue into the failure store.
	InUse string

	// Forwards says that its messages go on to another queue when they expire, so they may be waiting retries.
	Forwards bool

	// Messages is the count from the broker's list, which is some seconds old. Unacked is how many of those a client
	// had received and not acknowledged. Both mean nothing unless Counted is true, as it is in RabbitMQ's list.
	Messages int
	Unacked  int
	Counted  bool

	// KeepsOrder says that a consumer's failed messages wait among the Unacked ones.
	KeepsOrder bool

	// Delayed is how many of a work queue's Messages wait for the broker's own delayed retry. A depth leaves them out.
	Delayed int

	// RetryDelay is how long the retries of a service without Holdfast wait in it. It is only known on RabbitMQ.
	RetryDelay time.Duration

	// DelaysFor is the queue to which this queue's messages go on after a delay. It is set only if nothing shows
	// whether they are retries, or were scheduled by a producer.
	DelaysFor string

	// Overdue is how many of Messages have expired, but have not reached their next queue. A depth leaves them out.
	Overdue int

	// Removals tells people when the broker removes messages from this queue, and is empty for never.
	Removals string

	// Full says that it is at its length limit, so its count hides new messages.
	Full bool
}

// OnlySource returns the work queue whose failed messages go to q, or "" if there are several, or none is known.
func (q FailureQueue) OnlySource() string {
	if len(q.Sources) != 1 {
		return ""
	}
	return q.Sources[0]
}

// IsOwnOf reports whether q is the dead-letter queue of source alone: it is named after source, and no other queue is
// known to use it. source may be TOPIC/GROUP. Dead letters in q that name no queue may then have failed in source;
// package contents has the whole rule for that.
func (q FailureQueue) IsOwnOf(source string) bool {
	topic, _, _ := strings.Cut(source, "/")
	named := queuename.NamedAfter(q.Name, source) || queuename.NamedAfter(q.Name, topic)
	hasOthers := slices.ContainsFunc(q.Sources, func(other string) bool { return other != source && other != topic })
	isExclusive := !q.Shared && !hasOthers
	return q.Role == RoleDead && named && isExclusive
}

// Doubtful reports whether q may just as well be a work queue, because at most an ambiguous name suggests failures.
func (q FailureQueue) Doubtful() bool { return q.Evidence.NeedsRecord() && !q.Conventional }

// ReadKind classifies q for package readcost, which decides whether browsing it is safe.
func (q FailureQueue) ReadKind() readcost.Kind {
	switch {
	case q.Evidence == EvidenceOurs:
		return readcost.OwnQueue
	case q.Role == RoleDead && !q.Doubtful():
		return readcost.DeadLetters
	}
	return readcost.AnyQueue
}

// Chosen returns q with the evidence that it has once a person has named it. Naming orders.dlq confirms that its
// messages have failed. Naming payment.failed does not, because that may be a work queue.
func (q FailureQueue) Chosen() FailureQueue {
	if q.Conventional && q.Live == "" {
		q.Evidence = max(q.Evidence, EvidenceStated)
	}
	return q
}
