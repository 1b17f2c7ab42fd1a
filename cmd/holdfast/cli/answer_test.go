package cli

import (
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/failures"
)

func TestAnswer_waits_for_a_person_if_the_caller_may_have_an_answer_already(t *testing.T) {
	o := newStoreFixture(t)
	o.DeclareQueue("replies")
	o.storeUsualFailures()
	o.leaveKilledPlan(failures.Request{Kind: failures.Answer, Filter: storebackend.NumberFilter(1), Edit: &failures.Edit{Body: []byte("1")}}, 1)
	o.runLine("plan cancel 1", cmdutil.ExitOK)
	o.serve("orders.parked")
	r := o.runLine("answer orders #1 --body 2", cmdutil.ExitIncomplete, "ready, not started", "its caller may have an answer already", "nothing was sent")
	o.runLine(o.suggestedCommand(r, "plan start"), cmdutil.ExitOK, "answered 1")
	o.runLine("answer orders #2 --body 2", cmdutil.ExitOK, "answered 1")
}
