package queues

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// This file has the input of [Check]: the facts about a move, and about its current message. A move takes failed
// messages from where they wait. Most kinds publish a copy of each to a target queue, and then remove the original.

// Kind is what a move does with its messages.
type Kind uint8

// The kinds.
const (
	Replay   Kind = iota + 1 // sends failed messages to a work queue, with all their attempts. They may be edited
	Resume                   // sends messages from a hold queue back to their work queue before they are due
	Import                   // puts exported messages into a failure queue. An import into any other queue is a Replay
	GiveBack                 // returns messages from the failure store (a database) to their failure queue
	Discard                  // removes messages
	Ingest                   // takes messages into a failure store, or into a temporary database that mirrors the queue
	Park                     // moves the messages that block a consumer from its work queue into its parked queue
)

// feedsService reports whether a service should process the copies.
func (k Kind) feedsService() bool { return k == Replay || k == Resume }

// Move is what somebody wants to do with the messages for one target.
type Move struct {
	Kind Kind

	// Count is how many messages are to move. Size is their mean size in bytes, or 0 if that is not known yet.
	Count, Size int64

	Paced   bool // the move has a rate limit, so a running service can make room meanwhile
	Expires bool // its copies keep an expiration
	Ours    bool // a Holdfast consumer of the target has had these messages, so the target's service uses Holdfast

	// Origins says where the messages have failed. It is only filled if a person has chosen the target, since each
	// message otherwise returns to its own queue.
	Origins Origins

	// Sent is how many copies were sent so far, and FailedAgain how many of those were found in a failure queue.
	// NewFailures is about how much the target's failure queues have grown meanwhile, which may have another cause.
	Sent, FailedAgain, NewFailures int64

	// Message has the facts about the message that is to move next. It is zero in a check of the whole move.
	Message Message

	// Accepted are the risks that a person has accepted by their codes.
	Accepted []Code
}

// Message has the facts about one message. The zero value has no risk. Some facts come from the message itself, and
// others from a driver's [InspectFunc].
type Message struct {
	// Unrecorded says that the message has no record of a failure, such as the header x-death.
	Unrecorded bool

	// Inferred says that the driver has only deduced its failure, so it may have succeeded. That happens on JetStream.
	Inferred bool

	// Secret says that it matches the setting sensitive_keys, which marks messages that must not be replayed.
	Secret bool

	// Origins are the queues in which it may have failed: one, or all to which its recorded route leads.
	Origins []string

	// StuckCounter names a library whose count of retries cannot be reset in a copy. That library would drop the copy
	// if it fails again.
	StuckCounter string

	// Untransformed says that it has not passed the transforms of its target, a Pub/Sub subscription, and that its copy
	// would not either.
	Untransformed bool

	// Dropped names the properties that a copy would lack.
	//
	// Some libraries wrap a dead letter in a document of their own, and a replay sends only the payload. LeftInWrapper
	// names the wrapper's fields that only look like properties, and are not sent.
	Dropped, LeftInWrapper []string

	// Superseded says that the target is compacted, and has a newer value or a tombstone for its key.
	Superseded bool

	// Passed tells people that later messages of its key have passed it since it was parked, or why that is not known.
	// The caller of an [InspectFunc] sets FailedBehind if the message comes from the failure store.
	Passed       string
	FailedBehind FailedBehindFunc

	// Unknown says why Superseded could not be checked. Its copy may go to a topic that the check of the target has not
	// covered, as if it returns to its origin.
	Unknown string

	// Unreachable tells people why no copy of it would reach the target, and what to do instead.
	Unreachable string

	// NoDeadLetterRoute says that the target's dead-letter exchange routes the key of its copy nowhere.
	NoDeadLetterRoute bool

	// On Kafka, another tool may have sent the message again already. ReadBy names a consumer group that has read past
	// it in its dead-letter topic. The driver then searches the source topic for a later, equal record. If it finds
	// one, RedrivenBy names that group too. Otherwise SourceSearch tells people how the search has ended.
	ReadBy, RedrivenBy, SourceSearch string

	// Rehashed says that Kafka's default partitioner chooses the partition of its copy. The topic's producers may hash
	// keys differently, and the copy would then be apart from the other records of its key.
	Rehashed bool

	// Growth is how many bytes an edit adds to its copy.
	Growth int64

	// Capacities are the limits that depend on the route of its copy, such as those of a JetStream stream.
	Capacities []Capacity

	// Oversized says why the broker would reject its copy for its size. That loses nothing, so only a dry run refuses
	// it.
	Oversized string

	// Headrooms are the limits at which the broker may reject its copy.
	Headrooms []Headroom

	// One failure can leave equal dead letters in several queues, and only one of them should be replayed. AlsoIn are
	// the other queues to which the broker routes this dead letter. The next fields each name a queue, or are empty:
	//   - SentFrom: an equal dead letter from that queue is part of a replay already.
	//   - GoneFrom: the source's own dead-letter queue no longer has it, so it may have been replayed.
	//   - AbsentFrom: one of AlsoIn lacks it, but may never have had it.
	AlsoIn                         []string
	SentFrom, GoneFrom, AbsentFrom string

	// Republisher names a library that retries a message by publishing it to the exchange that its delivery shows. For
	// a copy, that is an exchange of Holdfast, so the library needs permission to write there.
	Republisher string

	LargeHeaders   bool   // the driver may have to cut some headers of its copy short
	OtherNamespace string // the consumer that parked it uses this other prefix for its names on the broker
}

// FailedBehindFunc reports whether the failure store has a later record that will not run before the checked one.
type FailedBehindFunc func(later dlqformat.KafkaSource) (bool, error)

// Headroom is a limit at which a broker rejects copies, and for which nothing shows exactly how many will fit. Unlike a
// [Capacity], it only leads to a warning.
type Headroom struct {
	// Queue and Limit identify the limit, in words for people.
	Queue, Limit string

	// Copies is how many are sure to fit.
	Copies int64
}

// Origins sums up where the messages of a move have failed, so that the messages of different queues are not sent to
// one queue by mistake. The failure store keeps it as JSON.
type Origins struct {
	// Seen has up to maxOrigins of the queues, sorted. Common has those from which every message may have come.
	Seen, Common []string `json:",omitempty"`
}

// maxOrigins bounds [Origins].Seen, because a producer can forge any number of origins in its headers.
const maxOrigins = 10

// Add adds a message that failed in one of these queues, and whose copy goes to target.
func (o *Origins) Add(queues []string, target string) {
	if len(queues) == 0 {
		return
	}
	if topic, _, _ := strings.Cut(queues[0], "/"); topic == target {
		// The message failed in TOPIC/GROUP, and its copy goes to TOPIC. That reaches every group, so they count as
		// one.
		queues = []string{target}
	}
	if len(o.Seen) == 0 { // this is the first message
		o.Common = slices.Clone(queues)
	}
	o.Common = slices.DeleteFunc(o.Common, func(q string) bool { return !slices.Contains(queues, q) })
	for _, q := range queues {
		if i, there := slices.BinarySearch(o.Seen, q); !there && len(o.Seen) < maxOrigins {
			o.Seen = slices.Insert(o.Seen, i, q)
		}
	}
}

// mixed reports whether there is no single queue in which all the messages may have failed.
func (o *Origins) haveNoCommonQueue() bool { return len(o.Seen) > 0 && len(o.Common) == 0 }
