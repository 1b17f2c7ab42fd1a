package queues

import (
	"slices"
	"strings"
)

// Kind is what a move does with its messages.
type Kind uint8

// The kinds.
const (
	Replay   Kind = iota + 1 // sends fresh copies to work: also edited ones, and those that were set aside
	Resume                   // ends a hold
	Import                   // puts exported messages into a failure queue. Into any other queue, that is a Replay
	GiveBack                 // returns stored messages to their failure queue
	Discard                  // removes them
	Ingest                   // takes them into a failure store, or into its temporary copy
	Park                     // takes them from a blocked consumer into its parked queue
)

// toWork reports whether a service should process the copies.
func (k Kind) toWork() bool { return k == Replay || k == Resume }

// Move is what somebody wants to do with the messages for one target.
type Move struct {
	Kind Kind

	// Count is how many messages it has. Size is their mean size in bytes, or 0 if that is not known yet.
	Count, Size int64

	Paced   bool // it has a rate
	Expires bool // its copies keep an expiration
	Ours    bool // a consumer of Holdfast has had these messages from the target

	// Origins is only filled if a person has chosen the target.
	Origins Origins

	// Of the copies that were Sent so far, FailedAgain were found in a failure queue. Those queues have grown by about
	// NewFailures, which may have another cause.
	Sent, FailedAgain, NewFailures int64

	// Message is the one whose turn it is. It is zero in a check of the whole move.
	Message Message

	// Accepted are the risks that a person has accepted by their codes.
	Accepted []Code
}

// Message has the facts about one message. The zero value has no risk.
type Message struct {
	// Unrecorded says that it has no record of a failure.
	Unrecorded bool

	// Inferred says that the broker does not confirm its failure.
	Inferred bool

	// Secret says that it matches sensitive_keys.
	Secret bool

	// Origins are the queues in which it may have failed: one, or all to which its recorded route leads.
	Origins []string

	// StuckCounter names a library whose count of retries a copy would keep.
	StuckCounter string

	// Dropped names the properties that a copy would lack. LeftInWrapper names fields that only look like properties.
	Dropped, LeftInWrapper []string

	// Superseded says that the target is compacted, and has a newer value or a tombstone for its key.
	Superseded bool

	// Unreachable says why no copy of it would reach the target, and what to do instead.
	Unreachable string

	// NoDeadLetterRoute says that the target's dead-letter exchange routes the key of its copy nowhere.
	NoDeadLetterRoute bool

	// ReadBy names another consumer group that has read past it in its dead-letter topic. That is also RedrivenBy if its
	// source has the record a second time. Otherwise SourceSearch tells people how the search has ended.
	ReadBy, RedrivenBy, SourceSearch string

	// Rehashed says that a partitioner which nobody has chosen decides on the partition of its copy.
	Rehashed bool

	// Growth is how many bytes an edit adds to its copy.
	Growth int64

	// Capacities are the limits that depend on the route of its copy.
	Capacities []Capacity

	// Oversized says why the broker would reject its copy for its size. That loses nothing, so only a dry run refuses it.
	Oversized string

	// Headrooms are the limits at which the broker may reject its copy.
	Headrooms []Headroom

	// AlsoIn are the other queues that got a copy of the same original. That copy was sent from SentFrom, or has left
	// GoneFrom, which is its source's own dead-letter queue. AbsentFrom lacks it too, but may never have had it.
	AlsoIn                         []string
	SentFrom, GoneFrom, AbsentFrom string

	// Republisher is a library that would publish its retries to an exchange of Holdfast.
	Republisher string

	LargeHeaders   bool
	OtherNamespace string
}

// Headroom is a limit at which a broker rejects copies, where no count shows whether a move reaches it.
type Headroom struct {
	// Queue and Limit identify it, in words for people.
	Queue, Limit string

	// Copies is how many are sure to fit.
	Copies int64
}

// Origins sums up where the messages of a move have failed. Plans keep it as JSON.
type Origins struct {
	// Seen has some of the queues, sorted. Common has those from which every message may have come.
	Seen, Common []string `json:",omitempty"`
}

// maxOrigins bounds [Origins].Seen, because producers can make origins up.
const maxOrigins = 10

// Add adds a message that failed in one of these queues, and whose copy goes to target.
func (o *Origins) Add(queues []string, target string) {
	if len(queues) == 0 {
		return
	}
	if topic, _, _ := strings.Cut(queues[0], "/"); topic == target { // a topic leads to each of its groups
		queues = []string{target}
	}
	if len(o.Seen) == 0 {
		o.Common = slices.Clone(queues)
	}
	o.Common = slices.DeleteFunc(o.Common, func(q string) bool { return !slices.Contains(queues, q) })
	for _, q := range queues {
		if i, there := slices.BinarySearch(o.Seen, q); !there && len(o.Seen) < maxOrigins {
			o.Seen = slices.Insert(o.Seen, i, q)
		}
	}
}

func (o *Origins) mixed() bool { return len(o.Seen) > 0 && len(o.Common) == 0 }
