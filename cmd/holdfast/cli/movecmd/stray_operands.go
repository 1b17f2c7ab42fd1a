package movecmd

import (
	"context"
	"fmt"
	"regexp"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/triage"
)

// Somebody who types "holdfast discard orders 892b338c" probably means one message. But discard takes any number of
// queues, so it would take the id for a second queue, and could remove every message of orders. This file finds such a
// stray operand before anything is moved.

// messageReference matches a number, a position or an id, as holdfast show takes them after a queue.
var messageReference = regexp.MustCompile(`^(#?\d+|[[:xdigit:]]{8}[[:xdigit:]-]*)$`)

// strayTest judges an operand that could not be confirmed as a queue. lookupErr is why.
type strayTest func(ctx context.Context, session *queuesession.Session, name string, lookupErr error) (isStray bool, err error)

// refuseStrayOperands returns an error if one of several operands is probably no queue.
func refuseStrayOperands(ctx context.Context, session *queuesession.Session, names []string, checkStray strayTest) error {
	if len(names) < 2 {
		return nil
	}
	for _, name := range names {
		lookupErr := lookUpOperand(ctx, session, name)
		if lookupErr == nil {
			continue
		}
		isStray := messageReference.MatchString(name)
		if !isStray {
			var err error
			if isStray, err = checkStray(ctx, session, name, lookupErr); err != nil {
				return err
			}
		}
		if isStray {
			return cmdutil.Usagef("nothing was done: %q is not known as a queue. If it is one, name it alone.\n"+
				"To select a message, give --id, or its number in the failure store without a queue. To search for a word, give --filter", name)
		}
	}
	return nil
}

// lookUpOperand returns nil if name is a queue, or has a failure queue of its own, on the broker or in the store.
func lookUpOperand(ctx context.Context, session *queuesession.Session, name string) error {
	_, err := broker.DescribeQueue(ctx, session.Driver, name)
	place := session.Queues.PlaceOf(name)
	if mayBeShared := place.Of != ""; err == nil || mayBeShared {
		return err
	}
	_, err = broker.DescribeQueue(ctx, session.Driver, place.Queue)
	if err != nil && session.Broker.IsStored(place.Queue) {
		return nil
	}
	return err
}

// isStrayInReplay calls name stray only if it is the id of a failed message of another operand. It is lenient because a
// replay loses nothing, and scripts expect it to go on after a queue that is gone.
func isStrayInReplay(ctx context.Context, session *queuesession.Session, name string, lookupErr error) (bool, error) {
	if !isNoSuchQueue(lookupErr) {
		return false, nil // The replay reports the error.
	}
	for _, other := range session.Queues.Named.Sources {
		if other == name {
			continue
		}
		found, err := hasMessage(ctx, session, session.Queues.PlaceOf(other), triage.Selection{IDs: []string{name}})
		if found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// isStrayInRemoval calls name stray unless something proves that it is a queue, because a wrong removal loses messages.
// If that queue is deleted, or hidden from the user, one of its messages in a shared failure queue is proof enough.
func isStrayInRemoval(ctx context.Context, session *queuesession.Session, name string, lookupErr error) (bool, error) {
	place := session.Queues.PlaceOf(name)
	if mayBeShared := place.Of != ""; mayBeShared {
		place.Strict = true // A message with an unknown source proves nothing.
		found, err := hasMessage(ctx, session, place, triage.Selection{})
		return !found, err
	}
	if isNoSuchQueue(lookupErr) {
		return true, nil
	}
	return false, fmt.Errorf("nothing was done: cannot tell whether %q is a queue: %w", name, lookupErr)
}

// isNoSuchQueue also accepts the error of a name that the broker cannot have.
func isNoSuchQueue(err error) bool { return cmdutil.IsAny(err, broker.ErrMissing, broker.ErrConfig) }

func hasMessage(ctx context.Context, session *queuesession.Session, place triage.Place, selection triage.Selection) (found bool, err error) {
	depth, err := session.Reader.Count(ctx, session.Broker, place, queuesession.Browse)
	if isNoSuchQueue(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	options := triage.ListOptions{Select: selection, Limit: 1, Window: triage.WindowOf(depth)}
	_, err = triage.List(ctx, session.Broker, place, options, func(*broker.Stored) error {
		found = true
		return nil
	})
	return found, err
}
