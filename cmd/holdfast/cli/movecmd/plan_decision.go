package movecmd

// This file decides what a command does if a failure store drains some of its queues. The stored messages need a plan,
// which is a job that the store keeps. "The rest" are the messages in the other queues, which are still on the broker.

// planFacts is what [preparePlan] has found out.
type planFacts struct {
	hasMatches bool // the store has selected messages, or a plan would take held ones
	hasFilter  bool // there is a filter that selects exactly those messages
	canRun     bool // --why is given, not needed or can be asked for, and the messages are known to be this broker's

	// advice tells the user what to do if the plan does not run.
	advice string

	leftOnBroker   string // describes the rest; empty if there is none
	maySendRest    bool   // see [restFacts.maySend]
	hasUnconfirmed bool   // the filter leaves out messages whose origin nobody has confirmed
}

type planAction int

const (
	refusePlan      planAction = iota
	runPlan                    // and leave the rest, if there is any
	runPlanWithRest            // the command sends the rest, after one question for both
	sendRestOnly               // nothing in the store is selected
)

// planDecision is what the command does.
type planDecision struct {
	action  planAction
	refusal string // with refusePlan, the command's error
	leftOut string // with other actions, what the command leaves, which it reports as an error at its end; or ""
}

func decidePlan(facts planFacts) planDecision {
	sendsRest := facts.leftOnBroker != "" && facts.maySendRest
	if sendsRest && !facts.hasMatches {
		return planDecision{action: sendRestOnly}
	}
	decision := planDecision{action: runPlan, leftOut: facts.leftOnBroker}
	if sendsRest {
		decision = planDecision{action: runPlanWithRest}
	}
	if !facts.hasFilter || !facts.canRun {
		refusal := "nothing was done: " + facts.advice
		if decision.leftOut != "" {
			refusal += "\n" + decision.leftOut
		}
		return planDecision{action: refusePlan, refusal: refusal}
	}
	if decision.leftOut == "" && facts.hasUnconfirmed {
		decision.leftOut = "this leaves out the messages whose queue is not known, or not confirmed"
	}
	return decision
}

// restFacts say whether a command may send the rest itself, beside its plan.
type restFacts struct {
	canSend       bool // the command is a replay, and the user has named or confirmed the sources
	isOtherBroker bool // the stored messages may be another broker's

	needsApproval bool // a second person must approve each plan
	isTeamMember  bool // the user sees only their team's messages
	isScheduled   bool // the plan runs later, or keeps trying

	storeHasDeadLetters  bool
	brokerHasDeadLetters bool
}

// maySend is false wherever the store would control a replay, because the rest is sent at once and would bypass
// that. It is also false if both sides have dead letters: those may be copies of each other, and nothing would notice.
func (f restFacts) maySend() bool {
	isControlled := f.needsApproval || f.isTeamMember || f.isScheduled
	mayHaveCopies := f.storeHasDeadLetters && f.brokerHasDeadLetters
	return f.canSend && !f.isOtherBroker && !isControlled && !mayHaveCopies
}
