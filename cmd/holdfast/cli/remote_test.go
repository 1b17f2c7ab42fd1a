package cli

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/apirevision"
)

func (o *storeFixture) wantUnsaid(r result, texts ...string) {
	o.t.Helper()
	for _, text := range texts {
		if strings.Contains(r.out+r.errOut, text) {
			o.t.Errorf("it says %q:\n%s%s", text, r.out, r.errOut)
		}
	}
}

func TestRemote_roles_apply(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeUsualFailures()
	o.vars["HOLDFAST_ACTOR"] = "rita"
	o.wantUnsaid(o.runLine("messages", cmdutil.ExitOK, "4 of 4"), "ORD-")
	o.wantUnsaid(o.runLine("show 1", cmdutil.ExitOK, "bank 3 is down", "role operator"), "ORD-", "acme")
	o.wantUnsaid(o.runLine("show 1 --output json", cmdutil.ExitOK, "role operator"), `"body"`, "acme")
	for _, line := range []string{"show 1 --body", "discard 1 --yes --why x", "plan new number:1 --set-header a=b --why x"} {
		o.runLine(line, cmdutil.ExitUnreachable, "operator")
	}
	o.runLine("messages body.odd=1", cmdutil.ExitUnreachable, "your role may not")
	o.vars["HOLDFAST_ACTOR"] = "olga"
	file := filepath.Join(t.TempDir(), "export")
	for _, line := range []string{"export 1 --file " + file, "plan new bank --no-trial --why x", "plan new bank --patience 1ms --why x", "plan new number:1 --set-header a=b --to-queue x --why x"} {
		o.runLine(line, cmdutil.ExitUnreachable, "you need the role admin")
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("a refused export leaves its file")
	}
	o.vars["HOLDFAST_TOKEN"], o.vars["HOLDFAST_ACTOR"] = tokenOf("olga"), "anna"
	o.runLine("discard 1 --yes --why x", cmdutil.ExitOK, "started by olga", o.console.url)
}

func TestRemote_a_role_for_some_queues_gets_no_false_all_clear(t *testing.T) {
	o := newConsoleFixture(t)
	o.park("orders.parked", "of-hr", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue, c.Error = "hr.payroll", "salary too high" })
	o.storeUsualFailures()
	o.vars["HOLDFAST_ACTOR"] = "otto"
	r := o.runLine("groups", cmdutil.ExitOK, "4 messages in 2 groups", "only your queues")
	o.wantUnsaid(r, "accounted for", "salary", "do not add up")
	o.runLine(o.planOfSuggestedReplay(r), cmdutil.ExitOK, "replay of 3 messages")
	o.runLine("messages", cmdutil.ExitOK, "4 of 4")
	o.runLine("show 2", cmdutil.ExitOK, "ORD-1")
	o.runLine("show 1", cmdutil.ExitIncomplete)
	o.wantUnsaid(o.runLine("store status --output json", cmdutil.ExitIncomplete, `"partial":true`), "balanced")
	o.runLine("messages salary", cmdutil.ExitOK, "Nothing matches in your queues")
	o.vars["HOLDFAST_ACTOR"] = "hugo"
	o.runLine("plan cancel 1", cmdutil.ExitIncomplete)
	o.runLine("discard queue:* --yes --why x", cmdutil.ExitOK, "discard of 1 message")
	o.runLine("parked orders", cmdutil.ExitIncomplete, "your role may not show all of them")
}

func TestRemote_hidden_values_stay_hidden_and_are_kept(t *testing.T) {
	o := newConsoleFixture(t)
	o.must(o.store.SetPolicy(t.Context(), failures.Policy{Hide: failures.Hiding{Fields: []string{"card"}, Headers: []string{"customer"}}}, failures.Act{By: "admin"}))
	const body = `{"card":"4111-2222","qty":1}`
	o.park("orders.parked", "paid", func(c *broker.Capture, m *broker.Message) {
		c.Error, m.Body = "card 4111-2222 is declined", []byte(body)
		m.Headers["customer"], m.Headers["serial"], m.Headers["tries"] = "Meyerhofer", int64(1<<62+1), int32(3)
	})
	o.storeFailures()
	for _, line := range []string{"show 1", "show 1 --body", "show 1 --output json", "messages --columns body,header.customer", "groups", "export 1 --without-hidden", "edit 1 --set-header a=b --dry-run"} {
		o.wantUnsaid(o.runLine(line, cmdutil.ExitOK), "4111-", "Meyerhofer", "NDExMS0y", "eyJjYXJkIjoiNDEx")
	}
	o.runLine("show 1", cmdutil.ExitOK, fmt.Sprint("serial: ", 1<<62+1), "To reveal them, open "+o.console.url+"/messages/1")
	o.runLine("export 1 --without-hidden", cmdutil.ExitOK, "left hidden values out of 1 message")
	o.want(o.runWith(`{"card":"(hidden)","qty":2}`, strings.Fields("plan new number:1 --body - --why x")...), cmdutil.ExitUsage, "reveal the values")
	o.want(o.run("plan", "new", "number:1", "--why", "x", "--set-header", "a=b\ncustomer=c"), cmdutil.ExitUsage, "one line")

	o.runLine("plan new number:1 --set-header tries=4 --remove-header tenant --rate 5 --why x", cmdutil.ExitOK, "5 a second")
	p, err := o.store.Plans.Get(t.Context(), 1)
	o.must(err)
	if h := p.Edit.Headers; string(p.Edit.Body) != body || h["customer"] != "Meyerhofer" || h["tries"] != int32(4) || h["serial"] != int64(1<<62+1) || h["tenant"] != nil {
		t.Errorf("the edit is %s with %v", p.Edit.Body, h)
	}
}

func TestRemote_an_edit_keeps_the_encoding(t *testing.T) {
	o := newConsoleFixture(t)
	o.must(o.store.SetPolicy(t.Context(), failures.Policy{Hide: failures.Hiding{Fields: []string{"card"}}}, failures.Act{By: "admin"}))
	for i, body := range []string{`{"qty":1}`, `{"card":"4111-2222","qty":1}`, `{"card":"4111-2222","qty":1}`} {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		fmt.Fprint(w, body)
		o.must(w.Close())
		o.park("orders.parked", fmt.Sprint("packed-", i), func(_ *broker.Capture, m *broker.Message) { m.Body, m.ContentEncoding = packed.Bytes(), "gzip" })
	}
	o.storeFailures()
	o.wantUnsaid(o.runLine("show 2", cmdutil.ExitOK, `"qty"`), "4111-2222", "not decoded")
	for i, c := range []struct{ flags, want string }{
		{"--body -", `{"qty":2}`}, {"--body -", `{"qty":2}`}, {"--set-header a=b", `{"card":"4111-2222","qty":1}`},
	} {
		o.want(o.runWith(c.want, strings.Fields(fmt.Sprintf("plan new number:%d --why x %s", i+1, c.flags))...), cmdutil.ExitOK)
		p, err := o.store.Plans.Get(t.Context(), int64(i+1))
		o.must(err)
		unpacked, err := gzip.NewReader(bytes.NewReader(p.Edit.Body))
		o.must(err)
		if got, _ := io.ReadAll(unpacked); string(got) != c.want {
			t.Errorf("plan %d sends %s, want %s", p.ID, got, c.want)
		}
	}
}

func TestRemote_a_plan_gets_all_its_options(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeUsualFailures()
	o.serve("orders.parked")
	o.terminal()
	const line = "plan new bank --why x --limit 2 --rate 0.5 --no-trial --patience 90s --in-doubt ask --to-queue orders --refuse-keys a.* --refuse-keys b " +
		"--accept-risk overflow --retry-permitted --accept-origin --malformed --expiration drop --set body.a=1 --remove body.a"
	o.runLine(line, cmdutil.ExitOK)
	o.runLine("plan cancel 1", cmdutil.ExitOK)
	o.runLine(line+" --store "+o.databaseURL, cmdutil.ExitOK)
	plans, err := o.store.Plans.List(t.Context(), failures.Paging{})
	o.must(err)
	local, remote := plans.Items[0].Request, plans.Items[1].Request
	if !reflect.DeepEqual(local, remote) {
		t.Errorf("the console got %+v, want %+v", remote, local)
	}
	for field, value := range reflect.ValueOf(remote).Fields() {
		if value.IsZero() && field.Name != "Edit" {
			t.Errorf("this test does not set %s", field.Name)
		}
	}
}

func TestRemote_prints_what_the_database_gives(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeUsualFailures()
	o.runLine("discard 4 --yes --why x", cmdutil.ExitOK)
	o.runLine("plan undo 1", cmdutil.ExitOK, "brought back 1 message")
	o.runLine("plan deployed orders 1.44", cmdutil.ExitOK, "0 scheduled plans")
	for _, line := range []string{"messages state:all --columns body.order", "show 2", "plan list", "plan show 1", "plan show 1 --messages", "audit --since 1h", "audit --limit 1 --next 3"} {
		line += " --output json"
		if remote, local := o.runLine(line, cmdutil.ExitOK), o.runLine(line+" --store "+o.databaseURL, cmdutil.ExitOK); remote.out != local.out || local.out == "" {
			t.Errorf("%s prints\n%swant\n%s", line, remote.out, local.out)
		}
	}
}

func TestRemote_commands_that_need_the_database_say_so(t *testing.T) {
	o := newConsoleFixture(t)
	o.storeUsualFailures()
	for _, line := range []string{"outbox status", "store give-back", "groups --schema other", "answer orders c0000002 --body {}"} {
		o.runLine(line, cmdutil.ExitUsage, "does not work through a console")
	}
	o.runLine("discard 1 --yes --why x --broker amqp://staging/", cmdutil.ExitIncomplete, "nothing was done")
}

func TestRemote_another_answer_is_never_an_empty_store(t *testing.T) {
	o := newConsoleFixture(t)
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") }))
	defer elsewhere.Close()
	asJSON := func(status int, text string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			fmt.Fprint(w, text)
		}
	}
	asConsole := func(status int, text string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			apirevision.Set(w.Header())
			asJSON(status, text)(w, r)
		}
	}
	for _, c := range []struct {
		answer http.Handler
		code   int
		says   string
	}{
		{http.RedirectHandler(elsewhere.URL, http.StatusFound), cmdutil.ExitUnreachable, "without a redirect"},
		{http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "<html>", r.Header) }), cmdutil.ExitUnreachable, "not as a Holdfast console"},
		{asJSON(http.StatusOK, `{}`), cmdutil.ExitUsage, "not a Holdfast console"},
		{asConsole(http.StatusOK, `{"at":`), cmdutil.ExitUnreachable, "does not answer"},
		{asJSON(http.StatusBadGateway, ``), cmdutil.ExitUnreachable, "status 502"},
		{asJSON(http.StatusNotFound, `{"status":404,"error":"there is no such page"}`), cmdutil.ExitUsage, "older Holdfast"},
		{asConsole(http.StatusServiceUnavailable, `{"status":503,"error":"the database does not work now"}`), cmdutil.ExitUnreachable, "does not work now"},
	} {
		server := httptest.NewServer(c.answer)
		o.vars["HOLDFAST_STORE"] = server.URL
		o.runLine("groups", c.code, c.says)
		o.runLine("discard group:5b0c --yes --why x", c.code, c.says)
		server.Close()
	}
	o.runLine("groups", cmdutil.ExitUnreachable, "does not answer")
}
