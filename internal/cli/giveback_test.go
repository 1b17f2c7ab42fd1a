package cli

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

// killedGiveBack leaves plan 1 as a kill does, with two of its three messages on their way.
func killedGiveBack(t *testing.T) *office {
	t.Helper()
	o := newOffice(t)
	o.vars["HOLDFAST_BROKER"] = "nats://h" // which has no management API to ask
	o.DeclareQueue("orders.dlq")
	in, err := o.store.Intake(t.Context(), "default", "orders.dlq")
	o.ok(err)
	for _, id := range []string{"a", "b", "c"} {
		o.ok(in.Keep(t.Context(), []*broker.Stored{{Queue: "orders.dlq", Message: &broker.Message{ID: id}}}))
	}
	o.ok(o.store.CatchUp(t.Context()))
	o.killed(failures.Request{Kind: failures.GiveBack}, 2)
	return o
}

// killed leaves a new plan as a kill does, with its messages up to that number on their way.
func (o *office) killed(r failures.Request, upTo int) {
	o.t.Helper()
	by := failures.Act{By: "anna", Why: "leaving"}
	p, err := o.store.Plans.New(o.t.Context(), r, by)
	o.ok(err)
	o.ok(o.store.Plans.Start(o.t.Context(), p.ID, by))
	db, err := sql.Open("sqlite", strings.TrimPrefix(o.vars["HOLDFAST_STORE"], "sqlite:"))
	o.ok(err)
	_, err = db.Exec(`UPDATE holdfast_failure_plans SET record = replace(record, '"Reserved":0', $1) WHERE id = $2`, fmt.Sprint(`"Reserved":`, upTo), p.ID)
	o.ok(errors.Join(err, db.Close()))
}

func TestGiveBack_needs_no_serve_to_free_the_messages_of_a_cancelled_plan(t *testing.T) {
	o := killedGiveBack(t)
	o.do("plan cancel 1", exitOK)
	o.do("store give-back", exitOK, "returned 3 messages")
	o.do("plan show 1", exitOK, "in doubt 2")
}

func TestGiveBack_warns_of_what_an_earlier_plan_may_have_delivered(t *testing.T) {
	o := killedGiveBack(t)
	o.do("plan cancel 1", exitOK)
	o.do("store give-back", exitOK, "2 messages may exist twice")
}

func TestGiveBack_that_was_killed_does_not_wait_for_a_serve(t *testing.T) {
	o := killedGiveBack(t)
	if r := o.do("plan show 1", exitOK, "only holdfast store give-back"); strings.Contains(r.errOut, "until you start one") {
		t.Error(r.errOut)
	}
}

func TestPlan_does_not_call_a_message_unreached_while_its_copy_may_have_arrived(t *testing.T) {
	o := killedGiveBack(t)
	o.do("plan pause 1", exitOK, "sent without a confirm 2, to go 1")
	o.do("plan cancel 1", exitOK, "sent without a confirm 2, not reached 1")
	o.do("plan list", exitOK, "2 of 3")
	o.do("groups", exitOK, "2 of 3")
	o.do("plan show 1 --watch", exitIncomplete, "has not reached 1 message")
	o.do("plan new --all --discard --why old", exitOK)
	o.do("plan show 1", exitOK, "in doubt 2, not reached 1")
}

func TestPlan_does_not_say_that_it_has_not_reached_0_messages(t *testing.T) {
	o := newOffice(t)
	o.usual()
	o.killed(failures.Request{Kind: failures.Replay}, 4)
	o.do("plan cancel 1", exitOK)
	o.do("plan show 1 --watch", exitIncomplete, "plan 1 has not finished")
}

func TestPlan_does_not_advise_to_cancel_a_cancelled_plan(t *testing.T) {
	o := killedGiveBack(t)
	db, err := sql.Open("sqlite", strings.TrimPrefix(o.vars["HOLDFAST_STORE"], "sqlite:"))
	o.ok(err)
	_, err = db.Exec(`UPDATE holdfast_failure_plans SET record = replace(record, '"Until":"0001', '"Until":"2999')`) // its lease still runs
	o.ok(errors.Join(err, db.Close()))
	o.do("plan new --all --discard --why old", exitIncomplete, "3 in plan 1; cancel that one")
	o.do("plan cancel 1", exitOK)
	o.do("plan new --all --discard --why old", exitOK, "2 refused: plan 1 is cancelled")
}

func TestGiveBack_does_not_advise_another_run_for_secret_messages(t *testing.T) {
	o := killedGiveBack(t)
	o.do("plan cancel 1", exitOK)
	in, err := o.store.Intake(t.Context(), "default", "invites.dlq")
	o.ok(err)
	o.DeclareQueue("invites.dlq")
	o.ok(in.Keep(t.Context(), []*broker.Stored{{Queue: "invites.dlq", Message: &broker.Message{ID: "d"}}}))
	o.ok(o.store.SetPolicy(t.Context(), failures.Policy{SensitiveKeys: []string{"queue:invites.dlq"}}, failures.Act{By: "anna", Why: "tokens"}))
	o.do("plan new place:orders.dlq --discard --why old", exitOK)
	o.do("store give-back", exitIncomplete, "again for those that do not match sensitive_keys")
	o.do("plan cancel 2", exitOK)
	for _, returned := range []string{"returned 3 messages", "returned 0 messages"} {
		if r := o.do("store give-back", exitIncomplete, returned, "--discard"); strings.Contains(r.errOut, "command again") {
			t.Error(r.errOut)
		}
	}
	o.do("plan new place:invites.dlq --discard --why tokens", exitOK, "1 message")
}
