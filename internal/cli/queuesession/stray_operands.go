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
func (v *Broker) refuseStrayOperands(ctx context.Context, request MoveRequest) error {
	if len(request.Queues) < 2 {
		return nil
	}
	for _, name := range request.Queues {
		stray, err := v.isStray(ctx, request, name)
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

func (v *Broker) isStray(ctx context.Context, request MoveRequest, name string) (bool, error) {
	place := v.Location.QueueFor(v, name)
	lookupErr := v.lookUpOperand(ctx, name, place)
	switch {
	case lookupErr == nil:
		return false, nil
	case messageReference.MatchString(name):
		return true, nil
	case request.Action.Kind == failures.Discard:
		return v.isStrayInDiscard(ctx, name, place, lookupErr)
	}
	return v.isStrayInReplay(ctx, name, request.Queues, lookupErr)
}

// isStrayInReplay needs proof, because a replay loses nothing, and scripts expect it to go on after a queue that is gone.
func (v *Broker) isStrayInReplay(ctx context.Context, name string, operands []string, lookupErr error) (bool, error) {
	if !isNoSuchQueue(lookupErr) {
		return false, nil // the replay reports it
	}
	return v.isMessageID(ctx, operands, name)
}

// isStrayInDiscard needs proof that name is a queue. A shared failure queue can give that for one that is deleted or hidden.
func (v *Broker) isStrayInDiscard(ctx context.Context, name string, place triage.Place, lookupErr error) (bool, error) {
	if isShared := place.Of != ""; isShared {
		place.Strict = true
		found, err := v.hasMessage(ctx, place, triage.Selection{})
		return !found, err
	}
	if isNoSuchQueue(lookupErr) {
		return true, nil
	}
	return false, fmt.Errorf("nothing was done: cannot tell whether %q is a queue: %w", name, lookupErr)
}

func isNoSuchQueue(err error) bool { return cmdutil.IsAny(err, broker.ErrMissing, broker.ErrConfig) }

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
	if isNoSuchQueue(err) {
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
