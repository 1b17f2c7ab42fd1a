package moves

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/triage"
)

// TakesHeld reports whether a replay returns a held message. The others come back when their hold ends.
func (g *Checker) TakesHeld(m *broker.Stored) bool {
	return contents.HasFailed(m) && m.OtherNamespace == "" && !IsSecret(g.Secrets, m)
}

// ReplayHeld replays the taken messages of a hold to its source, and scans again for those that a sweep has hidden. No
// scan takes one that an earlier scan has taken. Messages that have left the hold meanwhile are not missing, because
// their consumer has returned them. The outcome is Incomplete if some may still be there.
func (g *Checker) ReplayHeld(ctx context.Context, holds *contents.Holds, h contents.Hold, o triage.ReplayOptions) (all triage.Outcome, err error) {
	g.Move.Ours = true
	o.Queue = h.Source
	o.Counted = h.Taken
	o.SkipDueHolds = true
	limit := o.Limit
	complete, err := holds.Move(ctx, h.Queue, func(q readcost.Queue) (contents.HoldScan, error) {
		o.Window = triage.WindowOf(q.Depth)
		o.Limit = max(limit-all.Moved-all.Failed, 0)
		last, _, err := g.Replay(ctx, holds.Driver, triage.Place{Queue: h.Queue}, o)
		all = afterRescan(all, last)
		tried := all.Moved + all.Failed
		done := tried+all.Refused >= h.Count || limit > 0 && tried >= limit
		return contents.HoldScan{Gone: last.Gone, Removed: last.Moved, Done: done}, err
	})
	if err == nil && !complete {
		all.Incomplete = HoldWasChanging
	}
	return all, err
}

// HoldWasChanging says why [Checker.ReplayHeld] may have missed messages.
const HoldWasChanging = "the hold was changing, or its consumer had some of the messages"

// afterRescan adds a scan of the same queue, which has met the refused and failed messages again as not matching.
func afterRescan(before, last triage.Outcome) triage.Outcome {
	last.Total += before.Moved
	last.Moved += before.Moved
	last.Failed += before.Failed
	last.Refused += before.Refused
	last.Unmatched = max(last.Unmatched-before.Failed-before.Refused, 0)
	return last
}
