package queuestate

import (
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// These state rules go by what the consumers say of themselves. A replica is a consumer that sends reports to serve,
// the monitoring server.

// braked is the rule for a consumer that has paused itself, because most messages failed. That is called the brake.
func (r *stateRules) braked() finding {
	if r.status.BrakedBy == "" {
		return finding{}
	}
	reason := "The brake has paused the consumer, because most messages failed"
	if some := r.reporting.matching(isBraked); len(some) > 0 {
		reason = "The brake has paused the consumer" + r.inReplicasClause(some)
	}
	return finding{state: Failing, kind: incident.Braked, problem: Failures, reason: reason, due: true}
}

func isBraked(r Replica) bool { return r.BrakedBy != "" }

// inReplicasClause returns the end of a sentence, which says how many replicas are affected, and their release if only
// one is known.
func (r *stateRules) inReplicasClause(some replicas) string {
	text := fmt.Sprintf(" in %d of %s", len(some), textfmt.Count(len(r.reporting), "replica"))
	if releases := some.releases(); len(releases) == 1 {
		text += ", on release " + releases[0]
	}
	return text
}

// reportedByReplicas is the rule for replicas that report failing calls, or else a dependency that is down.
func (r *stateRules) reportedByReplicas() finding {
	sick := r.reporting.matching(Replica.isFailingNow)
	reason := "The latest calls have failed or hung"
	dueAfter := failureLifetime // by then, one failure of an idle replica no longer counts
	if len(sick) == 0 {
		sick = r.reporting.matching(Replica.waitsForDependency)
		reason = "The service or something that it needs is down"
		dueAfter = outageDelay
	}
	if len(sick) == 0 {
		return finding{}
	}
	since := sick.earliestConditionStart(r.now)
	return finding{
		state: Failing, kind: incident.Failing, problem: Failures, since: since, reason: reason + r.inReplicasClause(sick), advice: r.adviceFor(sick),
		due: lasted(since, dueAfter, r.now) || r.timer.isLate(),
	}
}

// adviceFor compares the sick replicas with those that work. It returns "" if the usual advice will do.
func (r *stateRules) adviceFor(sick replicas) string {
	well := r.reporting.matching(func(one Replica) bool { return one.RecentDone > 0 && !one.isFailingNow() && !one.waitsForDependency() })
	bad, good := sick.releases(), well.releases()
	switch {
	case len(bad) == 1 && len(good) > 0 && !slices.Contains(good, bad[0]):
		return "Release " + good[0] + " works, so replace " + bad[0]
	case len(well) > 0:
		return "Other replicas work, so restart those that do not"
	case !slices.ContainsFunc(sick, Replica.isFailingNow):
		return "Check what the service depends on. The messages wait for it"
	}
	return ""
}
