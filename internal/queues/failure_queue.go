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
	RoleDead   Role = "dead"   // the broker or another library did
	RoleStrays Role = "strays" // they are copies whose queue is gone
	RoleHold   Role = "hold"   // they go back when the hold ends
	RoleRetry  Role = "retry"  // they go back when their delay ends
)

// Returns reports whether such messages go back to their queue by themselves.
func (r Role) Returns() bool { return r == RoleHold || r == RoleRetry }

// Evidence is the reason to believe that a queue has failed messages. A greater value outranks a smaller one.
type Evidence uint8

// The kinds of evidence.
const (
	EvidenceNone   Evidence = iota // somebody has asked for the queue, and nothing else is known
	EvidenceName                   // it is named like a dead-letter queue, as a queue of payment.failed events also is
	EvidenceStated                 // a person has said so, with --from or unchecked_dead_letters
	EvidenceRoute                  // the broker sends dead letters there
	EvidenceOurs                   // Holdfast has declared it
)

// NeedsRecord reports whether a message counts as failed only if it has a record of a failure.
func (e Evidence) NeedsRecord() bool { return e <= EvidenceName }

// FailureQueue is a queue in which failed messages wait, or may wait.
type FailureQueue struct {
	// Broker and Name identify it. Broker is the name in serve's configuration, and empty for a command's only broker.
	Broker string
	Name   string

	Role     Role
	Evidence Evidence

	// Sources are the queues whose failures go there, as far as they are known.
	Sources []string

	// CopiesOf has the sources whose dead letters it only gets beside their own dead-letter queue, each with that queue.
	// It is only known on RabbitMQ.
	CopiesOf map[string]string

	// Twins has, by source, the other queues into which an exchange puts some of the same dead letters. It is only known on
	// RabbitMQ.
	Twins map[string][]string

	// Namespace is that of the consumers that park there. It is only known on RabbitMQ.
	Namespace string

	// Shared is true if only its messages say whose they are. One that does not say may be another team's.
	Shared bool

	// Conventional is true if nobody would give its name to a work queue, as with orders.dlq.
	Conventional bool

	// Live tells people why it seems to be a work queue, or is empty.
	Live string

	// Unexplained says that it has messages, and neither a role nor any sign of a service.
	Unexplained bool

	// InUse tells people why nothing may empty it for good, although its messages have failed, or is empty.
	InUse string

	// Forwards says that its messages go on to another queue when they expire, so they may be waiting retries.
	Forwards bool

	// Messages is how many the broker listed some seconds ago, and Unacked how many of those a client held. Both mean
	// nothing unless Counted is true.
	Messages int
	Unacked  int
	Counted  bool

	// Delayed is how many of a work queue's Messages wait for the broker's own delayed retry. A depth leaves them out.
	Delayed int

	// RetryDelay is how long the retries of a service without Holdfast wait in it. It is only known on RabbitMQ.
	RetryDelay time.Duration

	// DelaysFor is the queue to which its messages go on after a delay, if nothing says whether they are retries or were
	// scheduled by a producer.
	DelaysFor string

	// Overdue is how many of Messages have expired, but have not reached their next queue. A depth leaves them out.
	Overdue int

	// Removals says when the broker removes messages from it, and is empty for never.
	Removals string

	// Full says that it is at its length limit, so its count hides new messages.
	Full bool
}

// OnlySource returns "" unless the failures of exactly one queue are known to go there.
func (q FailureQueue) OnlySource() string {
	if len(q.Sources) != 1 {
		return ""
	}
	return q.Sources[0]
}

// IsOwnOf reports whether q is named after source, and none of its Sources is another queue. That is only a part of the rule
// for letters that do not say where they failed: see contents.DeadLetters.
func (q FailureQueue) IsOwnOf(source string) bool {
	topic, _, _ := strings.Cut(source, "/")
	named := queuename.NamedAfter(q.Name, source) || queuename.NamedAfter(q.Name, topic)
	hasOthers := slices.ContainsFunc(q.Sources, func(other string) bool { return other != source && other != topic })
	isExclusive := !q.Shared && !hasOthers
	return q.Role == RoleDead && named && isExclusive
}

// Doubtful reports whether it may just as well have live work.
func (q FailureQueue) Doubtful() bool { return q.Evidence.NeedsRecord() && !q.Conventional }

// ReadKind is what this says about the cost of a read.
func (q FailureQueue) ReadKind() readcost.Kind {
	switch {
	case q.Evidence == EvidenceOurs:
		return readcost.OwnQueue
	case q.Role == RoleDead && !q.Doubtful():
		return readcost.DeadLetters
	}
	return readcost.AnyQueue
}

// Chosen returns q as a queue that a person has picked. That confirms a conventional name, but no doubtful one.
func (q FailureQueue) Chosen() FailureQueue {
	if q.Conventional && q.Live == "" {
		q.Evidence = max(q.Evidence, EvidenceStated)
	}
	return q
}
