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
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/rules/outcome"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// On SQS, Pub/Sub and RocketMQ, even Holdfast's own consumers cannot report the outcome of a replayed copy. So a copy
// counts as successful if it does not turn up in a failure queue for long enough, which is called silence. These
// consumers often put a copy that fails again into their hold queue, to try it again later, instead of parking it. So
// silence only counts if the hold queues were read too.

// GetsReports is false if no consumer can report on this broker.
func (f *Following) GetsReports() bool { return f.getsReports }

// WhyUnwatched says why a copy could fail again without being seen, or returns "". Then silence never ends in
// [EndTaken].
func (f *Following) WhyUnwatched(ctx context.Context, s broker.Sifter) string {
	for _, name := range slices.Sorted(maps.Keys(f.holdIsInUse)) {
		_, err := inspectHold(ctx, s, name)
		isUnreadable := broker.Permanent(err) || errors.Is(err, errHoldReadNotAccepted)
		if f.holdIsInUse[name] && isUnreadable {
			return fmt.Sprintf("a copy that fails again may be held, and %s cannot be read", name)
		}
	}
	return ""
}

// expectFromHoldfast prepares for the copy of a message that Holdfast's consumer has parked or held. It notes where the
// copy would be parked, and how long it may take to fail again. The lock is held.
func (f *Following) expectFromHoldfast(m *broker.Stored, fate *Fate) {
	fate.failsInto, _ = f.places.ParkedPlace(fate.Queue)
	if f.targets[fate.Queue] == nil {
		f.targets[fate.Queue] = &outcome.Target{Queue: fate.Queue}
	}
	f.timeToFail = max(f.timeToFail, timeOfAttempts(m).TimeToRepeat())
}

// hasHoldfastConsumer reports whether queue is known to have a Holdfast consumer that cannot report.
func (f *Following) hasHoldfastConsumer(queue string) bool {
	return f.places != nil && f.holdIsInUse[f.places.HoldPlace(queue)]
}

// timeOfAttempts estimates how long the attempts of m took. The result only expresses that duration, as Ended minus
// Began.
//
// It is at least the default backoff for the number of attempts. The times in the failure headers may show less,
// because a retry on these brokers records nothing. If they show more, they count, unless they also span a hold or an
// earlier replay.
func timeOfAttempts(m *broker.Stored) outcome.Failure {
	capture := m.Capture
	if capture == nil {
		return outcome.Failure{}
	}
	var took time.Duration
	schedule := defaults.Backoff()
	retries := max(capture.Attempt-1, 0)
	for _, delay := range schedule[:min(len(schedule), retries)] {
		took += delay
	}
	neverHeldOrReplayed := capture.Lap == 0 && ReplayID(m) == ""
	if neverHeldOrReplayed && !capture.FirstFailedAt.IsZero() {
		took = max(took, capture.FailedAt.Sub(capture.FirstFailedAt))
	}
	now := time.Now()
	return outcome.Failure{Began: now, Ended: now.Add(took)}
}

// mayRetryUnseen reports whether queue may have messages that are running or waiting for a retry. The depth of an SQS
// queue leaves those out.
func (w *replayWait) mayRetryUnseen(ctx context.Context, queue string) bool {
	count := queues.ToolsOf(w.sifter).Sample
	if count == nil {
		return false
	}
	totals, err := count(ctx, queue)
	return err != nil || totals.Unsettled > 0
}

var errHoldReadNotAccepted = errors.New("a read of the hold has a side effect")

// inspectHold reports whether a hold queue is certainly empty, or missing. It returns an error if the queue cannot be
// read, or errHoldReadNotAccepted if the person has not accepted the cost of that.
func inspectHold(ctx context.Context, s broker.Sifter, name string) (isEmpty bool, err error) {
	hold, err := readcost.Inspect(ctx, s, name)
	switch {
	case errors.Is(err, broker.ErrMissing):
		return true, nil
	case err != nil:
		return false, err
	}
	candidate := scanCandidate{hold, hold.Cost(ctx, readcost.OwnQueue)}
	if candidate.lacksConsent(readcost.SessionOf(ctx)) {
		return false, errHoldReadNotAccepted
	}
	// A count of 0 proves an empty queue on SQS, where it includes the messages that a consumer has hidden. Pub/Sub's
	// count misses those. SQS is recognised here by Blind, which says that the broker reports no consumers.
	return hold.Messages == 0 && hold.Blind, nil
}

// scanHolds searches the hold queues for copies, and records those as waiting. The result is true for each hold queue
// in which it cannot have missed a copy.
func (w *replayWait) scanHolds(ctx context.Context) (fullyRead map[string]bool) {
	fullyRead = map[string]bool{}
	for name, isInUse := range w.holdIsInUse {
		isEmpty, err := inspectHold(ctx, w.sifter, name)
		if err != nil || isEmpty {
			// A hold that the broker cannot show does not matter if no Holdfast consumer is known to fill it.
			isIrrelevant := !isInUse && errors.Is(err, broker.ErrUnsupported)
			fullyRead[name] = isEmpty || isIrrelevant
			continue
		}
		result, err := List(ctx, w.sifter, Place{Queue: name}, ListOptions{}, w.noteHeld)
		fullyRead[name] = err == nil && result.Incomplete == "" && result.Gone == 0
	}
	return fullyRead
}

// noteHeld records m as waiting for another attempt, if it is a copy of this replay.
func (w *replayWait) noteHeld(m *broker.Stored) error {
	if ReplayID(m) != w.replayID {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.recordEnd(textOf(replayHeader(m, broker.HeaderWatched)), EndWaiting, latestError(m))
	return nil
}

// isWaitFutile reports whether the wait should end on a broker that neither carries reports nor counts the
// targets' backlog, such as Pub/Sub. Nothing can show there that the copies were taken. So once they have had time to
// fail, further polls would tell no more.
func (w *replayWait) isWaitFutile() bool {
	for _, t := range w.targets {
		if !w.hasNoBacklogCount[t.Queue] {
			return false
		}
	}
	return !w.getsReports && len(w.targets) > 0 && time.Since(w.silence.SentAt) > w.silence.TimeToFail
}
