package contents

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	// holdSampleSize is how many held messages are read to tell the failed ones from the postponed.
	holdSampleSize = 200

	// A hold is read again after holdSampleLifetime. While its count changes, that is after pausePerMessage for each
	// message of the last sample, so that a long outage causes little reading.
	holdSampleLifetime = time.Minute
	pausePerMessage    = holdSampleLifetime / holdSampleSize

	// maxHoldSampleAge is how long a sample stands in for a hold that cannot be read.
	maxHoldSampleAge = 5 * time.Minute
)

// HoldReading says which holds a count may read. It never reads one where that leaves a trace.
type HoldReading uint8

// The choices.
const (
	ReadUnbilled HoldReading = iota // not on SQS, which bills each request
	ReadOneIfBilled
)

// HoldCount says how to count the held messages of a queue.
type HoldCount struct {
	// Listed is the hold queue, with the numbers of RabbitMQ's management API if there are any. ListedAt is when those were
	// fetched, or zero for a moment ago.
	Listed   queues.FailureQueue
	ListedAt time.Time

	// QueueNames has the broker's queues, if they are known. Only they show another backoff schedule on RabbitMQ.
	QueueNames []string

	Reading HoldReading
}

// Held is the messages of a queue that wait for the end of an outage or a bug.
type Held struct {
	// Messages are those in the hold queue, and Refused. It may be [Uncounted].
	Messages int64

	// Refused wait for a turn in a delay queue. If IsGuess is true, all of Messages may be ordinary retries.
	Refused int64
	IsGuess bool

	// Failed counts those that are held after their last attempt.
	Failed queues.FailedCount

	Example *broker.Stored // one of the oldest, and a failed one if there is any; nil unless it could be read
	Charge  string         // what a read costs, if that needs consent
	Err     error          // of the question about the hold queue
}

// Held counts the held messages of a source, for a caller that asks again and again.
func (c *Counter) Held(ctx context.Context, source string, how HoldCount) Held {
	how.Listed.Name = c.Driver.HoldPlace(source)
	hold := c.countHold(ctx, how)
	h := Held{Messages: Uncounted, Failed: Failed(hold.Place(queues.RoleHold)), Example: hold.example, Err: hold.Err}
	if isAbsent(hold.Err) { // RabbitMQ also calls a queue missing while its node is down
		h.Failed = queues.FailedCount{}
		if how.Listed.Counted {
			h.Failed = queues.CountFailed(Uncounted)
		}
	}
	if hold.Err != nil || hold.Messages == Uncounted {
		return h
	}
	h.Charge = hold.charge
	found, err := c.refused.Find(ctx, c.Driver, source, how.QueueNames)
	h.Refused = found.Messages
	h.IsGuess = hold.Messages == 0 && found.IsGuess()
	h.Example = cmp.Or(h.Example, found.Example)
	h.Messages = int64(hold.Messages) + found.Messages
	if err != nil && h.Messages == 0 && !errors.Is(err, broker.ErrPermission) { // or no hold would ever be over
		h.Messages = Uncounted
	}
	return h
}

type countedHold struct {
	QueueCount
	example *broker.Stored
	charge  string
}

func (c *Counter) countHold(ctx context.Context, how HoldCount) countedHold {
	name := how.Listed.Name
	unlock, locked := c.Holds.TryLock(ctx, name)
	if !locked {
		return c.countDuringScan(ctx, name)
	}
	defer unlock()
	q, messages, err := c.depthOfHold(ctx, how)
	if err != nil {
		return countedHold{QueueCount: countForError(err)}
	}
	if messages != Uncounted {
		c.Holds.remember(name, func(m *holdMemory) { m.noteCount(messages) })
	}
	if messages <= 0 {
		c.Holds.remember(name, func(m *holdMemory) { m.sample = holdSample{} })
		return countedHold{QueueCount: QueueCount{Messages: messages}}
	}
	return describeHold(ctx, q, messages, c.sampleHold(ctx, q, how.Reading))
}

// depthOfHold adds the messages that another client has, as far as RabbitMQ's statistics show them. It may be [Uncounted].
func (c *Counter) depthOfHold(ctx context.Context, how HoldCount) (q readcost.Queue, messages int, err error) {
	listed := how.Listed
	if c.Holds.recall(listed.Name).hasShrunkSince(how.ListedAt) {
		listed.Messages = 0
		listed.Unacked = 0
	}
	q, busy, err := c.Holds.Inspect(ctx, listed.Name)
	if err == nil && !busy && c.Holds.Swept && q.Messages < listed.Messages && wait.Sleep(ctx, sweepPoll) {
		q, busy, err = c.Holds.Inspect(ctx, listed.Name) // a classic queue does not show a sweep
	}
	if err != nil || IsShort(q) || wasNotCounted(ctx, q) {
		return q, Uncounted, err
	}
	messages = q.Messages + listed.UnackedBeyond(q.Depth) + listed.Overdue
	if busy {
		messages = cmp.Or(max(messages, listed.Messages), Uncounted)
	}
	return q, messages, nil
}

// countDuringScan goes by the broker's depth while this process scans the hold. On RabbitMQ the depth lacks what the scan
// has fetched. A read gives all of that back, so the last count stands in. After a move, the depth is only a lower bound.
func (c *Counter) countDuringScan(ctx context.Context, name string) countedHold {
	last := c.Holds.recall(name)
	q, err := readcost.Inspect(ctx, c.Driver, name)
	if err != nil {
		return countedHold{QueueCount: countForError(err)}
	}
	messages := q.Messages
	mayLackSome := c.Holds.Swept || IsShort(q) || wasNotCounted(ctx, q)
	if !last.isMoving && time.Since(last.countedAt) < maxHoldSampleAge {
		messages = max(messages, last.count)
		mayLackSome = mayLackSome && messages == 0
	}
	if messages == 0 && mayLackSome {
		return countedHold{QueueCount: QueueCount{Messages: Uncounted}}
	}
	hold := describeHold(ctx, q, messages, last.sample.unlessTooOld())
	hold.AtLeast = mayLackSome
	return hold
}

func describeHold(ctx context.Context, q readcost.Queue, messages int, sample holdSample) countedHold {
	hold := countedHold{QueueCount: QueueCount{Messages: messages}, example: sample.example}
	if cost := q.Cost(ctx, readcost.OwnQueue); cost.Level == readcost.Costs {
		hold.charge = cost.Warning()
	}
	if !isBilled(ctx, q) { // one example says nothing of the others
		hold.Read = min(sample.read, messages)
		hold.Postponed = min(sample.postponed, messages)
	}
	return hold
}

// IsShort reports whether another reader may have hidden messages from the count of q, which Pub/Sub makes by pulling them.
func IsShort(q readcost.Queue) bool {
	count, knows := q.Source().(interface{ IsShort() bool })
	return knows && count.IsShort()
}

// wasNotCounted is for Pub/Sub, where a count is a read.
func wasNotCounted(ctx context.Context, q readcost.Queue) bool {
	return q.Messages == 0 && q.Approximate && !q.Blind && q.Cost(ctx, readcost.OwnQueue).NeedsConsent()
}

// readRestOfHold is for a caller that has counted a hold, but has not seen all of its messages.
func (c *Counter) readRestOfHold(ctx context.Context, q queues.FailureQueue, known QueueCount) QueueCount {
	if known.Read >= holdSampleSize || known.Approximate {
		return known
	}
	if own := c.Place(ctx, q); own.Read > known.Read {
		known.Read = min(own.Read, known.Messages)
		known.Postponed = min(own.Postponed, known.Messages)
	}
	return known
}

// holdSample is what the first messages of a hold have shown.
type holdSample struct {
	at              time.Time
	depth           int
	read, postponed int
	example         *broker.Stored
}

func (s holdSample) isCurrent(depth int) bool {
	switch {
	case depth == s.depth:
		return time.Since(s.at) < holdSampleLifetime
	case depth < s.read && s.depth > s.read: // a replay may have left only postponed messages that the sample has not met
		return false
	}
	return time.Since(s.at) < time.Duration(s.read)*pausePerMessage
}

func (s holdSample) unlessTooOld() holdSample {
	if time.Since(s.at) > maxHoldSampleAge {
		return holdSample{}
	}
	return s
}

// sampleHold needs the lock of the hold.
func (c *Counter) sampleHold(ctx context.Context, q readcost.Queue, reading HoldReading) holdSample {
	last := c.Holds.recall(q.Name).sample.unlessTooOld()
	size := sampleSizeOf(ctx, q, reading)
	if size == 0 || last.isCurrent(q.Messages) {
		return last
	}
	s := holdSample{at: time.Now(), depth: q.Messages}
	options := triage.ListOptions{Look: size, Window: triage.WindowOf(q.Depth)}
	_, err := triage.List(ctx, c.Driver, triage.Place{Queue: q.Name}, options, func(m *broker.Stored) error {
		s.read++
		if !HasFailed(m) {
			s.postponed++
		}
		if m.Capture != nil && (s.example == nil || HasFailed(m) && !HasFailed(s.example)) {
			s.example = m
		}
		return nil
	})
	if err != nil || s.read == 0 { // the number has to do
		return last
	}
	c.Holds.remember(q.Name, func(m *holdMemory) { m.sample = s })
	return s
}

func sampleSizeOf(ctx context.Context, q readcost.Queue, reading HoldReading) int {
	switch {
	case q.Messages == 0, !q.AllowsSample(ctx):
		return 0
	case !isBilled(ctx, q):
		return min(q.Messages, holdSampleSize)
	case reading == ReadOneIfBilled:
		return 1
	}
	return 0
}

// isBilled reports whether a read of q takes many requests, each of which is paid for.
func isBilled(ctx context.Context, q readcost.Queue) bool {
	return q.Approximate && q.Cost(ctx, readcost.OwnQueue).Level != readcost.Free
}
