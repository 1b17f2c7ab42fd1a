package moves

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// removalGrace is how long a move that was stopped may take to remove the copies of what it has sent.
const removalGrace = 3 * time.Second

// Selected names a queue in which a person has selected copies of the same messages. With consent, it may be browsed even
// if that has a side effect.
func (g *Checker) Selected(queue string, consent bool) {
	g.copies.sweep[queue] = true
	g.copies.consent[queue] = consent
}

// MayRemoveCopies reports whether [Checker.RemoveCopies] would scan a queue.
func (g *Checker) MayRemoveCopies() bool {
	return len(g.copies.sent) > 0 && len(g.copies.sweep) > 0 && !g.DryRun && !slices.Contains(g.Move.Accepted, queues.Duplicate)
}

// RemoveCopies removes the other dead letters of the originals that were sent, and counts them by queue. Call it only
// when each admitted copy is confirmed, or was reported to [Checker.Failed].
func (g *Checker) RemoveCopies(ctx context.Context) (removed map[string]int, all error) {
	c := g.copies
	if !g.MayRemoveCopies() {
		return nil, nil
	}
	ctx, stop := wait.GracePeriod(ctx, removalGrace)
	defer stop()
	if err := g.checkOthersWereReached(ctx); err != nil {
		return nil, err
	}
	all = c.addDeadLetterTopics(ctx)
	removed = map[string]int{}
	for _, queue := range slices.Sorted(maps.Keys(c.sweep)) {
		s := c.freeScanner(ctx, queue)
		if s == nil {
			continue
		}
		sum, err := s.Sift(ctx, queue, broker.SiftOptions{}, c.pickCopy)
		if sum.Dropped > 0 {
			removed[queue] = sum.Dropped
		}
		if err != nil {
			all = errors.Join(all, fmt.Errorf("copies of the replayed messages may still be in %s, so do not replay those: %w", queue, err))
		}
	}
	return removed, all
}

// checkOthersWereReached is for a service that begins to read its replay topic during a move.
func (g *Checker) checkOthersWereReached(ctx context.Context) error {
	describer, can := g.Driver.(queues.TargetDescriber)
	for _, t := range g.targets {
		if !can || !t.reachedOthers {
			continue
		}
		now := queues.Target{Name: t.Name, ByExchange: g.ToOrigin}
		_ = describer.DescribeTarget(ctx, &now) // in doubt, it names the replay topic
		if now.ReplayTopic != "" {
			g.ForgetSent()
			return fmt.Errorf("some copies may have gone to topic %s, so other groups keep their dead letters of the same records", now.ReplayTopic)
		}
	}
	return nil
}

// addDeadLetterTopics finds where other groups keep their letters.
func (c *copyTracker) addDeadLetterTopics(ctx context.Context) (all error) {
	topics := map[string]bool{}
	for _, s := range c.sent {
		if s.topic != "" {
			topics[s.topic] = true
		}
	}
	finder, can := c.checker.Driver.(broker.FailureQueueFinder)
	if !can {
		return nil
	}
	for topic := range topics {
		found, err := finder.FailureQueues(ctx, topic)
		all = errors.Join(all, err)
		for _, q := range found {
			if !q.Parked {
				c.sweep[q.Queue] = true
			}
		}
	}
	return all
}

func (c *copyTracker) pickCopy(_ context.Context, m *broker.Stored) (broker.Action, error) {
	id, topic := originalOf(m)
	s := c.sent[id]
	if s == nil || topic == "" && (s.from == m.Queue || s.removed[m.Queue] == s.count) {
		return broker.Action{}, nil
	}
	if s.removed == nil {
		s.removed = map[string]int{}
	}
	s.removed[m.Queue]++
	return broker.Action{Verb: broker.VerbDrop}, nil
}

// leavesWithItsCopy reports whether m stays only until [Checker.RemoveCopies].
func (c *copyTracker) leavesWithItsCopy(m *broker.Stored) bool {
	id, topic := originalOf(m)
	c.mu.Lock()
	defer c.mu.Unlock()
	return topic != "" && c.sent[id] != nil
}
