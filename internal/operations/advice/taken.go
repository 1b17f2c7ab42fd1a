package advice

import (
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
)

// OtherPlan describes a plan (a replay or discard in the failure store) that already has some of the messages which a
// new plan has selected.
type OtherPlan struct {
	// IsVisible is false if the person may not see that plan, or if it has ended since.
	IsVisible bool

	// IsReplaying is true if it is a replay that runs.
	IsReplaying bool
}

// FindOtherPlan looks a plan up among the open ones that a person may see.
func FindOtherPlan(status *failures.Status, id int64) OtherPlan {
	i := slices.IndexFunc(status.Plans, func(p failures.Plan) bool { return p.ID == id })
	if i < 0 {
		return OtherPlan{}
	}
	plan := &status.Plans[i]
	return OtherPlan{IsVisible: true, IsReplaying: plan.Kind == failures.Replay && plan.Stage.Active()}
}

// WhyNotToCancel returns the reason not to suggest cancelling the plan to free its count messages, or "" if that is
// good advice. Nobody should stop a replay that is under way just to make another, and nobody can cancel a plan that
// they may not see.
func (p OtherPlan) WhyNotToCancel(count int64) string {
	them := "them"
	if count == 1 {
		them = "it"
	}
	switch {
	case p.IsReplaying:
		return "a replay already has " + them
	case !p.IsVisible: // its kind is not known
		return "a replay or a discard already has " + them
	}
	return ""
}
