package movecmd

import (
	"testing"
)

func TestDecidePlan(t *testing.T) {
	const (
		rest        = "this leaves 2 messages in orders.dlq"
		unconfirmed = "this leaves out the messages whose queue is not known, or not confirmed"
	)
	for _, c := range []struct {
		name   string
		change func(*planFacts)
		want   planDecision
	}{
		{"all is in the store", func(*planFacts) {}, planDecision{action: runPlan}},
		{"no reason was given", func(f *planFacts) { f.canRun = false }, planDecision{refusal: "nothing was done: advice"}},
		{"no filter is exact", func(f *planFacts) { f.hasFilter = false }, planDecision{refusal: "nothing was done: advice"}},
		{"there is no rest to send", func(f *planFacts) { f.maySendRest = true }, planDecision{action: runPlan}},
		{"the rest must stay", func(f *planFacts) { f.leftOnBroker = rest }, planDecision{action: runPlan, leftOut: rest}},
		{"a refusal names the rest too", func(f *planFacts) {
			f.leftOnBroker = rest
			f.canRun = false
		}, planDecision{refusal: "nothing was done: advice\n" + rest}},
		{"the rest follows the plan", func(f *planFacts) {
			f.leftOnBroker = rest
			f.maySendRest = true
		}, planDecision{action: runPlanWithRest}},
		{"the rest is not sent if its plan is refused", func(f *planFacts) {
			f.leftOnBroker = rest
			f.maySendRest = true
			f.canRun = false
		}, planDecision{refusal: "nothing was done: advice"}},
		{"only the rest matches, so no reason is needed", func(f *planFacts) {
			*f = planFacts{leftOnBroker: rest, maySendRest: true}
		}, planDecision{action: sendRestOnly}},
		{"some origins are not confirmed", func(f *planFacts) { f.hasUnconfirmed = true }, planDecision{action: runPlan, leftOut: unconfirmed}},
	} {
		facts := planFacts{hasMatches: true, hasFilter: true, canRun: true, advice: "advice"}
		c.change(&facts)
		if got := decidePlan(facts); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestAllowSending(t *testing.T) {
	for _, c := range []struct {
		name  string
		facts restFacts
		want  bool
	}{
		{"a plain replay", restFacts{canSend: true}, true},
		{"a command that cannot send", restFacts{}, false},
		{"another broker's store", restFacts{canSend: true, isOtherBroker: true}, false},
		{"approval", restFacts{canSend: true, needsApproval: true}, false},
		{"a team's member", restFacts{canSend: true, isTeamMember: true}, false},
		{"a schedule", restFacts{canSend: true, isScheduled: true}, false},
		{"dead letters only in the store", restFacts{canSend: true, storeHasDeadLetters: true}, true},
		{"dead letters only on the broker", restFacts{canSend: true, brokerHasDeadLetters: true}, true},
		{"dead letters on both sides", restFacts{canSend: true, storeHasDeadLetters: true, brokerHasDeadLetters: true}, false},
	} {
		if got := c.facts.maySend(); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
