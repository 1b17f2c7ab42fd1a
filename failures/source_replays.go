package failures

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// A queue's alarm about new dead letters ends early if a replay has repaired the queue. Package queuestate decides that,
// and this file tells it what the plans have done.

// plansOnCopy returns the latest plans of the server's [Mirror], if it has one. If they cannot be read, it returns none,
// and an alarm only ends later.
func (w *incidentWatcher) plansOnCopy(ctx context.Context) (plans []*planRecord) {
	if w.mirror == nil {
		return nil
	}
	err := w.mirror.store.db.read(ctx, "listing plans", func(t *tx) error {
		plans = latestPlans(t)
		return nil
	})
	if err != nil {
		return nil
	}
	return plans
}

// replaysTo sums up what the plans that have changed since a time have done with the failed messages of a queue.
func replaysTo(source incident.Source, since time.Time, plans []*planRecord) (all incident.Replays) {
	var lastHasFailed bool
	for _, p := range plans {
		if p.ChangedAt.Before(since) || sum(p.Fates) == 0 {
			continue
		}
		i := slices.IndexFunc(p.Targets, func(t Target) bool { return t.Broker == source.Broker && t.Queue == source.Queue })
		// Only a message that succeeds unchanged, and where it has failed, shows that the cause has gone.
		if p.Kind != Replay || p.edits() || i < 0 {
			all.Inconclusive = all.Inconclusive || p.mayHaveMessagesOf(source)
			continue
		}
		// A plan counts its outcomes for all targets together, so assume the worst for this one.
		sent := max(p.Targets[i].Count-(p.Total-sum(p.Fates)), 0)
		unreported := p.Fates[Sent] + p.Fates[NoNews]
		all.Sent += sent
		all.Unreported += min(unreported, sent)
		mayStillFail := p.Stage.Active() || p.Fates[Retrying] > 0 || (unreported > 0 && !p.Quiet)
		all.Inconclusive = all.Inconclusive || mayStillFail
		if p.ChangedAt.After(all.LastAt) {
			all.LastAt = p.ChangedAt
			lastHasFailed = p.Fates[FailedAgain] > 0
		}
	}
	all.Inconclusive = all.Inconclusive || lastHasFailed
	return all
}

// mayHaveMessagesOf reports whether some of the plan's messages have failed in a queue, or do not say exactly where.
func (p *planRecord) mayHaveMessagesOf(source incident.Source) bool {
	topic, _, _ := strings.Cut(source.Queue, "/")
	return slices.ContainsFunc(p.Origins, func(origin Source) bool {
		return origin.Broker == source.Broker && oneOf(origin.Queue, source.Queue, topic, "")
	})
}
