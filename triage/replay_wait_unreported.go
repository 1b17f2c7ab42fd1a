package triage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
)

// On SQS, Pub/Sub and RocketMQ, Holdfast's own consumers cannot report on a replay. They often hold a repeated failure
// instead of parking it, so silence only counts if their holds were read too.

// GetsReports is false if no consumer can report on this broker.
func (f *Following) GetsReports() bool { return f.getsReports }

// WhyUnwatched says why a copy could fail again without being seen, or returns "". Then silence never ends in [EndTaken].
func (f *Following) WhyUnwatched(ctx context.Context, s broker.Sifter) string {
	for _, name := range slices.Sorted(maps.Keys(f.holds)) {
		_, err := inspectHold(ctx, s, name)
		isUnreadable := broker.Permanent(err) || errors.Is(err, errHoldCosts)
		if f.holds[name] && isUnreadable {
			return fmt.Sprintf("a copy that fails again may be held, and %s cannot be read", name)
		}
	}
	return ""
}

// expectUnreported prepares for the copy of a message that Holdfast's consumer has parked or held. The lock is held.
func (f *Following) expectUnreported(m *broker.Stored, fate *Fate) {
	fate.returnsTo, _ = f.places.ParkedPlace(fate.Queue)
	if f.targets[fate.Queue] == nil {
		f.targets[fate.Queue] = &outcome.Target{Queue: fate.Queue}
	}
	f.timeToFail = max(f.timeToFail, backoffOf(m).TimeToRepeat())
}

func (f *Following) hasOurConsumer(queue string) bool {
	return f.places != nil && f.holds[f.places.HoldPlace(queue)]
}

// backoffOf takes at least the default schedule for the attempts of a message. Its own times may show less, because a retry
// on these brokers records nothing, or more, because of holds or an earlier replay.
func backoffOf(m *broker.Stored) outcome.Failure {
	c := m.Capture
	if c == nil {
		return outcome.Failure{}
	}
	var took time.Duration
	schedule := defaults.Backoff()
	retries := max(c.Attempt-1, 0)
	for _, delay := range schedule[:min(len(schedule), retries)] {
		took += delay
	}
	neverHeldOrReplayed := c.Lap == 0 && ReplayID(m) == ""
	if neverHeldOrReplayed && !c.FirstFailedAt.IsZero() {
		took = max(took, c.FailedAt.Sub(c.FirstFailedAt))
	}
	now := time.Now()
	return outcome.Failure{Began: now, Ended: now.Add(took)}
}

// mayRetryUnseen is for SQS, whose depth leaves out a message while it runs or waits for a retry.
func (w *replayWait) mayRetryUnseen(ctx context.Context, queue string) bool {
	counter, can := w.sifter.(optional.TotalsCounter)
	if !can {
		return false
	}
	totals, err := counter.Totals(ctx, queue)
	return err != nil || totals.Unsettled > 0
}

var errHoldCosts = errors.New("a read of the hold has a side effect")

// inspectHold takes a missing hold for an empty one.
func inspectHold(ctx context.Context, s broker.Sifter, name string) (isEmpty bool, err error) {
	hold, err := readcost.Inspect(ctx, s, name)
	switch {
	case errors.Is(err, broker.ErrMissing):
		return true, nil
	case err != nil:
		return false, err
	}
	watched := watchedPlace{hold, hold.Cost(ctx, readcost.OwnQueue)}
	if watched.isRefused(readcost.SessionOf(ctx)) {
		return false, errHoldCosts
	}
	return hold.Messages == 0 && hold.Blind, nil // Pub/Sub's count misses what a consumer hides
}

// scanHolds returns the holds in which no copy can have escaped it.
func (w *replayWait) scanHolds(ctx context.Context) (seen map[string]bool) {
	seen = map[string]bool{}
	for name, isUsed := range w.holds {
		isEmpty, err := inspectHold(ctx, w.sifter, name)
		if err != nil || isEmpty {
			// A hold that the broker cannot show does not matter if no Holdfast consumer is known to fill it.
			isIrrelevant := !isUsed && errors.Is(err, broker.ErrUnsupported)
			seen[name] = isEmpty || isIrrelevant
			continue
		}
		result, err := List(ctx, w.sifter, Place{Queue: name}, ListOptions{}, w.noteHeld)
		seen[name] = err == nil && result.Incomplete == "" && result.Gone == 0
	}
	return seen
}

func (w *replayWait) noteHeld(m *broker.Stored) error {
	if ReplayID(m) != w.replayID {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.recordEnd(textOf(replayHeader(m, broker.HeaderWatched)), EndWaiting, latestError(m))
	return nil
}

// hasOutwaitedBackoff is for targets whose backlog nobody can count, so that no later look could tell more.
func (w *replayWait) hasOutwaitedBackoff() bool {
	for _, t := range w.targets {
		if !w.uncountable[t.Queue] {
			return false
		}
	}
	return !w.getsReports && len(w.targets) > 0 && time.Since(w.silence.SentAt) > w.silence.TimeToFail
}
