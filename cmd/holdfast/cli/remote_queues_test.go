package cli

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/apirevision"
)

// serveTwoBrokers drains orders.parked of the fixture's broker, and of another, whose one message gets the next number.
func (o *storeFixture) serveTwoBrokers() (south *fake) {
	o.t.Helper()
	other := newFake(o.t)
	other.park("orders.parked", "of-south")
	at := func(name, address string, driver *membroker.Broker) failures.Broker {
		return failures.Broker{Name: name, ID: string(app.BrokerIDOf(address)), Driver: driver, Queues: []string{"orders.parked"}}
	}
	server, err := failures.NewServer(o.store, failures.ServerConfig{Brokers: []failures.Broker{at("main", "amqp://h/", o.Broker), at("south", "amqp://south/", other.Broker)}})
	o.must(err)
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(o.t.Context()) })
	o.t.Cleanup(running.Wait)
	o.waitUntil("store status", "holdfast serve last reported")
	o.waitUntil("messages broker:south", "of-south")
	return other
}

// storeCard stores a message whose body, header and error have hidden values.
func (o *storeFixture) storeCard() {
	o.t.Helper()
	o.must(o.store.SetPolicy(o.t.Context(), failures.Policy{Hide: failures.Hiding{Fields: []string{"card"}, Headers: []string{"customer"}}}, failures.Act{By: "admin"}))
	o.park("orders.parked", "paid", func(c *broker.Capture, m *broker.Message) {
		c.Error = "card 4111-2222 is declined"
		m.Body = []byte(`{"card":"4111-2222","qty":1}`)
		m.Headers["customer"] = "Meyerhofer"
	})
	o.storeFailures()
}

func TestRemote_a_drained_queue_is_read_by_its_name(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeUsualFailures()
	for _, line := range []string{"parked", "parked orders --field odd=1", "peek orders --limit 3"} {
		line += " --output json"
		remote := o.runLine(line, cmdutil.ExitOK, "c0000003")
		if local := o.runLine(line+" --store "+o.databaseURL, cmdutil.ExitOK); remote.out != local.out {
			t.Errorf("%s prints\n%swant\n%s", line, remote.out, local.out)
		}
	}
	o.runLine("export orders --error file", cmdutil.ExitOK, "c0000004", "exported 1 message")
	o.runLine("audit --output json --limit 1", cmdutil.ExitOK, `"action":"export started","count":1`)
	o.runLine("export orders --error nothing", cmdutil.ExitOK, "nothing to export")
	o.vars["HOLDFAST_ACTOR"] = "olga"
	o.wantUnsaid(o.runLine("export orders", cmdutil.ExitUnreachable, "role admin"), "c0000004")
	o.vars["HOLDFAST_ACTOR"] = "rita"
	o.wantUnsaid(o.runLine("peek orders", cmdutil.ExitUnreachable, "role operator", "holdfast messages"), "ORD-")
}

func TestRemote_a_team_changes_only_its_queue_on_its_broker(t *testing.T) {
	o := newConsoleFixture(t)
	o.park("orders.parked", "of-hr", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "hr.payroll" })
	o.storeFailures("a", "b", "c", "d")
	o.serveTwoBrokers()
	o.vars["HOLDFAST_ACTOR"] = "hugo"
	o.wantUnsaid(o.runLine("peek orders", cmdutil.ExitOK, "of-hr", "only the messages of your queues"), "ORD-")
	o.vars["HOLDFAST_BROKER"] = "amqp://south/" // hugo sees no queue of that broker
	o.runLine("discard orders --yes --why x", cmdutil.ExitIncomplete, "your role may not show")
	o.runLine("discard queue:* --yes --why x --broker amqp://south/", cmdutil.ExitIncomplete, "nothing was done")
	o.vars["HOLDFAST_BROKER"] = "amqp://h/"
	o.vars["HOLDFAST_ACTOR"] = "otto"
	o.wantUnsaid(o.runLine("peek orders", cmdutil.ExitOK, "4 of 4"), "of-hr", "of-south")
	o.runLine("discard orders --field order=ORD-1 --yes --why x", cmdutil.ExitOK, "discard of 1 message")
	o.runLine("edit orders c0000002 --set-header a=b --dry-run", cmdutil.ExitOK, "1 stored message")
	o.runLine("discard queue:orders --yes --why x --broker amqp://h/", cmdutil.ExitOK, "discard of 3 messages")
	o.runLine("parked orders", cmdutil.ExitOK)
	o.runLine("messages --store "+o.databaseURL, cmdutil.ExitOK, "2 of 2", "of-hr", "of-south")
}

func TestRemote_a_scan_neither_shows_nor_selects_by_hidden_values(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeCard()
	o.runLine("plan new number:1 --set-header a=b --why x", cmdutil.ExitOK)
	for _, line := range []string{"parked orders", "peek orders", "peek orders --columns header.customer", "peek orders --output json", "export orders --without-hidden", "plan show 1 --body"} {
		o.wantUnsaid(o.runLine(line, cmdutil.ExitOK, "(hidden)"), "4111-", "Meyerhofer", "eyJjYXJkIjoiNDEx")
	}
	o.runLine("plan cancel 1", cmdutil.ExitOK)
	o.runLine("peek orders --output json", cmdutil.ExitOK, `"type":"message_without_hidden_values"`)
	o.runLine("discard orders --filter body.card!=4111-2222 --yes --why x", cmdutil.ExitIncomplete, "nothing was done")
	o.runLine("discard orders --header customer=* --yes --why x", cmdutil.ExitIncomplete, "nothing was done", "the compared value is hidden")
	o.runLine("discard orders --field qty=1 --yes --why x", cmdutil.ExitOK, "discard of 1 message")
}

// behindProxy lets change rewrite the console's answers to requests whose URL contains part.
func (o *storeFixture) behindProxy(part string, change func(header http.Header, body string) string) {
	target, err := url.Parse(o.console.url)
	o.must(err)
	forward := httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := httptest.NewRecorder()
		forward.ServeHTTP(answer, r.WithContext(context.WithoutCancel(r.Context())))
		body := answer.Body.String()
		if strings.Contains(r.URL.String(), part) {
			body = change(answer.Header(), body)
		}
		answer.Header().Del("Content-Length")
		maps.Copy(w.Header(), answer.Header())
		w.WriteHeader(answer.Code)
		_, _ = w.Write([]byte(body))
	}))
	o.t.Cleanup(proxy.Close)
	o.vars["HOLDFAST_STORE"] = proxy.URL
}

func TestRemote_a_cut_scan_or_an_older_console_changes_nothing(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeUsualFailures()
	o.behindProxy("/drained", func(_ http.Header, body string) string { return strings.SplitAfter(body, "\n")[0] })
	o.runLine("discard orders --id c0000002 --yes --why x", cmdutil.ExitIncomplete, "broke off")
	withoutRevision := func(header http.Header, body string) string {
		header.Del(apirevision.Header)
		return body
	}
	o.behindProxy("/", withoutRevision)
	for _, line := range []string{"discard orders --yes --why x", "groups", "messages", "queue", "queue show orders", "store status"} {
		if r := o.run(strings.Fields(line)...); r.code == cmdutil.ExitOK || r.out != "" || !strings.Contains(r.errOut, "older Holdfast") {
			t.Errorf("%s: exit code %d\n%s%s", line, r.code, r.out, r.errOut)
		}
	}
	o.behindProxy("/plans", withoutRevision) // one of several serves is older
	o.runLine("discard 1 --yes --why x", cmdutil.ExitUsage, "older Holdfast", "may have carried out")
	o.vars["HOLDFAST_STORE"] = o.console.url
	o.runLine("messages", cmdutil.ExitOK, "4 of 4")
}
