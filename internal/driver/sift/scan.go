// Package sift is the scan loop that drivers share when an operator browses or replays a queue. A scan (broker.Sifter)
// shows each message to a callback, the pick, which answers with a verb: keep, drop, copy elsewhere, reply, or stop.
// After a copy or a reply, the original is removed. The driver finds, copies and removes the messages. Start with
// [Run].
//
// [Mover] carries out the verbs on brokers that read by position. [Scan] is the whole scan for brokers that lease
// messages and cannot count them. RabbitMQ has its own loop.
//
// The package also has the code that drivers share for a failure store, which is a database of failed messages: [Drain]
// and [Collect] fill it, and [NewCopyPublisher] sends messages from it back to the broker.
package sift

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
)

// Run holds the state of one scan ([broker.Sifter.Sift]).
type Run struct {
	Options broker.SiftOptions
	Pick    func(context.Context, *broker.Stored) (broker.Action, error)
	Sum     broker.Sifted // the counts so far
}

// Full reports whether the scan has reached its limit.
func (r *Run) Full() bool { return r.Options.Limit > 0 && r.Sum.Seen >= r.Options.Limit }

// MaxCopied returns the usual limit on the messages that a [Mover] has copied and not yet removed. If the pick sleeps
// between copies to keep a rate (Paced), few are allowed, so that the copies do not queue up and leave in a burst.
func (r *Run) MaxCopied() int {
	if r.Options.Paced {
		return 2
	}
	return DefaultMaxCopied
}

// count adds the result of an action to Sum, and passes the new counts to the caller's Settled callback. It returns nil
// unless err ends the scan.
func (r *Run) count(m *broker.Stored, v broker.Verb, err error) error {
	if err == nil {
		*r.counter(v)++
	} else {
		err = r.Options.Fail(&r.Sum, m, err) // nil if the error concerns only this message
	}
	if r.Options.Settled != nil {
		r.Options.Settled(r.Sum)
	}
	return err
}

// removesOriginal reports whether a message leaves its queue when the verb succeeds.
func removesOriginal(v broker.Verb) bool {
	return v == broker.VerbCopy || v == broker.VerbReply || v == broker.VerbDrop
}

// counter returns the field of Sum that counts a verb. That is Kept for all verbs that leave the message in its queue.
func (r *Run) counter(v broker.Verb) *int {
	switch v {
	case broker.VerbCopy:
		return &r.Sum.Copied
	case broker.VerbReply:
		return &r.Sum.Replied
	case broker.VerbDrop:
		return &r.Sum.Dropped
	}
	return &r.Sum.Kept
}

// removalError returns the error to report for a removal that followed the verb after. An error about one message
// (broker.ConcernsOneMessage) would normally tell the caller that its copy did not arrive. Here the copy has arrived, so the error
// becomes broker.ErrUnknown.
func removalError(err error, after broker.Verb) error {
	if after != broker.VerbDrop && broker.ConcernsOneMessage(err) {
		return fmt.Errorf("the copy has arrived, but its original was not removed: %w: %s", broker.ErrUnknown, err.Error())
	}
	return err
}
