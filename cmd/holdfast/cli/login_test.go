package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/console"
)

// newLoginFixture has a console, and no variable that names it. It returns the file for the logins, too.
func newLoginFixture(t *testing.T) (*storeFixture, string) {
	t.Helper()
	o := newConsoleFixture(t)
	o.vars = map[string]string{"HOME": t.TempDir(), "DATABASE_URL": "mysql://u:secret@127.0.0.1:1/"}
	return o, filepath.Join(o.vars["HOME"], ".config", "holdfast", "logins.json")
}

func (o *storeFixture) personalToken(name string) string {
	o.t.Helper()
	var created struct{ Secret string }
	api := consoleapi.Client{URL: o.console.url, Token: tokenOf(name)}
	o.must(api.Post(o.t.Context(), "tokens", map[string][]string{"name": {"laptop"}}, &created))
	return created.Secret
}

func TestLogin_lets_commands_work_as_that_person_until_logout(t *testing.T) {
	o, file := newLoginFixture(t)
	o.storeUsualFailures()
	o.runLine("login", cmdutil.ExitIncomplete, "not logged in")
	o.runLine("groups --store "+o.console.url, cmdutil.ExitUnreachable, "holdfast login "+o.console.url)
	token := o.personalToken("otto")
	r := o.runWith("\ufeff"+token+"\r\n", "login", o.console.url+"/")
	o.want(r, cmdutil.ExitOK, "You are otto", "operator for orders", "expires at")
	o.wantUnsaid(r, token, "warning")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file: %v, %v", info, err)
	}
	o.runLine("login --output json", cmdutil.ExitOK, `"name":"otto"`)
	o.runLine("discard 1 --yes --why test", cmdutil.ExitOK, "started by otto")

	o.vars["HOLDFAST_STORE"] = o.databaseURL
	o.runLine("login", cmdutil.ExitOK, "commands use another store")
	delete(o.vars, "HOLDFAST_STORE")

	o.runLine("logout", cmdutil.ExitOK)
	if saved, _ := os.ReadFile(file); strings.Contains(string(saved), token) {
		t.Error("the token is still saved")
	}
	o.runLine("logout", cmdutil.ExitIncomplete, "not logged in")
	o.vars["HOLDFAST_TOKEN"] = token
	o.runLine("groups --store "+o.console.url, cmdutil.ExitUnreachable, "revoked")
}

func TestLogin_saves_nothing_that_cannot_work(t *testing.T) {
	o, file := newLoginFixture(t)
	o.want(o.runWith("wrong-secret\n", "login", o.console.url), cmdutil.ExitUnreachable, "does not accept this token")
	o.want(o.runWith("", "login", o.console.url), cmdutil.ExitUsage, "no token")
	o.want(o.runWith("one\nsecret\n", "login", o.console.url), cmdutil.ExitUsage, "one line")
	o.runLine("login "+o.console.url+" secret", cmdutil.ExitUsage)
	o.runLine("login "+strings.Replace(o.console.url, "//", "//u:secret@", 1), cmdutil.ExitUsage, "without a user")
	o.runLine("login secret", cmdutil.ExitUsage, "https://")
	if _, err := os.Stat(file); err == nil {
		t.Error("a login was saved")
	}
}

func TestLogin_refuses_plain_HTTP_beyond_this_machine(t *testing.T) {
	t.Parallel()
	for url, allowed := range map[string]bool{
		"http://ops.example": false, "HTTP://localhost.example": false, "http://192.0.2.1:80": false,
		"https://ops.example/x": true, "http://LOCALHOST:1": true, "http://[::1]:1": true,
	} {
		if _, err := consoleapi.ParseURL(url); (err == nil) != allowed {
			t.Errorf("%s: %v", url, err)
		}
	}
}

func TestLogin_keeps_a_token_to_its_console(t *testing.T) {
	o, file := newLoginFixture(t)
	o.want(o.runWith(tokenOf("anna"), "login", o.console.url), cmdutil.ExitOK, "You are anna")
	o.startConsole(console.Access{Tokens: []console.Token{{Name: "anna", Secret: tokenOf("anna"), Permission: testPeople["anna"]}}})
	o.runLine("groups", cmdutil.ExitUnreachable, "you are not logged in")

	delete(o.vars, "HOLDFAST_STORE")
	o.must(os.WriteFile(file, []byte(`{"current": secret`), 0o600))
	o.runLine("groups", cmdutil.ExitUsage, file) // and not the store in DATABASE_URL
}

func TestLogin_needs_no_token_for_a_console_without_a_login(t *testing.T) {
	o, _ := newLoginFixture(t)
	o.startConsole(console.Access{Local: "me"})
	delete(o.vars, "HOLDFAST_STORE")
	o.runLine("login "+o.console.url, cmdutil.ExitOK, "You are me")
	o.runLine("groups", cmdutil.ExitOK, "Nothing has arrived yet")
	o.runLine("logout", cmdutil.ExitOK)
}
