package plancmd

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// After a command has shown a plan (a bulk replay or discard of stored messages), it suggests what to type next.

// suggestNextSteps suggests the commands that fit the plan's stage.
func (v *View) suggestNextSteps() {
	plan := &v.Plan
	var waitFlag []string
	if plan.Kind != failures.Discard { // starting a discard waits for its end anyway
		waitFlag = []string{"--wait"}
	}
	switch plan.Stage {
	case failures.Ready:
		v.Suggest("start it", v.subcommand("start", waitFlag...))
	case failures.Asked: // a second person must approve it
		v.Suggest("they type", v.subcommand("approve"))
	case failures.Paused, failures.Stopped:
		if plan.Waits() { // it goes on by itself, and starting it now would replay into the same failure
			v.Suggest("check on it", v.subcommand("show"))
			break
		}
		v.Suggest("continue", v.subcommand("start", waitFlag...))
		v.suggestAfterFailedTrial()
	case failures.Trying, failures.Running:
		v.Suggest("follow it", v.subcommand("show", "--wait"))
	}
	v.suggestOtherEdit()
	if !plan.Stage.Final() {
		v.Suggest("cancel it", v.subcommand("cancel"))
	}
	if plan.Edit != nil && !plan.Stage.Final() && !v.Remote() { // through a console, the body may lack hidden values
		v.Suggest("whole body", v.subcommand("show", "--body"))
	}
	if hasTroubledMessages(plan) {
		v.Suggest("the troubles", v.subcommand("show", "--troubled"))
	}
	// A discard can be undone until retention removes its messages. Fates counts the plan's messages by state.
	retention := cmp.Or(plan.KeepClosed, v.Snapshot.Policy.KeepClosed) // a team's setting, or else the store's
	if plan.Fates[failures.Discarded] > 0 && !plan.OnCopy && v.Snapshot.At.Sub(plan.ChangedAt) < retention {
		v.Suggest("undo ("+textfmt.Age(retention)+")", v.subcommand("undo"))
	}
}

func hasTroubledMessages(p *failures.Plan) bool {
	return len(p.Refused) > 0 || len(p.Skipped) > 0 || p.InDoubt > 0 || p.Failed() > 0
}

// suggestAfterFailedTrial suggests other ways to go on with a replay that has stopped because its trial (the first few
// messages) has failed, or lacks results.
func (v *View) suggestAfterFailedTrial() {
	plan := &v.Plan
	hasTrial := plan.Kind == failures.Replay && !plan.NoTrial
	lacksResults := plan.Trial.Heard < plan.Trial.Sent // Heard counts the messages that have had an outcome
	hasNotPassed := plan.Trial.Failed > 0 || lacksResults
	if plan.Stage == failures.Stopped && hasTrial && hasNotPassed {
		v.Suggest("after a fix", v.subcommand("start", "--after-release"))
		v.Suggest("in an outage", v.subcommand("start", "--keep-trying"))
		v.Suggest("send anyway", v.subcommand("start", "--despite-failures"))
	}
}

// suggestOtherEdit suggests holdfast plan edit if the plan's edited messages have failed again.
func (v *View) suggestOtherEdit() {
	if v.Plan.CanChangeEdit() && v.Plan.Failed() > 0 && v.Plan.Stage != failures.Cancelled {
		v.Suggest("change edit", v.subcommand("edit", "--set", "FIELD=VALUE"))
	}
}
