// Package sift is the scan loop that drivers share when an operator browses or replays a queue: ask what to do with
// each, do it, and count. The driver finds, copies and removes the messages.
//
// [Mover] is for brokers that read by position. [Scan] is the whole scan for brokers that lease messages and cannot count
// them. RabbitMQ has its own loop.
//
// The package also has the code that drivers share for a failure store: [Drain], [Collect] and [NewCourier].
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
	Sum     broker.Sifted
}

// Full reports whether the scan has reached its limit.
func (r *Run) Full() bool { return r.Options.Limit > 0 && r.Sum.Seen >= r.Options.Limit }

// MaxCopied is the usual window of a [Mover].
func (r *Run) MaxCopied() int {
	if r.Options.Paced {
		return 2
	}
	return DefaultMaxCopied
}

// count records the result of an action. It returns err if that ends the scan.
func (r *Run) count(m *broker.Stored, v broker.Verb, err error) error {
	if err == nil {
		*r.counter(v)++
	} else {
		err = r.Options.Fail(&r.Sum, m, err)
	}
	if r.Options.Settled != nil {
		r.Options.Settled(r.Sum)
	}
	return err
}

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

// removalError keeps a failed removal from passing for a copy that did not arrive.
func removalError(err error, after broker.Verb) error {
	if after != broker.VerbDrop && broker.OfOne(err) {
		return fmt.Errorf("the copy has arrived, but its original was not removed: %w: %s", broker.ErrUnknown, err.Error())
	}
	return err
}
