package cli

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
)

// inBothForms runs a test on the database, and again through a console in which everybody is an admin.
func inBothForms(t *testing.T, test func(*testing.T, *storeFixture)) {
	t.Helper()
	t.Parallel()
	t.Run("database", func(t *testing.T) { test(t, newStoreFixture(t)) })
	t.Run("console", func(t *testing.T) { test(t, newConsoleFixture(t)) })
}

type testConsole struct{ url string }

var testPeople = map[string]console.Permission{
	"anna": {Role: console.Admin}, "ben": {Role: console.Admin}, "olga": {Role: console.Operator}, "rita": {Role: console.Reader},
	"otto": {Role: console.Operator, Queues: []string{"orders"}}, "hugo": {Role: console.Operator, Queues: []string{"hr.*"}},
}

// tokenOf has the word that no command may print.
func tokenOf(name string) string { return "secret-secret-secret-token-of-" + name }

// newConsoleFixture has commands send the token of HOLDFAST_ACTOR to a console, which is mounted under a prefix.
func newConsoleFixture(t *testing.T) *storeFixture {
	t.Helper()
	o := newStoreFixture(t)
	var access console.Access
	for name, p := range testPeople {
		access.Tokens = append(access.Tokens, console.Token{Name: name, Secret: tokenOf(name), Permission: p})
	}
	o.startConsole(access)
	return o
}

func (o *storeFixture) startConsole(access console.Access) {
	o.t.Helper()
	h, err := console.Handler(console.Config{Store: o.store, Access: access})
	o.must(err)
	server := httptest.NewServer(http.StripPrefix("/ops", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r)
		if r.Method == http.MethodPost {
			o.carryDiscards(r)
		}
	})))
	o.t.Cleanup(server.Close)
	o.console = &testConsole{server.URL + "/ops"}
	o.vars["HOLDFAST_STORE"] = o.console.url
}

// carryDiscards stands in for the serve of a console, in tests that need to have none.
func (o *storeFixture) carryDiscards(r *http.Request) {
	status, _ := o.store.Status(r.Context()) // the command reports a discard that stays
	for _, p := range status.Plans {
		if server, err := failures.NewServer(o.store, failures.ServerConfig{}); err == nil && p.Kind == failures.Discard && p.Stage.Active() {
			_ = server.RunPlan(r.Context(), p.ID)
		}
	}
}

func (o *storeFixture) getenv(name string) string {
	if actor := o.vars["HOLDFAST_ACTOR"]; name == "HOLDFAST_TOKEN" && o.console != nil && actor != "" {
		return cmp.Or(o.vars[name], tokenOf(actor))
	}
	return o.vars[name]
}

// runOnDatabase is runLine for a command that needs the database. Through a console, the command must first say so.
func (o *storeFixture) runOnDatabase(line string, code int, contains ...string) result {
	o.t.Helper()
	if o.console != nil {
		r := o.run(strings.Fields(line)...)
		if r.code == cmdutil.ExitOK || !strings.Contains(r.errOut, "does not work through a console") || !strings.Contains(r.errOut, "HOLDFAST_STORE") {
			o.t.Errorf("through a console, %s exits with %d:\n%s%s", line, r.code, r.out, r.errOut)
		}
		o.vars["HOLDFAST_STORE"] = o.databaseURL
		defer func() { o.vars["HOLDFAST_STORE"] = o.console.url }()
	}
	return o.runLine(line, code, contains...)
}
