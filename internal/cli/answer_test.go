package cli

import (
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
)

func TestAnswer_waits_for_a_person_if_the_caller_may_have_an_answer_already(t *testing.T) {
	o := newOffice(t)
	o.DeclareQueue("replies")
	o.usual()
	o.killed(failures.Request{Kind: failures.Answer, Filter: byNumber(1), Edit: &failures.Edit{Body: []byte("1")}}, 1)
	o.do("plan cancel 1", exitOK)
	o.serve("orders.parked")
	r := o.do("answer orders #1 --body 2", exitIncomplete, "ready, not started", "its caller may have an answer already", "nothing was sent")
	o.do(o.suggested(r, "plan start"), exitOK, "answered 1")
	o.do("answer orders #2 --body 2", exitOK, "answered 1")
}
