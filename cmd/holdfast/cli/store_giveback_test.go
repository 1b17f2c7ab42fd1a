package cli

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
)

// killedGiveBack leaves plan 1 as a kill does, with two of its three messages on their way.
func killedGiveBack(t *testing.T) *storeFixture {
	t.Helper()
	o := newStoreFixture(t)
	o.vars["HOLDFAST_BROKER"] = "nats://h" // which has no management API to ask
	o.DeclareQueue("orders.dlq")
	in, err := o.store.Intake(t.Context(), "default", "orders.dlq")
	o.must(err)
	for _, id := range []string{"a", "b", "c"} {
		o.must(in.Keep(t.Context(), []*broker.Stored{{Queue: "orders.dlq", Message: &broker.Message{ID: id}}}))
	}
	o.must(o.store.CatchUp(t.Context()))
	o.leaveKilledPlan(failures.Request{Kind: failures.GiveBack}, 2)
	return o
}

// leaveKilledPlan leaves a new plan as a kill does, with its messages up to that number on their way.
func (o *storeFixture) leaveKilledPlan(r failures.Request, upTo int) {
	o.t.Helper()
	by := failures.Act{By: "anna", Why: "leaving"}
	p, err := o.store.Plans.New(o.t.Context(), r, by)
	o.must(err)
	o.must(o.store.Plans.Start(o.t.Context(), p.ID, by))
	db, err := sql.Open("sqlite", strings.TrimPrefix(o.vars["HOLDFAST_STORE"], "sqlite:"))
	o.must(err)
	_, err = db.Exec(`UPDATE holdfast_failure_plans SET record = replace(record, '"Reserved":0', $1) WHERE id = $2`, fmt.Sprint(`"Reserved":`, upTo), p.ID)
	o.must(errors.Join(err, db.Close()))
}

func TestGiveBack_needs_no_serve_to_free_the_messages_of_a_cancelled_plan(t *testing.T) {
	o := killedGiveBack(t)
	o.runLine("plan cancel 1", cmdutil.ExitOK)
	o.runLine("store give-back", cmdutil.ExitOK, "returned 3 messages")
	o.runLine("plan show 1", cmdutil.ExitOK, "in doubt 2")
}

func TestGiveBack_warns_of_what_an_earlier_plan_may_have_delivered(t *testing.T) {
	o := killedGiveBack(t)
	o.runLine("plan cancel 1", cmdutil.ExitOK)
	o.runLine("store give-back", cmdutil.ExitOK, "2 messages may exist twice")
}

func TestGiveBack_that_was_killed_does_not_wait_for_a_serve(t *testing.T) {
	o := killedGiveBack(t)
	if r := o.runLine("plan show 1", cmdutil.ExitOK, "only holdfast store give-back"); strings.Contains(r.errOut, "until you start one") {
		t.Error(r.errOut)
	}
}

func TestPlan_does_not_call_a_message_unreached_while_its_copy_may_have_arrived(t *testing.T) {
	o := killedGiveBack(t)
	o.runLine("plan pause 1", cmdutil.ExitOK, "sent without a confirm 2, to go 1")
	o.runLine("plan cancel 1", cmdutil.ExitOK, "sent without a confirm 2, not reached 1")
	o.runLine("plan list", cmdutil.ExitOK, "2 of 3")
	o.runLine("groups", cmdutil.ExitOK, "2 of 3")
	o.runLine("plan show 1 --wait", cmdutil.ExitIncomplete, "has not reached 1 message")
	o.runLine("plan new --all --discard --why old", cmdutil.ExitOK)
	o.runLine("plan show 1", cmdutil.ExitOK, "in doubt 2, not reached 1")
}

func TestPlan_does_not_say_that_it_has_not_reached_0_messages(t *testing.T) {
	o := newStoreFixture(t)
	o.storeUsualFailures()
	o.leaveKilledPlan(failures.Request{Kind: failures.Replay}, 4)
	o.runLine("plan cancel 1", cmdutil.ExitOK)
	o.runLine("plan show 1 --wait", cmdutil.ExitIncomplete, "plan 1 has not finished")
}

func TestPlan_does_not_advise_to_cancel_a_cancelled_plan(t *testing.T) {
	o := killedGiveBack(t)
	db, err := sql.Open("sqlite", strings.TrimPrefix(o.vars["HOLDFAST_STORE"], "sqlite:"))
	o.must(err)
	_, err = db.Exec(`UPDATE holdfast_failure_plans SET record = replace(record, '"Until":"0001', '"Until":"2999')`) // its lease still runs
	o.must(errors.Join(err, db.Close()))
	o.runLine("plan new --all --discard --why old", cmdutil.ExitIncomplete, "3 in plan 1; cancel that one")
	o.runLine("plan cancel 1", cmdutil.ExitOK)
	o.runLine("plan new --all --discard --why old", cmdutil.ExitOK, "2 refused: plan 1 is cancelled")
}

func TestGiveBack_does_not_advise_another_run_for_secret_messages(t *testing.T) {
	o := killedGiveBack(t)
	o.runLine("plan cancel 1", cmdutil.ExitOK)
	in, err := o.store.Intake(t.Context(), "default", "invites.dlq")
	o.must(err)
	o.DeclareQueue("invites.dlq")
	o.must(in.Keep(t.Context(), []*broker.Stored{{Queue: "invites.dlq", Message: &broker.Message{ID: "d"}}}))
	o.must(o.store.SetPolicy(t.Context(), failures.Policy{SensitiveKeys: []string{"queue:invites.dlq"}}, failures.Act{By: "anna", Why: "tokens"}))
	o.runLine("plan new place:orders.dlq --discard --why old", cmdutil.ExitOK)
	o.runLine("store give-back", cmdutil.ExitIncomplete, "again for those that do not match sensitive_keys")
	o.runLine("plan cancel 2", cmdutil.ExitOK)
	for _, returned := range []string{"returned 3 messages", "returned 0 messages"} {
		if r := o.runLine("store give-back", cmdutil.ExitIncomplete, returned, "holdfast discard --filter"); strings.Contains(r.errOut, "command again") {
			t.Error(r.errOut)
		}
	}
	o.runLine("discard --filter place:invites.dlq --why tokens --yes", cmdutil.ExitOK, "1 message")
}
