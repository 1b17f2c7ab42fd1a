package cli

import (
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
)

var testTeams = []failures.Team{{Name: "shop", Owns: "queue:orders"}, {Name: "hr", Owns: "queue:hr.*"}}

// storeSharedError stores the same error for both teams, and returns its group.
func (o *storeFixture) storeSharedError() string {
	o.t.Helper()
	o.must(o.store.SetPolicy(o.t.Context(), failures.Policy{Teams: testTeams}, failures.Act{By: "admin"}))
	o.park("orders.parked", "of-hr", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue, c.Error = "hr.payroll", "timeout" })
	o.storeFailures("timeout")
	m, err := o.store.Messages.Get(o.t.Context(), 1)
	o.must(err)
	return m.Group
}

func TestGroups_have_notes_for_each_team(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		group := o.storeSharedError()
		o.runLine("groups set "+group+" --team shop --note harmless --mute 1h", cmdutil.ExitOK)
		o.wantUnsaid(o.runLine("groups show "+group, cmdutil.ExitOK, "shop: owner shop, harmless, muted until", "hr: owner hr\n"), "MUTED")
	})
}

func TestLogin_keeps_to_the_team(t *testing.T) {
	o, _ := newLoginFixture(t)
	group := o.storeSharedError()
	o.startConsole(console.Access{Teams: testTeams, Tokens: []console.Token{
		{Name: "hugo", Secret: tokenOf("hugo"), Permission: console.Permission{Role: console.Operator, Team: "hr"}},
	}})
	o.want(o.runWith(o.personalToken("hugo"), "login", o.console.url), cmdutil.ExitOK, "operator of team hr")
	o.runLine("groups set "+group+" --team shop --note harmless --store "+o.databaseURL, cmdutil.ExitOK)
	for _, line := range []string{"groups", "groups show " + group, "messages --columns body", "audit", "plan new --all --discard --why x"} {
		o.wantUnsaid(o.runLine(line, cmdutil.ExitOK), "harmless", "shop", "ORD-", "2 messages")
	}
}

func TestPlan_deployed_keeps_to_the_broker_that_is_named(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeUsualFailures()
		o.runLine("plan new bank --why x", cmdutil.ExitOK)
		o.runLine("plan start 1 --after-release", cmdutil.ExitOK, "is scheduled for the next release")
		o.runLine("plan deployed orders 1.44 --broker amqp://staging/", cmdutil.ExitIncomplete, "nothing was done")
		o.runLine("plan deployed orders 1.44", cmdutil.ExitOK, "new for 1 scheduled plan")
	})
}
