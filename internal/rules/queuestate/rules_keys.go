package queuestate

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// Messages that wait for an earlier one of their key are no problem in themselves. But a consumer has only so much room
// for them, and then healthy keys wait too. That looks like a service that fails or hangs, for which the usual advice is
// wrong, so these rules come before those.

// fullLedgerDelay is how long a ledger must stay full. It is below failingDelay, since only failures are left to count.
const fullLedgerDelay = time.Minute

// blockedByKeys is the rule for a queue that the messages of some keys have stopped. It applies only once that is due.
func (r *stateRules) blockedByKeys() finding {
	f := cmp.Or(r.fullLedger(), r.fullReplicas())
	if f.reason != "" {
		f.state, f.kind, f.due, f.byKeys = Stuck, incident.Stuck, true, true
	}
	return f
}

func (r *stateRules) fullLedger() finding {
	w := &r.track.Waits
	var full []partition
	for _, p := range w.Partitions {
		if lasted(p.FullSince, fullLedgerDelay, w.CountedAt) && p.wait(w.CountedAt) >= fullLedgerDelay {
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
	queue := textfmt.ShellOperands(r.status.Queue)
	return finding{
		since: full[0].FullSince, reason: "In " + where + ", blocked keys have filled the ledger, so other keys wait too",
		advice: "Fix what makes those keys fail, and run holdfast resume " + queue + ". Or release them with holdfast park " + queue + ". A restart does not help",
	}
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
		state: Failing, kind: incident.Failing, since: since, due: lasted(since, outageDelay, r.now), advice: inPlaceAdvice,
		reason: reason + r.inReplicasClause(holding) + ", and later ones with the same key wait",
	}
}
