package cli

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// waitForCompletion replaces the limit, so its callers cannot run in parallel.
func waitForCompletion(t *testing.T, d time.Duration) {
	before := completionTimeout
	completionTimeout = d
	t.Cleanup(func() { completionTimeout = before })
}

// fakeManagementAPI answers as a RabbitMQ with these queues.
func fakeManagementAPI(t *testing.T, names ...string) string {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.URL.EscapedPath() != "/api/queues/%2F" {
			t.Errorf("%s %s", r.Method, r.URL)
		}
		var queues []map[string]string
		for _, name := range names {
			queues = append(queues, map[string]string{"name": name})
		}
		_ = json.NewEncoder(w).Encode(queues)
	}))
	t.Cleanup(api.Close)
	return api.URL
}

// wantCompletions checks what Tab offers at the end of line.
func (f *fake) wantCompletions(line, want string) {
	f.t.Helper()
	r := f.run(strings.Split("__complete "+line, " ")...)
	const noFiles = ":4"
	if got := strings.Join(strings.Fields(r.out), " "); r.code != cmdutil.ExitOK || got != strings.TrimSpace(want+" "+noFiles) || strings.Count(r.errOut, "\n") != 1 {
		f.t.Errorf("%q: exit code %d and %q, want %q\n%s", line, r.code, got, want, r.errOut)
	}
}

func TestCompletion_of_queue_names(t *testing.T) {
	waitForCompletion(t, time.Hour)
	o := storeFixtureAt(t, filepath.Join(t.TempDir(), "store.db"))
	o.env.Open = nil // completion must not open the broker
	o.vars["HOLDFAST_MANAGEMENT"] = fakeManagementAPI(t, "mail", "billing", "billing.parked", "billing.hold", "holdfast.retry.1000.billing", "amq.gen-x",
		"b$(reboot)", "b`reboot`", "b;reboot", "b x", "b\nreboot", "b\tx", "b\x1b[2J", "b*", "b'", "b\u202e", "--yes", "_activeHelp_ x", "")
	o.parkMany(1)
	o.drainOnce("orders.parked")
	o.must(o.store.CatchUp(t.Context()))
	for line, want := range map[string]string{
		"parked ":                     "billing mail orders",
		"parked b":                    "billing",
		"replay mail ":                "billing orders",
		"peek m":                      "mail",
		"peek mail ":                  "",
		"show o":                      "orders",
		"edit orders ":                "",
		"consume --queue b":           "billing",
		"serve --ingest=m":            "mail",
		"setaside replay --to-queue ": "billing mail orders",
		"parked --from b":             "billing billing.hold billing.parked",
		"messages queue:o":            "queue:orders",
		"plan new queue:":             "queue:billing queue:mail queue:orders",
		"groups bank":                 "",

		"parked --broker nats://elsewhere ":                          "orders",
		"parked --management " + fakeManagementAPI(t, "größe") + " ": "größe orders",
	} {
		o.wantCompletions(line, want)
	}
}

func TestCompletion_is_silent_and_creates_nothing(t *testing.T) {
	waitForCompletion(t, time.Hour)
	refusing := httptest.NewServer(http.NotFoundHandler())
	defer refusing.Close()
	o, dir := storeFixtureAt(t, filepath.Join(t.TempDir(), "store.db")), t.TempDir()
	for _, o.vars = range []map[string]string{
		{},
		{"HOLDFAST_BROKER": "amqp://u:secret@h/", "HOLDFAST_MANAGEMENT": refusing.URL, "HOLDFAST_STORE": "mysql://u:secret@127.0.0.1:1"},
		{"HOLDFAST_BROKER": "embedded:" + dir + "/broker", "HOLDFAST_STORE": "sqlite:" + dir + "/store.db"},
	} {
		o.wantCompletions("parked ", "")
	}
	if made, err := os.ReadDir(dir); len(made) > 0 || err != nil {
		t.Errorf("it has made %v: %v", made, err)
	}
}

func TestCompletion_gives_up_on_a_broker_that_hangs(t *testing.T) {
	waitForCompletion(t, 10*time.Millisecond)
	hanging := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer hanging.Close()
	newFake(t).wantCompletions("parked --management "+hanging.URL+" ", "")
}
