package console

import (
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
)

// A message can be in only one open plan. The question before a plan, the editor and the preview all name the other
// plans that have some of their messages, and say how to free those.

// selection is a [failures.Selection] on a page.
type selection struct {
	Queues   []failures.QueueCount
	Taken    []takenMessages
	Replaces []int64 // the user's own plans that the new one cancels
}

func (rc *requestContext) selectionOf(f failures.Filter, held failures.HeldCount, status *failures.Status) (selection, error) {
	found, err := rc.scopedStore.Plans.Select(rc.ctx, f, held, rc.user.Name)
	return selection{Queues: found.Queues, Taken: describeTaken(found.Taken, status), Replaces: found.Replaces}, err
}

// Taken describes the other plans that had some of the messages which this one's filter matches.
func (page planPage) Taken() []takenMessages { return describeTaken(page.Plan.Taken, page.Status) }

// takenMessages are those that one other plan has.
type takenMessages struct {
	Plan, Count int64
	State       string // as in "is paused"; empty if the user may not see the plan, or if it has ended since
	NextStep    string
}

// describeTaken takes the numbers of messages by the id of their plan.
func describeTaken(counts map[int64]int64, status *failures.Status) (all []takenMessages) {
	for _, id := range slices.Sorted(maps.Keys(counts)) {
		taken := takenMessages{Plan: id, Count: counts[id]}
		them := verbFor(taken.Count, "it", "them")
		i := slices.IndexFunc(status.Plans, func(p failures.Plan) bool { return p.ID == id })
		if i >= 0 {
			taken.State = advice.StagePhrase(&status.Plans[i])
		}
		switch {
		case i < 0:
			taken.NextStep = "Unless that plan has ended since, an operator of all its queues can cancel it to free " + them
		case advice.FindOtherPlan(status, id).IsReplaying:
			taken.NextStep = fmt.Sprintf("It will send %s, unless you cancel it", them)
		case status.Plans[i].CanChangeEdit():
			taken.NextStep = fmt.Sprintf("Choose “Change the edit” there, or cancel that one to free %s", them)
		default:
			taken.NextStep = "Cancel that one to free " + them
		}
		all = append(all, taken)
	}
	return all
}

// MayHaveFailed is false if the list's filter names only states from which no plan takes a message.
func (l messageList) MayHaveFailed() bool {
	states, err := l.Filter.States()
	return err != nil || slices.Contains(states, failures.Waiting)
}

// Discards returns the first few plans that have discarded the listed messages. Each can be undone on its page.
func (l messageList) Discards() (plans []int64) {
	const most = 5
	for _, m := range l.Messages {
		if m.State == failures.Discarded && !slices.Contains(plans, m.Plan) && len(plans) < most {
			plans = append(plans, m.Plan)
		}
	}
	return plans
}
