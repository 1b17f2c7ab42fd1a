package pruning

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/rescue"
	"github.com/holdfast-mq/holdfast/internal/driver/sift"
)

// Place is a parked queue, in which failed messages wait for a person, and says which of its messages count.
type Place struct {
	Queue string

	// Of is the source queue whose messages count, if several share Queue. If it is empty, all count.
	Of string

	// Strict leaves out the messages whose source is unknown. Otherwise they count, since they may belong to Of.
	Strict bool
}

// A Lister calls each for the messages of p, and changes none of them. depth is the queue's current count.
type Lister func(ctx context.Context, s broker.Sifter, p Place, depth broker.Depth, each func(*broker.Stored) error) error

// List is the Lister for a program that does not link package triage and its decoders. It cannot read the source from
// another library's headers, so in a shared queue such a message has an unknown source. See [Place.Strict].
func List(ctx context.Context, s broker.Sifter, p Place, depth broker.Depth, each func(*broker.Stored) error) error {
	// An exact count limits the scan. An approximate one cannot, but shows afterwards whether the scan has missed some.
	// A driver whose scan misses nothing calls Exhaustive, which turns that check off.
	var estimate sift.Estimate
	options := broker.SiftOptions{Exhaustive: estimate.Dismiss, Rescue: rescue.Logged(rescuedEntry)}
	if depth.Approximate {
		estimate.Messages = depth.Messages
	} else {
		options.Limit = depth.Messages
	}
	p.Of = broker.QueueName(ctx, s, p.Of) // the driver's own spelling
	done, err := s.Sift(ctx, p.Queue, options, func(_ context.Context, m *broker.Stored) (broker.Action, error) {
		if !p.has(m) {
			return broker.Action{}, nil // the zero action keeps the message
		}
		return broker.Action{}, each(m)
	})
	if reason := estimate.Incomplete(done); err == nil && reason != "" {
		return fmt.Errorf("not all of %s was read: %s", p.Queue, reason)
	}
	return err
}

// has reports whether m counts for p.
func (p Place) has(m *broker.Stored) bool {
	source := m.Message.Origin.Queue
	if p.Of == "" || source == p.Of {
		return true
	}
	_, hasDeathHeader := m.Message.Headers["x-death"] // the copies that Holdfast parks have none
	parkedByHoldfast := m.Capture != nil && !hasDeathHeader

	sourceIsKnown := source != "" && source != m.Queue // m.Queue is the parked queue itself
	hasOtherSource := parkedByHoldfast && sourceIsKnown
	return !hasOtherSource && !p.Strict
}
