package queuestate

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/flow"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// Messages that wait for an earlier one of their key are no problem in themselves. But a consumer has only so much room
// for them, and then healthy keys wait too. That looks like a service that fails or hangs, for which the usual advice is
// wrong, so these rules come before those.

// fullLedgerDelay is how long a ledger must stay full. It is below failingDelay, since only failures are left to count.
const fullLedgerDelay = time.Minute

// blockedByKeys is the rule for a queue that the messages of some keys have stopped. It applies only once that is due.
func (r *stateRules) blockedByKeys() finding {
	f := r.fullLedger()
	if f.reason == "" {
		f = r.fullReplicas()
	}
	if f.reason != "" {
		f.state, f.kind, f.problem, f.certainty, f.due, f.byKeys = Stuck, incident.Stuck, BlockedKeys, Certain, true, true
	}
	return f
}

func (r *stateRules) fullLedger() finding {
	w := &r.track.Waits
	var full []partition
	delay := fullLedgerDelay
	if r.track.isBrief {
		delay = flow.WatchTime - time.Second // a full ledger shows in the commit, so a watch need only rule out a passing one
	}
	isCutShort := r.track.isBrief && r.sumOfSteps().Took < delay // then the age of its first record rules that out
	for _, p := range w.Partitions {
		hasStayedFull := lasted(p.FullSince, delay, w.CountedAt) && p.wait(w.CountedAt) >= delay
		isFullAndOld := !p.FullSince.IsZero() && p.age > delay
		if hasStayedFull || isCutShort && isFullAndOld {
			full = append(full, p)
		}
	}
	if len(full) == 0 || !r.fresh || r.status.Consumers == 0 {
		return finding{}
	}
	where := "partition " + full[0].Name
	if len(full) > 1 {
		where += " and " + textfmt.Count(len(full)-1, "other")
	}
	f := finding{since: full[0].FullSince, reason: "In " + where + ", blocked keys have filled the ledger, so other keys wait too"}
	f.advice, f.steps = r.adviseOnKeys()
	return f
}

// adviseOnKeys is for keys whose failed messages the commands can reach.
func (r *stateRules) adviseOnKeys() (advice string, steps []string) {
	queue := textfmt.ShellOperands(r.status.Queue)
	advice = "Fix what makes the blocked keys fail, and run holdfast resume " + queue + ". Or release them with holdfast park " + queue + ". More consumers do not help"
	return advice, []string{"To see their errors:", "holdfast parked " + queue}
}

// fullReplicas waits for the max wait, because a long call of one key is normal for some services.
func (r *stateRules) fullReplicas() finding {
	blocked := r.reporting.matching(Replica.isBlockedByKeys)
	since := r.now
	for _, one := range blocked {
		since = earlier(since, one.timeOfAge(one.BlockedByKeysSeconds))
	}
	isLate := r.timer.isLate() || r.track.Trouble == incident.Uncounted && lasted(since, r.timer.limit, r.now)
	if len(blocked) == 0 || !isLate {
		return finding{}
	}
	return finding{
		since: since, reason: "Messages that wait for their key leave no room for other keys" + r.inReplicasClause(blocked),
		advice: "Find why those keys fail or are slow, in the service's log. A restart does not help",
	}
}

// inPlaceAdvice is for failed messages that wait with their consumers, where no command reaches them.
const inPlaceAdvice = "Find the error in the service's log, and fix its cause: the consumer tries again by itself. A restart does not help"

// heldInPlace is the rule for replicas that hold or postpone messages in their places. No hold queue raises an alarm
// for those.
func (r *stateRules) heldInPlace() finding {
	holding := r.reporting.matching(func(one Replica) bool { return one.HeldInPlace+one.PostponedInPlace > 0 })
	if len(holding) == 0 {
		return finding{}
	}
	since := r.now
	var postponed int64
	for _, one := range holding {
		since = earlier(since, cmp.Or(one.timeOfAge(one.InPlaceSeconds), one.At))
		postponed += one.PostponedInPlace
	}
	reason := "It holds " + r.status.HeldInPlace.FailedMessages()
	if r.status.HeldInPlace.Failed == 0 {
		reason = "Its handler has postponed " + textfmt.Amount(postponed, "message")
	}
	return finding{
		state: Failing, kind: incident.Failing, problem: BlockedKeys, since: since, due: lasted(since, outageDelay, r.now), advice: inPlaceAdvice,
		reason: reason + r.inReplicasClause(holding) + ", and later ones with the same key wait",
	}
}
