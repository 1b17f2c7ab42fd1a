package moves

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file gathers the arguments of [queues.Check]: the move (such as a replay) so far, the queue from which a message
// is taken, and its target. The checker caches what it learns about each queue.

// target returns the facts about a queue, and gathers them at its first use.
func (c *Checker) target(ctx context.Context, queue string) (*target, error) {
	if c.targets[queue] == nil {
		facts, err := c.gather(ctx, queue)
		if err != nil {
			return nil, err
		}
		c.targets[queue] = &target{Target: facts, kind: c.Move.Kind}
	}
	return c.targets[queue], nil
}

// gather asks the broker about a queue that gets copies. It uses no cache.
func (c *Checker) gather(ctx context.Context, queue string) (queues.Target, error) {
	return queues.GatherForCopies(ctx, c.Driver, c.Rules, queue, c.ToOrigin)
}

// failureQueue returns what is known about a queue from which messages are taken.
func (c *Checker) failureQueue(ctx context.Context, queue string) queues.FailureQueue {
	if c.Describe == nil {
		return queues.FailureQueue{Name: queue, Evidence: queues.EvidenceStated}
	}
	if _, known := c.failureQueues[queue]; !known {
		c.failureQueues[queue] = c.Describe(ctx, queue)
	}
	return c.failureQueues[queue]
}

// targetOf returns the queue whose consumer should get the copy of m. A copy that goes by way of an exchange is meant
// for the queue in which m has failed. If a only removes m, the target has no name.
func (c *Checker) targetOf(ctx context.Context, m *broker.Stored, a broker.Action) (*target, error) {
	if a.Verb == broker.VerbCopy && a.Target.Queue == "" {
		return c.target(ctx, triage.Source(m))
	}
	return c.target(ctx, a.Target.Queue)
}

// moveSoFar describes the part of the move that goes to t, for [queues.Check].
func (c *Checker) moveSoFar(t *target) queues.Move {
	move := c.Move
	move.Kind = t.kind
	move.Ours = move.Ours || t.consumedByHoldfast
	move.Count = max(t.expected, t.admitted+1) // with the message that is being checked
	move.Size = t.seenBytes / max(t.seen, 1)
	move.Origins = c.origins
	move.Sent = t.admitted
	move.NewFailures = t.failures.estimate()
	move.FailedAgain = t.failures.copiesFound
	return move
}

// moveWithMessage adds m to the totals of t, and returns the move so far with the facts about m.
func (c *Checker) moveWithMessage(ctx context.Context, m *broker.Stored, a broker.Action, t *target) (queues.Move, error) {
	from := c.failureQueue(ctx, m.Queue)
	facts := FactsOf(m, a, c.Secrets)
	facts.Growth = c.editGrowth
	facts.FailedBehind = c.FailedBehind
	// In a queue that is only named like a dead-letter queue, a message without a record of a failure may be live work.
	facts.Unrecorded = from.Evidence.NeedsRecord() && c.Unrecorded(m)
	if a.Verb == broker.VerbCopy {
		if err := c.lookUp(ctx, m, a, t, &facts); err != nil {
			return queues.Move{}, err
		}
	}
	if c.Redirected {
		if source := triage.Source(m); source != "" {
			c.AddOrigin(ctx, t.Name, source)
		} else { // at most its exchange and key are known
			c.origins.Add(facts.Origins, t.Name)
		}
	}
	if parkedByHoldfast(m) && slices.Contains(facts.Origins, t.Name) {
		t.consumedByHoldfast = true
	}
	t.seen++
	t.seenBytes += int64(len(m.Message.Body)) + facts.Growth
	if t.CountsHeaders { // the stored form of m serves as an estimate for their size
		t.seenBytes += int64(len(envelope.Append(nil, m)))
	}
	move := c.moveSoFar(t)
	move.Message = facts
	return move, nil
}

// lookUp adds those facts about the copy of m that only the broker has.
func (c *Checker) lookUp(ctx context.Context, m *broker.Stored, a broker.Action, t *target, facts *queues.Message) error {
	// If a copy expires in its target, it is lost unless the dead-letter exchange has a route for its key.
	if t.kind == queues.Replay && t.TTL != nil && t.DeadLettersByKey != nil {
		key := cmp.Or(a.Target.Key, t.Name) // a copy that goes straight to a queue has that queue's name as its key
		if a.Target.Direct {
			key = t.Name
		}
		facts.NoDeadLetterRoute = len(t.DeadLettersByKey(key)) == 0
	}
	if c.inspect != nil {
		if err := c.inspect(ctx, m, a.Target, facts); err != nil {
			return fmt.Errorf("cannot tell whether a copy for %s is safe: %w", t.Name, err)
		}
	}
	if c.Move.Kind != queues.Replay { // duplicates are not looked up for an import, whose file says nothing about today's queues
		return nil
	}
	return c.duplicates.lookUp(ctx, m, t, facts)
}

// AddOrigin records that a message which has failed in source will go to queue. The check refuses a redirected move
// that would mix the messages of several sources. A source that no longer exists, as after a renaming, does not count.
func (c *Checker) AddOrigin(ctx context.Context, queue, source string) {
	if !c.Redirected {
		return
	}
	if _, known := c.sourceIsGone[source]; !known {
		_, err := c.Driver.Depth(ctx, source)
		c.sourceIsGone[source] = errors.Is(err, broker.ErrMissing)
	}
	if !c.sourceIsGone[source] {
		c.origins.Add([]string{source}, queue)
	}
}
