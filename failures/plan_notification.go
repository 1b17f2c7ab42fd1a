package failures

import (
	"fmt"
	"strconv"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
)

// memoFinishedUnattended is the kind of a [Memo], a small record that expires. It names a finished plan which has kept
// trying, or has waited for a release.
const memoFinishedUnattended = "released plan"

// listForResultNotification lists a finished plan in a memo for a day, so that [resultNotifications] finds it although
// it is no longer open.
func (p retrySchedule) listForResultNotification(t *tx) {
	t.Upsert(failuredb.Row{Table: "memos", Key: "kind name", Keep: "until_at value"},
		memoFinishedUnattended, strconv.FormatInt(p.ID, 10), microsOf(t.Now.Add(day)), "")
}

// resultNotifications returns the notifications about plans that go on by themselves, which no person watches. One is
// due if a plan has given up on messages, and one when it has finished and its outcomes are in or overdue.
func resultNotifications(t *tx) (all []Notification) {
	for _, p := range openPlans(t) {
		// Both loops start from the notification of a stopped plan, which has the plan's owners, and reword it.
		if gaveUpAt := p.Followed.GaveUpAt; t.Now.Sub(gaveUpAt) < day {
			n := p.stopNotification(t)
			n.Kind = "gave_up"
			n.ID = fmt.Sprintf("gave_up/%d/%d", p.ID, gaveUpAt.Unix())
			n.Text = fmt.Sprintf("Plan %d has given up on %s, and keeps trying any others", p.ID, textfmt.Amount(p.Followed.GaveUp, "message"))
			all = append(all, n)
		}
	}
	for _, memo := range queryMemos(t, memoFinishedUnattended, `ORDER BY until_at`) {
		id, _ := strconv.ParseInt(memo.Key, 10, 64) // an error gives 0, for which no plan is found
		p, err := findPlan(t, id)
		if err != nil {
			continue
		}
		if p.Awaited() > 0 && t.Now.Sub(p.ChangedAt) < outcomeTimeout {
			continue
		}
		n := p.stopNotification(t)
		n.ID = "plan_finished/" + memo.Key
		n.Kind = "plan_finished"
		when := "and no longer keeps trying"
		if p.Release != "" {
			when = "after release " + p.Release
		}
		p.Plan = p.retries().countedOnce()
		n.Text = fmt.Sprintf("Plan %d has finished %s. Of %s: %d done, %d failed again, %d without news, %d not sent",
			id, when, textfmt.Amount(p.Total, "message"), p.Fates[Done], p.Failed(), p.Fates[Sent]+p.Fates[NoNews]+p.InDoubt, sum(p.Skipped))
		all = append(all, n)
	}
	return all
}
