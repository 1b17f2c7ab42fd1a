package cli

import (
	"database/sql"
	"errors"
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
	by := failures.Act{By: "anna", Why: "leaving"}
	p, err := o.store.Plans.New(t.Context(), failures.Request{Kind: failures.GiveBack}, by)
	o.ok(err)
	o.ok(o.store.Plans.Start(t.Context(), p.ID, by))
	db, err := sql.Open("sqlite", strings.TrimPrefix(o.vars["HOLDFAST_STORE"], "sqlite:"))
	o.ok(err)
	_, err = db.Exec(`UPDATE holdfast_failure_plans SET record = replace(record, '"Reserved":0', '"Reserved":2')`)
	o.ok(errors.Join(err, db.Close()))
	return o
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
