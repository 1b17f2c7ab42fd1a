package cli

import (
	"context"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
)

func (o *storeFixture) wantOneQuestion(r result, question string) {
	o.t.Helper()
	o.want(r, cmdutil.ExitOK, question+" [y/N]")
	if n := strings.Count(r.errOut, "[y/N]"); n != 1 {
		o.t.Errorf("%d questions:\n%s", n, r.errOut)
	}
}

func TestReplay_in_a_store_asks_once_for_stored_and_held_messages(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeFailures("the database is down")
		o.hold("held", func(*broker.Capture) {})
		o.hold("other-error", func(c *broker.Capture) { c.Error = "no such customer" })
		o.runLine("replay orders --dry-run", cmdutil.ExitOK, "would replay 1 stored message", "this leaves 2 held messages")
		o.serve("orders.parked")
		o.consume(t, func(context.Context, *holdfast.Message) error { return nil })
		o.runLine("replay orders --error database --dry-run", cmdutil.ExitOK, "2  the database is down", "would replay 2 messages")
		o.runLine("replay orders --error database", cmdutil.ExitIncomplete, "give --why", "the same for 2 messages")
		o.runLine("plan new queue:orders --why fixed", cmdutil.ExitOK, "replay of 3 messages", "first body")
		o.runLine("plan cancel 1", cmdutil.ExitOK)
		o.wantDepth("orders.hold", 2)

		r := o.terminal().runWith("y\n", strings.Fields("replay orders --why fixed --wait")...)
		t.Log(r.out, r.errOut)
		o.wantOneQuestion(r, "Replay 3 messages to orders?")
		o.want(r, cmdutil.ExitOK, "2  the database is down", "1  no such customer", "ORD-1", "done 3")
		o.wantDepth("orders.hold", 0)
	})
}

func TestReplay_in_a_store_sends_no_held_message_before_the_approval(t *testing.T) {
	group := "--group " + broker.Fingerprint("the database is down")
	for _, selection := range []string{"orders", group} {
		t.Run(selection, func(t *testing.T) {
			inBothForms(t, func(t *testing.T, o *storeFixture) {
				o.must(o.store.SetPolicy(t.Context(), failures.Policy{Approval: true}, failures.Act{By: "admin"}))
				o.waiting[2].Sources = []string{"orders"}
				o.hold("held", func(*broker.Capture) {})
				o.serve("orders.parked")
				o.runLine("replay "+selection+" --why fixed --yes", cmdutil.ExitOK, "1  the database is down", "needs the approval")
				o.wantDepth("orders.hold", 1)
				p, err := o.store.Plans.Get(t.Context(), 1)
				o.must(err)
				o.must(o.store.Plans.Approve(t.Context(), 1, p.Hash, failures.Act{By: "ben"}))
				o.waitUntil("audit", "held messages replayed")
				o.wantDepth("orders", 1)
			})
		})
	}
}

func TestReplay_in_a_store_takes_every_place(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.waiting[1].Sources = []string{"orders"}
		o.storeFailures("the database is down")
		o.park("orders.dlq", "dead")
		o.runLine("replay orders --dry-run", cmdutil.ExitOK, "the database is down", "bank down", "would replay 2 of 2")
		o.drainOnce("orders.dlq")
		o.must(o.store.CatchUp(t.Context()))
		o.runLine("replay orders --dry-run", cmdutil.ExitOK, "would replay 2 stored messages")
		o.runLine("discard orders --dry-run", cmdutil.ExitOK, "would discard 1 stored message")
	})
}

func TestReplay_in_a_store_sends_the_letters_of_its_own_dead_letter_queue(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		for _, body := range []string{`{"id":1}`, `{"id":2}`, `{"reason":"timeout","event":{"id":7,"qty":2}}`} {
			o.must(o.Publish(t.Context(), broker.Target{Queue: "orders.dlq"}, &broker.Message{Body: []byte(body)}))
		}
		o.drainOnce("orders.dlq")
		o.must(o.store.CatchUp(t.Context()))
		o.serve("orders.dlq")
		o.consume(t, func(context.Context, *holdfast.Message) error { return nil })
		o.runLine("replay orders --from orders.dlq --why fixed --yes --wait", cmdutil.ExitIncomplete, "done 2", "nothing says where it came from")
		r := o.terminal().runWith("y\n", strings.Fields("replay orders --from orders.dlq --why fixed --wait")...)
		o.wantOneQuestion(r, "Replay 1 message to orders?")
		o.want(r, cmdutil.ExitOK, "may be a wrapper", `"reason"`, "done 1")
	})
}

func TestReplay_in_a_store_finds_the_id_of_a_held_message(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeFailures("the database is down")
		o.hold("held", func(*broker.Capture) {})
		o.serve("orders.parked")
		o.consume(t, func(context.Context, *holdfast.Message) error { return nil })
		o.runLine("replay orders --id held --why fixed --yes --wait", cmdutil.ExitOK, "done 1")
		o.wantDepth("orders.hold", 0)

		o.hold("second", func(*broker.Capture) {})
		o.hold("postponed", func(c *broker.Capture) { c.Attempt = 1 })
		o.runLine("replay orders --id second --id postponed --why fixed --yes --wait", cmdutil.ExitIncomplete, "done 1", "no such message: postponed")
		o.wantDepth("orders.hold", 1)
	})
}
