package broker

// This file has what an operator's commands need from a driver: to scan a queue of failed messages, and to publish. The
// API calls a scan a sift. Failed messages are parked for a person, or held for a while until a dependency is back, and
// they carry failure headers (a [Capture]). A replay sends them back to their queue, as copies. A copy is confirmed
// when the broker has stored it, and routed if a queue has taken it.

import (
	"context"
	"errors"
	"iter"
	"time"
)

// Sifter is a queue scanner: it goes through the messages that wait in a queue, one by one and
// in order. It keeps, copies or removes each of them, as the caller decides. Replay, browse,
// discard, export, answer and the early end of a hold all use this operation.
type Sifter interface {
	Driver
	FailureQueueNamer

	// Depth counts the messages that wait in queue. If the queue is missing, it returns
	// [ErrMissing].
	Depth(ctx context.Context, queue string) (Depth, error)

	// Sift takes up to opts.Limit messages from the head of queue. It calls pick for
	// each of them, from one goroutine and in order, to ask what to do. pick may block,
	// to slow the work down. If pick returns an error, the scan ends as with VerbStop
	// and returns that error.
	//
	// A copy is published, confirmed and routed before the original is removed. So even if the
	// process is killed, a message is in its queue, or at the copy's destination, or in both. Kept
	// messages are given back in order, in the way that counts the fewest deliveries on this
	// broker and queue. If a copy fails because of the message itself, the original stays and the
	// scan goes on: see [SiftOptions.Fail]. An error that concerns other messages, too, ends the
	// scan ([ErrUnknown], [ErrPermission], …). For a forbidden target, see [SiftOptions.OfCopy].
	//
	// When ctx ends, the scan ends. It waits for copies in flight, for a limited time. The
	// returned counts are always right.
	Sift(ctx context.Context, queue string, opts SiftOptions, pick func(context.Context, *Stored) (Action, error)) (Sifted, error)

	// Drained reports whether [Drainer.Drain] has flagged queue. Then an empty queue does not mean that nothing has
	// failed, because its messages are in a failure store. The flag stays until [Drainer.Undrain] removes it.
	Drained(ctx context.Context, queue string) (bool, error)

	// OpenCopyPublisher returns a copy publisher that works until ctx ends.
	OpenCopyPublisher(ctx context.Context) (CopyPublisher, error)
}

// SiftOptions limits a scan.
type SiftOptions struct {
	// Limit is the most messages to take. 0 means as many as were waiting when the scan
	// began, so that it does not touch later ones.
	Limit int

	// Settled is called after each message, with the counts so far. Failed is called
	// for each message that stays because its copy has failed. A driver calls them from
	// any goroutine. They must not block, and may be nil.
	Settled func(Sifted)
	Failed  func(*Stored, error)

	// Paced says that pick is slow, as when it sleeps between copies to keep a rate. A driver should then not collect
	// copies while it connects, because they would leave in a burst.
	Paced bool

	// Native asks the driver to fill in its own data about each message ([Stored].Native), which is needed to replay
	// the messages later from a database. Other scans save that work.
	Native bool

	// SkipDueHolds passes over the held messages whose wait is over or nearly so, if a scan cannot hide them from
	// whoever is about to return them, as on Kafka and JetStream. A driver never copies those. Without SkipDueHolds it
	// shows them to pick, and counts a copy to their own queue as done, although they return unchanged.
	SkipDueHolds bool

	// Exhaustive answers a doubt: a scan that sees fewer messages than Depth has counted may have missed some. A driver
	// that reads a log by position cannot miss any, and calls Exhaustive to say so. It may be nil.
	Exhaustive func()

	// Rescue saves the messages that the broker has dropped because of the scan. It may be nil.
	Rescue Rescue
}

// Rescue saves messages to a file that can be imported, and returns its path. A broker may count a scan as a delivery,
// and drop the messages that reach its limit. A driver calls Rescue for those that it cannot put back. It may be called
// concurrently.
type Rescue func(messages iter.Seq2[*Stored, error]) (path string, err error)

// Fail is for drivers. It records that m stays because err kept its copy from arriving:
// it counts m in sum and calls Failed. If err also concerns other messages, Fail
// returns it, and the scan ends.
func (o SiftOptions) Fail(sum *Sifted, m *Stored, err error) error {
	if !ConcernsOneMessage(err) { // it concerns more than this one message
		sum.Kept++ // the scan's own error reports it, so it is not counted as failed too
		return err
	}
	sum.Failed++
	if o.Failed != nil {
		o.Failed(m, err)
	}
	return nil
}

// OfCopy is for drivers, which pass it the error of a copy, never that of a removal, before they call Fail.
//
// An [ErrPermission] normally ends a scan. But if only a copy's target is forbidden, the scan should go on, since the
// next message may have another target. So OfCopy makes such an error an [ErrRefused] as well, which concerns only one
// message. If Failed is nil, nobody would hear of that message, so err stays as it is.
func (o SiftOptions) OfCopy(err error) error {
	if o.Failed == nil || !errors.Is(err, ErrPermission) {
		return err
	}
	return &forbiddenError{err}
}

// forbiddenError keeps its error's text and class, and adds the class ErrRefused.
type forbiddenError struct{ error }

func (e *forbiddenError) Unwrap() []error { return []error{e.error, ErrRefused} }

// Depth is how many messages wait in a queue, and how many consumers it has.
type Depth struct {
	Messages  int
	Consumers int

	// Blocked is how many more messages wait behind a producer's open transaction. A scan cannot read them yet.
	Blocked int

	// Work is how many of the Messages in a queue for retries wait for no retry, such as those that were published to
	// their source's name. The depth of that source has them too.
	Work int

	// Approximate says that Messages may be too low or too high, even if it is 0. Only a scan
	// without a limit finds out.
	Approximate bool

	// Retained says that messages stay when they are consumed, as in a topic of Kafka. So Messages is no backlog.
	Retained bool

	// Blind says that the broker does not report consumers, so Consumers means nothing.
	Blind bool

	// Detour says that retries and replays for this queue do not go into the queue itself, but into another one that
	// only Holdfast's consumers read. A driver that cannot count the queue still sets it, and returns the Depth
	// together with [ErrUnsupported].
	Detour bool

	// Unread is a text for people if the queue's present consumers would not get its retries and replays, for example
	// because of a Detour that they do not read. A replay then refuses to send any. Otherwise it is empty.
	Unread string

	// Fanout is a text for people that says who else would get the replays for this queue, such as other readers of its
	// topic, or is empty. Like Detour, it may come with [ErrUnsupported].
	Fanout string

	// KeepsOrder says that a failed message may wait with its consumer, where no reader can see it, and that the broker
	// does not count those. Like Detour, it may come with [ErrUnsupported].
	KeepsOrder bool

	// Short says that Messages may be too low, because another reader had some while they were counted.
	Short bool

	// ReadCost says whether browsing this queue can harm its messages. It is a Source of internal/driver/readcost. If it
	// is nil, the cost is unknown: nothing reads the queue until a person has agreed.
	ReadCost any

	// Charge is a text for people about the side effect of browsing this queue, such as a delivery count that comes
	// closer to its limit, or an order that changes. It is empty if there is none.
	Charge string

	// Keeps is how long a message may wait in the queue before the broker removes it. 0 means for ever, or not known. A
	// driver need not report it for a queue that has consumers.
	Keeps time.Duration

	// Redelivers is how long the broker goes on delivering a message that nobody acknowledges, before it dead-letters
	// it. 0 means for ever, or not known.
	Redelivers time.Duration
}

// Empty reports whether it is certain that no message waits which a scan could read.
func (d Depth) Empty() bool { return d.Messages == 0 && !d.Approximate }

// Stored is a message that waits in a queue.
type Stored struct {
	// Message is the stored message. Its origin and its counts come from the failure headers.
	// Without them, Origin comes from the broker's dead-letter record, if there is one, or from
	// the message.
	Message *Message

	// Queue is the queue in which it waits, and Position its index there, counted from
	// 0.
	Queue    string
	Position int

	// MoreParts is 0 unless the body was too large, and was parked as several messages. The scan joins those into this
	// one, and MoreParts is how many there are besides the first. [Depth], Position and the limit of a scan count each
	// part, whereas [Sifted] counts the whole once. A scan calls pick once it has all parts, so perhaps after later
	// messages.
	MoreParts int

	// Capture is the message's valid capture, or nil. CaptureErr says why a capture is
	// invalid.
	Capture    *Capture
	CaptureErr error

	// DeadLettered is the broker's own reason for moving the message here by itself. It
	// is empty if the broker did not.
	DeadLettered string

	// Expiration is the time after which the producer wanted the broker to delete the
	// message. 0 means never, or that copies cannot have one.
	Expiration time.Duration

	// Hearsay is true if Message.Origin is untrusted. A producer may have made it up, because the only record of it is
	// one that producers can write. Do not use such an Origin for anything that a producer must not choose.
	Hearsay bool

	// OtherNamespace is set if a consumer with another namespace (the prefix of Holdfast's queue names) has parked or
	// held the message, and the driver can tell. That consumer would not trust the failure headers on a copy from this
	// driver.
	OtherNamespace string

	// InPlace is empty unless the message is only listed in Queue, and really waits at its place in its work queue, ahead
	// of the later messages of its key. Only its consumer can remove it. So a copy to its own queue just ends its wait,
	// and a driver refuses to drop it, change it or send it elsewhere. InPlace tells people so, and how to have it parked.
	InPlace string

	// Ref is the broker's own name for this stored copy, if it has one. Redelivered is true if the broker may have
	// handed this copy out before. Only a [Drainer], which moves messages into a database, sets them.
	Ref         string
	Redelivered bool

	// Native holds what the driver needs, beyond Message, to publish a copy later, such as a priority or an ordering
	// key. Only the driver reads it.
	Native map[string]string
}

// Verb says what to do with a stored message. The set is closed.
type Verb uint8

// The verbs. The zero Verb keeps.
const (
	// VerbKeep leaves the message where it is.
	VerbKeep Verb = iota

	// VerbCopy publishes a copy to Action.Target and then removes the message.
	VerbCopy

	// VerbReply publishes Action.Reply to the message's ReplyTo with its
	// correlation id and then removes the message.
	VerbReply

	// VerbDrop removes the message.
	VerbDrop

	// VerbStop leaves this message and all later ones, and ends the scan.
	VerbStop
)

// Action tells a scan what to do with one message.
type Action struct {
	Verb   Verb
	Target Target

	// Fresh makes the copy start again. It has no headers that failures have added (the
	// broker's dead-letter record and counters, the keys of other libraries), and only
	// the history of its capture ([Stored.History]). Without Fresh, the copy keeps its
	// capture and continues where it was.
	Fresh bool

	// Claimed is for a message that another library has dead-lettered, if the driver has no usable record of its
	// origin. It is where the message was first published according to that library's headers, which a producer may
	// have forged. A driver that can mark an origin as untrusted ([Stored].Hearsay) writes it into the history of a
	// fresh copy. Others do not record it.
	Claimed Origin

	// Expiration is how long the copy may wait in its queue before the broker deletes
	// it. 0 means never. It is for messages that had one ([Stored].Expiration).
	Expiration time.Duration

	// Stamp has headers that are added to the copy, such as the id of the replay. Fresh does not remove them.
	Stamp map[string]any

	// Reply is what [VerbReply] publishes.
	Reply *Reply
}

// Target is where a copy goes.
type Target struct {
	// Queue sends the copy only to this queue, whatever else is bound to the exchange
	// from which the message came. Exchange is not used then. The delivery shows Key as
	// its routing key.
	Queue string

	// Exchange and Key publish the copy as a producer would. Every queue that is bound
	// there gets it.
	Exchange string
	Key      string

	// Direct sends a fresh copy ([Action].Fresh) to Queue by RabbitMQ's default exchange, so the delivery shows no
	// exchange of Holdfast, and Queue as its key. It is for libraries that publish their retries to the exchange that a
	// delivery shows, and may lack the right to use Holdfast's. Other drivers ignore it.
	Direct bool
}

// Sifted counts what a scan has done.
type Sifted struct {
	Seen    int // passed to pick
	Kept    int // left where they were
	Copied  int // copied and removed
	Replied int // answered and removed
	Dropped int // removed
	Failed  int // left where they were, since no copy arrived

	// Incomplete tells people why the scan may have missed messages, if the driver has a reason to think so.
	Incomplete string
}

// Publisher publishes the caller's own messages. It returns nil if a message was
// confirmed and routed, and otherwise an error of the classes that [Sifter] names.
type Publisher interface {
	Publish(ctx context.Context, target Target, m *Message) error
}

// Send begins to publish a message, after those that were sent before. If it returns no error, calling outcome waits
// until the message is confirmed and routed. Both return the errors of a [Publisher]. One goroutine may send while
// another calls the outcome functions, one at a time.
type Send func(Target, *Message) (outcome func() error, err error)

// AndWait sends a message and waits for its outcome.
func (send Send) AndWait(t Target, m *Message) error {
	outcome, err := send(t, m)
	if err != nil {
		return err
	}
	return outcome()
}

// Serial is a pipelined [Publisher]: it publishes many messages in order, at a lower cost for
// each.
type Serial interface {
	// PublishMany returns a [Send] for one goroutine, which works until ctx ends. Call
	// end after the last outcome.
	PublishMany(ctx context.Context) (send Send, end func())
}

// PublishMany publishes through p as cheaply as p can: see [Serial].
func PublishMany(ctx context.Context, p Publisher) (send Send, end func()) {
	if s := ToolsOf(p).Serial; s != nil {
		return s.PublishMany(ctx)
	}
	send = func(t Target, m *Message) (outcome func() error, err error) {
		err = p.Publish(ctx, t, m)
		return func() error { return nil }, err // Publish has waited for the outcome already
	}
	return send, func() {}
}

// FailureQueueNamer says in which queues the failed messages of a service's queue wait. The driver chooses these names.
// It is a part of [Sifter].
type FailureQueueNamer interface {
	// ParkedPlace returns where the messages of queue are parked, and whether other
	// queues park there, too.
	ParkedPlace(queue string) (name string, shared bool)

	// HoldPlace returns where the held messages of queue wait.
	HoldPlace(queue string) string
}
