package queuesession

import (
	"context"
	"fmt"
	"regexp"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/triage"
)

// messageReference matches a number, a position or an id, as show takes them after a queue.
var messageReference = regexp.MustCompile(`^(#?\d+|[[:xdigit:]]{8}[[:xdigit:]-]*)$`)

// refuseStrayOperands stops a move if one of several operands is no queue. It was probably meant to
// narrow the selection, and the command would take every message of the other operands.
func (v *Broker) refuseStrayOperands(ctx context.Context, w MoveRequest) error {
	if len(w.Queues) < 2 {
		return nil
	}
	for _, name := range w.Queues {
		stray, err := v.isStray(ctx, w, name)
		if err != nil {
			return err
		}
		if stray {
			return cmdutil.Usagef("nothing was done: %q is not known as a queue. If it is one, name it alone.\n"+
				"To select a message, give --id, or its number in the failure store without a queue. To search for a word, give --filter", name)
		}
	}
	return nil
}

func (v *Broker) isStray(ctx context.Context, w MoveRequest, name string) (bool, error) {
	place := v.Location.QueueFor(v, name)
	err := v.lookUpOperand(ctx, name, place)
	missing := cmdutil.IsAny(err, broker.ErrMissing, broker.ErrConfig)
	switch {
	case err == nil:
		return false, nil
	case messageReference.MatchString(name):
		return true, nil
	case w.Action.Kind != failures.Discard && !missing:
		return false, nil // a replay loses nothing, and reports the error itself
	case w.Action.Kind != failures.Discard: // scripts expect a replay to go on after a queue that is gone
		return v.isMessageID(ctx, w.Queues, name)
	case place.Of == "" && missing:
		return true, nil
	case place.Of == "":
		return false, fmt.Errorf("nothing was done: cannot tell whether %q is a queue: %w", name, err)
	}
	// A shared queue may hold the messages of a source that has been deleted, or that the user may not see.
	place.Strict = true
	found, err := v.hasMessage(ctx, place, triage.Selection{})
	return !found, err
}

// lookUpOperand returns nil if name is a queue, or has a failure queue of its own.
func (v *Broker) lookUpOperand(ctx context.Context, name string, place triage.Place) error {
	_, err := broker.DescribeQueue(ctx, v.Broker, name)
	if err == nil || place.Of != "" {
		return err
	}
	_, err = broker.DescribeQueue(ctx, v.Broker, place.Queue)
	if err != nil && v.isStored(place.Queue) {
		return nil
	}
	return err
}

// isMessageID reports whether one operand is the id of a failed message of another.
func (v *Broker) isMessageID(ctx context.Context, operands []string, id string) (bool, error) {
	for _, name := range operands {
		if name == id {
			continue
		}
		found, err := v.hasMessage(ctx, v.Location.QueueFor(v, name), triage.Selection{IDs: []string{id}})
		if found || err != nil {
			return found, err
		}
	}
	return false, nil
}

func (v *Broker) hasMessage(ctx context.Context, place triage.Place, selection triage.Selection) (found bool, err error) {
	depth, err := v.Location.DepthWithConsent(ctx, v.Runtime, v, place)
	if cmdutil.IsAny(err, broker.ErrMissing, broker.ErrConfig) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	options := triage.ListOptions{Select: selection, Limit: 1, Window: triage.WindowOf(depth)}
	_, err = triage.List(ctx, v, place, options, func(*broker.Stored) error {
		found = true
		return nil
	})
	return found, err
}
