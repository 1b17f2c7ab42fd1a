package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
)

const signoffLead = "20 of 23 have body.step: signoff"

// parkWithoutErrors parks 23 imported dead letters of one customer, of which 20 are sign-offs.
func (f *fake) parkWithoutErrors() {
	for i := range 23 {
		step := "signoff"
		if i < 3 {
			step = "start"
		}
		f.park("orders.parked", fmt.Sprintf("c%07d-capture", i), func(c *broker.Capture, m *broker.Message) {
			c.Error = fingerprint.NoError + "rejected, from orders"
			c.FailedAt = time.Now()
			m.Body = fmt.Appendf(nil, `{"id":%d,"name":"Lovelace","step":%q}`, i, step)
		})
	}
}

func (f *fake) wantNone(r result, texts ...string) {
	f.t.Helper()
	for _, text := range texts {
		if strings.Contains(r.out+r.errOut, text) {
			f.t.Errorf("says %q\nstdout: %s\nstderr: %s", text, r.out, r.errOut)
		}
	}
}

// checkLead wants the lead in the text of parked, and nowhere else.
func (o *storeFixture) checkLead(lines ...string) {
	o.t.Helper()
	for _, line := range lines {
		o.wantNone(o.runLine(line, cmdutil.ExitOK, signoffLead), "Lovelace")
		o.wantNone(o.runLine(line+" -o json", cmdutil.ExitOK), "signoff")
		o.wantNone(o.runLine(line+" -o csv", cmdutil.ExitOK), "signoff")
	}
}

func (o *storeFixture) checkConfigurationHidesLead() {
	o.t.Helper()
	for _, config := range []string{"hide: {fields: [step]}", "sensitive_keys: ['queue:orders']", "sensitive_keys: [orders.created]", "hide: {feilds: [step]}"} {
		o.configure(config)
		o.wantNone(o.run("parked", "orders"), "signoff")
		o.wantNone(o.run("parked"), "signoff")
	}
	delete(o.vars, "HOLDFAST_CONFIG")
}

func TestLead_on_the_broker(t *testing.T) {
	o := newStoreFixture(t)
	o.parkWithoutErrors()
	o.checkLead("parked orders", "parked")
	o.checkConfigurationHidesLead()
	o.runLine("parked orders --limit 20", cmdutil.ExitOK, "17 of 20 have body.step: signoff")
}

func TestLead_in_the_store(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.parkWithoutErrors()
		o.drainOnce("orders.parked")
		o.must(o.store.CatchUp(t.Context()))
		o.checkLead("parked orders", "parked")
		delete(o.vars, "HOLDFAST_BROKER")
		o.checkLead("parked")
		if o.console == nil { // as for a body, a console's own rules decide
			o.checkConfigurationHidesLead()
		} else {
			o.checkLead("parked orders")
			for person, maySee := range map[string]bool{"otto": true, "rita": false, "hugo": false} {
				o.vars["HOLDFAST_ACTOR"] = person
				if r := o.run("parked", "orders"); strings.Contains(r.out+r.errOut, "signoff") != maySee {
					t.Errorf("%s sees:\n%s%s", person, r.out, r.errOut)
				}
			}
			o.vars["HOLDFAST_ACTOR"] = "anna"
		}
		for _, policy := range []failures.Policy{{Hide: failures.Hiding{Fields: []string{"step"}}}, {SensitiveKeys: []string{"queue:orders"}}} {
			o.must(policytest.Weaken(t.Context(), o.store, policy, failures.Act{By: "anna", Why: "test"}))
			o.wantNone(o.runLine("parked", cmdutil.ExitOK, "23"), "signoff")
		}
		if o.console != nil {
			o.wantNone(o.runLine("parked orders", cmdutil.ExitOK, "match sensitive_keys"), "signoff", "holdfast replay")
		}
	})
}

func TestParked_says_where_dead_letters_with_an_id_in_their_queue_come_from(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for i, queue := range []string{"jobs-0b9f6c1e-5d0a-4c57-9d3e-7a1b2c3d4e5f", "jobs-7e2d4a90-13bc-4f68-8a45-c0ffee123456"} {
		f.park("holdfast.parked", fmt.Sprint("capture-", i), func(c *broker.Capture, _ *broker.Message) {
			c.Error = fingerprint.NoError + "rejected, from " + queue
			c.Origin.Queue = queue
		})
	}
	f.want(f.run("parked"), cmdutil.ExitOK, "rejected, from 2 queues", "jobs-0b9f6c1e", "jobs-7e2d4a90")
}

func TestParked_suggests_no_replay_of_sensitive_messages(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeFailures(sensitive.HiddenError)
		o.park("orders.parked", "c9000000-capture", func(c *broker.Capture, _ *broker.Message) { c.Error = sensitive.HiddenError })
		const remark = "no replay sends the messages that match sensitive_keys"
		o.wantNone(o.runLine("parked orders --no-store", cmdutil.ExitOK, remark), "holdfast replay")
		o.storeFailures("bank down")
		o.wantNone(o.runLine("parked orders", cmdutil.ExitOK, remark, "--group "+fingerprint.ID("bank down")), "all groups")
		if o.console != nil {
			delete(o.vars, "HOLDFAST_BROKER")
			o.runLine("parked orders", cmdutil.ExitOK, remark, "group:"+fingerprint.ID("bank down"))
		}
	})
}

// parkRejected parks dead letters without an error, as RabbitMQ has rejected them.
func (f *fake) parkRejected(count int, body func(i int) string) {
	for i := range count {
		f.park("orders.parked", fmt.Sprintf("c%07d-capture", i), func(c *broker.Capture, m *broker.Message) {
			c.Error = fingerprint.NoError + "rejected, from orders"
			c.FailedAt = time.Now()
			m.Body = []byte(body(i))
			m.Headers["x-ward"] = "oncology"
		})
	}
}

func TestLead_is_no_copy_of_a_hidden_value(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.parkRejected(4, func(int) string {
			return `{"diagnosis":"leukemia","type":"leukemia","kind":"OncologyVisit","step":"signoff"}`
		})
		check := func(lines ...string) {
			for _, line := range lines {
				o.wantNone(o.runLine(line, cmdutil.ExitOK, "no error was recorded"), "leukemia", "Oncology")
			}
		}
		if o.console == nil {
			o.configure("hide: {fields: [diagnosis], headers: [x-ward]}")
			check("parked orders", "parked")
		}
		o.drainOnce("orders.parked")
		o.must(o.store.CatchUp(t.Context()))
		if o.console == nil {
			check("parked orders", "groups")
			delete(o.vars, "HOLDFAST_CONFIG")
		}
		hiding := failures.Hiding{Fields: []string{"diagnosis"}, Headers: []string{"x-ward"}}
		o.must(o.store.SetPolicy(t.Context(), failures.Policy{Hide: hiding}, failures.Act{By: "anna", Why: "test"}))
		o.must(o.store.CatchUp(t.Context()))
		check("parked orders", "parked", "groups")
		delete(o.vars, "HOLDFAST_BROKER")
		check("parked")
		if o.console != nil {
			check("parked orders")
		}
		o.runLine("groups", cmdutil.ExitOK, "all 4 have body.step: signoff")
	})
}

func TestLead_counts_all_that_was_read_or_names_its_sample(t *testing.T) {
	o := newStoreFixture(t)
	o.parkRejected(400, func(i int) string {
		if i < 50 {
			return `{"step":"approval"}`
		}
		return `{"step":"ship"}`
	})
	o.runLine("parked orders", cmdutil.ExitOK, "350 of 400 have body.step: ship")
	o.drainOnce("orders.parked")
	o.must(o.store.CatchUp(t.Context()))
	o.runLine("groups", cmdutil.ExitOK, "50 of the newest 50 have body.step: ship")
}

func TestParked_through_a_console_names_the_recipe_that_records_errors(t *testing.T) {
	o := newConsoleFixture(t)
	o.DeclareQueue("orders.dlq")
	in, err := o.store.Intake(t.Context(), "main", "orders.dlq")
	o.must(err)
	death := map[string]any{"queue": "orders", "reason": "rejected", "count": int64(1)}
	letter := &broker.Message{ID: "a", Headers: map[string]any{"x-death": []any{death}}, Origin: broker.Origin{Queue: "orders"}}
	o.must(in.Keep(t.Context(), []*broker.Stored{{Queue: "orders.dlq", DeadLettered: "rejected", Message: letter}}))
	o.must(o.store.CatchUp(t.Context()))
	delete(o.vars, "HOLDFAST_BROKER")
	o.runLine("parked orders", cmdutil.ExitOK, "keep-your-library.md#plain-clients-of-rabbitmq")
}
