package demo

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// These are the sentences that the demo prints as it goes. An order is parked when it has finally failed, and then
// waits in the failure store. A plan is a job that replays parked orders. It tries one first, and stops by itself if
// that one fails again.

const (
	verdictsText = "an error is retried, Busy means later, and Park means never"
	outageText   = "billing is down: the health check fails, so orders wait and spend no attempt"
	recoveryText = "billing is back: the orders go on"
)

func arrivalsText(orders, sentBefore int) string {
	if sentBefore > 0 {
		return fmt.Sprintf("%d of %d orders are known from an earlier run; going on from there", sentBefore, orders)
	}
	return fmt.Sprintf("%d orders come in", orders)
}

func parkedText(waiting failures.GroupList) string {
	if len(waiting.Groups) == 0 {
		return "every order is settled, and nothing is parked"
	}
	return fmt.Sprintf("the failure store has %s in %s; the largest: %s",
		countWithNoun(int(waiting.Messages.N), "parked order"), countWithNoun(waiting.Total, "group"), waiting.Groups[0].Title)
}

// trialText announces the plan that runs before the fix. ToGo counts the orders that it has not reached yet.
func trialText(p failures.Plan) string {
	return fmt.Sprintf("the bug is still there, but plan %d replays %s; it tries one first", p.ID, countWithNoun(int(p.ToGo()), "order"))
}

func tooEarlyText(p failures.Plan) string {
	if p.Stage != failures.Stopped { // a plan with one order has nothing left to stop
		return fmt.Sprintf("plan %d came too early: %v", p.ID, errNoRate)
	}
	return fmt.Sprintf("plan %d has stopped by itself: %s", p.ID, p.Note)
}

func replayText(p failures.Plan) string {
	orders := countWithNoun(int(p.ToGo()), "order")
	if p.Stage == failures.Ready { // a new plan, and not the one that has stopped
		return fmt.Sprintf("plan %d replays the %s that failed again", p.ID, orders)
	}
	return fmt.Sprintf("the bug is fixed: plan %d continues with %s", p.ID, orders)
}

func endText(malformed int) string {
	if malformed == 0 {
		return "the end: every order is accounted for"
	}
	return fmt.Sprintf("the end: %s malformed and parked, unchanged, until a person decides", countWithVerb(malformed, "order"))
}

func countWithNoun(n int, noun string) string { return textfmt.Count(n, noun) }

// countWithVerb returns a text such as "1 order is" or "2 orders are".
func countWithVerb(n int, noun string) string {
	if n == 1 {
		return countWithNoun(n, noun) + " is"
	}
	return countWithNoun(n, noun) + " are"
}
