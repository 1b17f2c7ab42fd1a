// Package flow has what a broker shows of the movement of a queue's messages. A [Sample] is its numbers at one moment, and
// a [Watch] is the samples of some seconds. Nothing here draws a conclusion: package queuestate does that, for everybody.
package flow

import (
	"time"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// Sample is a broker's numbers for one queue. For the running totals, only the difference between two samples means
// something. A number that the broker may not give is an [optional.Count], or has a flag. Any other field counts only what
// the broker shows, so its 0 proves nothing. Serve stores samples as JSON.
type Sample struct {
	TakenAt time.Time `json:"-"` // set by a watch

	// If Ready is absent, a depth must supply it and Consumers. IsOnlyDepth says that the sample has nothing else.
	Ready       optional.Count `json:"-"`
	Consumers   optional.Count `json:"-"`
	IsOnlyDepth bool           `json:"-"`
	Partitions  []Partition    `json:"-"`

	// HasNoReader says that the name is that of a stream without any consumer. Ready then counts all that it stores.
	HasNoReader bool `json:"-"`

	// Finished counts acknowledgements, but a consumer may also acknowledge a message that has failed. Repeats and
	// Copies count such failures: by the repeated deliveries, and by the copies that were published of failed messages.
	Finished optional.Count `json:",omitzero"`
	Repeats  int64          `json:",omitempty"`
	Copies   int64          `json:",omitempty"`

	// Mark is any number that changes if, and only if, a message is acknowledged. It is for a broker on which Finished
	// is absent, or an estimate.
	Mark optional.Count `json:",omitzero"`

	// Delivered and Redelivered show the messages that a consumer rejects instead of acknowledging them.
	Delivered   int64 `json:",omitempty"`
	Redelivered int64 `json:",omitempty"`

	// These are gauges. Unsettled counts the messages that consumers have and have not acknowledged. DelayedOrHeld
	// counts the copies that wait for another attempt outside the source, in Holdfast's delay queues or its hold queue.
	// Scheduled messages are not ready yet, because their sender or the queue delays them.
	Unsettled     int64 `json:",omitempty"`
	DelayedOrHeld int64 `json:"Aside,omitempty"`
	Scheduled     int64 `json:",omitempty"`

	// ReadyHasUnsettled says that the messages which consumers have may count in Ready, as in the lag of a log.
	ReadyHasUnsettled bool `json:",omitempty"`

	// Repeating is how many of the Unsettled messages were delivered before, and Rounds how often in all, at least.
	Repeating int64 `json:",omitempty"`
	Rounds    int64 `json:",omitempty"`

	// KeepsOrder says that failed messages wait among the Unsettled ones, where no reader can see them.
	KeepsOrder bool `json:",omitempty"`

	// BehindKey is how many messages wait in the source for a failed one of their key. They are no backlog, so Ready
	// leaves them out, although a depth has them. The failed ones count in DelayedOrHeld.
	BehindKey int64 `json:",omitempty"`

	// Published counts what was sent to the source, and Delayed what was sent to other libraries' delay queues for it.
	// Those may be retries, or a producer's scheduled messages. Retrying is how many wait in queues that are known to
	// be for retries, or for the source's own delayed retry.
	Published int64 `json:",omitempty"`
	Delayed   int64 `json:",omitempty"`
	Retrying  int64 `json:",omitempty"`

	// Overdue is how many retries should have returned by now.
	Overdue int64 `json:",omitempty"`

	// FirstAttempts says that Finished leaves out retries, which are copies of their messages. Back then counts them.
	FirstAttempts bool       `json:",omitempty"`
	Back          BackTotals `json:",omitzero"`

	// Recent counts the failures that a broker announces without counting them. It may be nil.
	Recent func(within time.Duration) (repeated, abandoned int64) `json:"-"`

	Clients Clients `json:",omitzero"`
	Setup   Setup   `json:",omitzero"`
	Past    Past    `json:"-"`

	// Warning says which of these numbers cannot be had, and why.
	Warning string `json:",omitempty"`
}

// HasWork reports whether messages wait anywhere.
func (s *Sample) HasWork() bool {
	return s.Ready.Or(0)+s.Unsettled+s.DelayedOrHeld+s.Retrying+s.BehindKey > 0
}

// Clients counts what the broker knows of a queue's consumers.
type Clients struct {
	Requests optional.Count `json:",omitzero"`  // open requests for messages
	Active   optional.Count `json:",omitzero"`  // the consumers that are not on standby
	Unlisted bool           `json:",omitempty"` // there may be one that Consumers does not count

	// Elsewhere is how many unsettled messages they have from other queues, if all that have any share their channels.
	Elsewhere int64 `json:",omitempty"`

	// Unheard is how many unsettled messages are on connections that have no heartbeats, and send nothing.
	Unheard int64 `json:",omitempty"`

	// IDs identify the present ones, if the broker lists them.
	IDs []string `json:"-"`
}

// Setup has the few settings without which the numbers cannot be understood, under the broker's own names.
type Setup struct {
	// Limit is how many unsettled messages the consumers may have together, and 0 if there is no limit. If it is shared,
	// more consumers do not raise it.
	Limit         optional.Count `json:",omitzero"`
	LimitName     string         `json:",omitempty"`
	LimitIsShared bool           `json:",omitempty"`

	// A message that stays unsettled for Timeout is delivered again. It has no name if the broker has no such setting.
	Timeout     time.Duration `json:",omitempty"`
	TimeoutName string        `json:",omitempty"`

	MaxDeliveries int64         `json:",omitempty"` // after so many, the broker gives a message up
	RetryDelay    time.Duration `json:",omitempty"` // the shortest for which the broker itself delays a bounded retry
	Retention     time.Duration `json:",omitempty"` // after which it deletes a waiting message
	Expires       time.Duration `json:",omitempty"` // after so long without a consumer, it deletes the queue

	IsSingleActive bool `json:",omitempty"` // it delivers to one consumer at a time
}

// Past is what the broker remembers of the time before a sample. It makes a short watch surer, and is not stored, because
// serve has its own memory. Zero is unknown.
type Past struct {
	SinceFinished time.Duration // since a message was last acknowledged, or else since the consumers came
	OldestAge     time.Duration // how long the oldest unfinished message has waited, at least
	GrowingFor    time.Duration

	// LongestPause is the longest earlier time, in seconds, in which messages waited and none was finished.
	LongestPause optional.Count

	// Rejected is a lower bound on the messages that the present consumers have rejected for good.
	Rejected int64
}

// BackTotals are the counters of a second consumer of a source. It delivers the retries that are due, but also replays,
// and work that was published to the queue's name. The broker cannot tell those apart.
type BackTotals struct {
	Finished optional.Count `json:",omitzero"`
	AckFloor uint64         `json:",omitempty"` // the position up to which all are acknowledged

	// Unfinished is how many it has yet to finish. AreRetries says that the first and the last of those have failed before.
	Unfinished int64 `json:",omitempty"`
	AreRetries bool  `json:",omitempty"`

	// FailedAfter counts the messages beyond an earlier AckFloor that have failed, and wait for another attempt. It may
	// be nil.
	FailedAfter func(ackFloor uint64) int64 `json:"-"`
}

// Partition is a part of a source that can stand still by itself.
type Partition struct {
	Name    string
	Owner   string // the member that has it, by the name that it gives itself; empty if that is not known
	Backlog int64  // its unfinished messages, without the failed ones that wait in place, and those behind them
	Blocked int64  // those of them that wait behind an open transaction
	End     int64  // the offset of its next message
	Deleted int64  // the offsets that the broker has deleted, from the group's commit on

	BehindKey int64 // see [Sample]
	IsFull    bool  // blocked keys fill its ledger, so that its backlog cannot run

	// Offset is that of the first message of Backlog, and Finished counts those that are done. Both are absent without
	// a commit.
	Offset, Finished optional.Count

	Age time.Duration // of the message at Offset; 0 if it was not read
}
