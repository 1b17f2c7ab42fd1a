package cli

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
)

// failOnBothSides leaves so many messages in the store, and two in a dead-letter queue that it does not take.
func (o *storeFixture) failOnBothSides(stored int) {
	o.waiting[1].Sources = []string{"orders"}
	if stored > 0 {
		o.storeFailures(slices.Repeat([]string{"the database is down"}, stored)...)
	}
	o.park("orders.dlq", "dead-1")
	o.park("orders.dlq", "dead-2", func(c *broker.Capture, m *broker.Message) {
		c.Origin.Key = "password.reset"
		m.Origin.Key = c.Origin.Key
	})
	o.serve("orders.parked")
}

func succeed(context.Context, *holdfast.Message) error { return nil }

func TestReplay_in_a_store_asks_once_for_the_letters_on_the_broker_too(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.failOnBothSides(1)
		o.consume(t, succeed)
		line := strings.Fields("replay orders --why fixed")
		o.want(o.terminal().runWith("n\n", line...), cmdutil.ExitIncomplete, "nothing was done")
		o.wantDepth("orders.dlq", 2)
		r := o.runWith("y\n", line...)
		t.Log(r.errOut, r.out)
		o.wantOneQuestion(r, "Replay 3 messages to orders?")
		o.wantDepth("orders.dlq", 0)
		o.waitUntil("plan show 2", "done 1")
	})
}

func TestReplay_in_a_store_shares_its_limit_with_the_broker(t *testing.T) {
	o := newStoreFixture(t)
	o.failOnBothSides(2)
	o.consume(t, succeed)
	o.runLine("replay orders --why fixed --limit 1 --wait", cmdutil.ExitOK, "done 1")
	o.wantDepth("orders.dlq", 2)
	o.runLine("replay orders --why fixed --limit 2 --wait", cmdutil.ExitOK, "done 1")
	o.wantDepth("orders.dlq", 1)
	o.runLine("replay orders", cmdutil.ExitOK, "replayed 1,") // the store has none left, so it needs no reason
	o.wantDepth("orders.dlq", 0)
}

func TestReplay_in_a_store_leaves_the_broker_alone_under_approval(t *testing.T) {
	for _, stored := range []int{0, 1} {
		t.Run(strconv.Itoa(stored), func(t *testing.T) {
			o := newStoreFixture(t)
			o.must(o.store.SetPolicy(t.Context(), failures.Policy{Approval: true}, failures.Act{By: "admin"}))
			o.failOnBothSides(stored)
			o.runLine("replay orders --why fixed --yes", cmdutil.ExitIncomplete, "this leaves 2 messages in orders.dlq")
			o.wantDepth("orders.dlq", 2)
		})
	}
}

func TestReplay_in_a_store_sends_no_letter_after_a_failed_trial(t *testing.T) {
	o := newStoreFixture(t)
	o.failOnBothSides(30)
	o.consume(t, func(context.Context, *holdfast.Message) error {
		return holdfast.Park(errors.New("the database is down"))
	})
	o.runLine("replay orders --why fixed --yes", cmdutil.ExitIncomplete, "this leaves 2 messages on the broker", "has not passed its trial")
	o.wantDepth("orders.dlq", 2)
}

func TestReplay_in_a_store_sends_no_secret_from_the_broker(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.must(o.store.SetPolicy(t.Context(), failures.Policy{SensitiveKeys: []string{"password.*"}}, failures.Act{By: "admin"}))
		o.failOnBothSides(0)
		o.runLine("replay orders --yes", cmdutil.ExitIncomplete, "replayed 1,", "sensitive_keys")
		o.wantDepth("orders.dlq", 1)
	})
}

func TestDiscard_in_a_store_leaves_the_letters_on_the_broker(t *testing.T) {
	o := newStoreFixture(t)
	o.failOnBothSides(1)
	o.runLine("discard orders --why junk --yes", cmdutil.ExitOK, "2 dead letters in orders.dlq")
	o.wantDepth("orders.dlq", 2)
}
