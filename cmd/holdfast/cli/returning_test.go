package cli

import (
	"fmt"
	"net/http/httptest"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
)

// holdOrder holds ORD-77, and starts a console that knows the broker.
func (o *storeFixture) holdOrder(driver app.Broker) {
	o.park("orders.hold", "on-hold", func(c *broker.Capture, m *broker.Message) {
		c.Reason = ""
		c.Error = "no mailbox ada@example.org"
		m.Body = []byte(`{"order":"ORD-77","email":"ada@example.org"}`)
	})
	config := console.Config{Store: o.store, Brokers: []console.Broker{{Name: "main", Driver: driver, Queues: []string{"orders"}}}}
	for name, p := range testPeople {
		config.Access.Tokens = append(config.Access.Tokens, console.Token{Name: name, Secret: tokenOf(name), Permission: p})
	}
	h, err := console.Handler(config)
	o.must(err)
	server := httptest.NewServer(h)
	o.t.Cleanup(server.Close)
	o.console = &testConsole{url: server.URL}
	o.vars["HOLDFAST_STORE"] = server.URL
}

func TestReturning_a_search_obeys_roles_and_hidden_values(t *testing.T) {
	o := newStoreFixture(t)
	o.must(o.store.SetPolicy(t.Context(), failures.Policy{Hide: failures.Hiding{Fields: []string{"email"}}}, failures.Act{By: "admin"}))
	o.holdOrder(o.Peer())
	for _, f := range []string{"ORD-77", "body.order=ORD-77 queue:orders state:all"} {
		o.wantUnsaid(o.runLine("messages "+f, cmdutil.ExitOK, "Held or retrying: 1 message", "on-hold"), "ada@", "Nothing")
	}
	for _, f := range []string{"ada@example.org", "body.email=ada*", "ORD-77 queue:mail", "ORD-78"} {
		o.wantUnsaid(o.runLine("messages "+f, cmdutil.ExitOK, "not everything was read", "hidden values"), "on-hold")
	}
	o.vars["HOLDFAST_ACTOR"] = "rita"
	o.wantUnsaid(o.runLine("messages ORD-7*", cmdutil.ExitOK, "1 held message (this filter needs the role operator)"), "on-hold")
	o.vars["HOLDFAST_ACTOR"] = "hugo"
	o.wantUnsaid(o.runLine("messages ORD-77", cmdutil.ExitOK, "Nothing matches in your queues"), "on-hold", "held")
	o.vars["HOLDFAST_ACTOR"] = "anna"
	o.must(policytest.Weaken(t.Context(), o.store, failures.Policy{SensitiveKeys: []string{"orders.*"}}, failures.Act{By: "admin"}))
	o.wantUnsaid(o.runLine("messages ORD-77", cmdutil.ExitOK, "1 held message (they match sensitive_keys)"), "on-hold")
	o.wantDepth("orders.hold", 1)
}

func TestReturning_a_search_only_counts_where_browsing_does_harm(t *testing.T) {
	o := newStoreFixture(t)
	o.holdOrder(countingBroker{Broker: o.Peer()})
	o.wantUnsaid(o.runLine("messages ORD-77", cmdutil.ExitOK, "not searched: 1 held message (browsing"), "on-hold")
}

func TestReturning_a_search_admits_its_limit(t *testing.T) {
	o := newStoreFixture(t)
	for i := range 1000 {
		o.park("orders.hold", fmt.Sprint("earlier-", i))
	}
	o.holdOrder(o.Peer())
	o.runLine("messages ORD-77", cmdutil.ExitOK, "not everything was read", "held message")
}
