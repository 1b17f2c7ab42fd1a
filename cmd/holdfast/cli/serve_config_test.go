package cli

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// surveyableBroker is a broker that the doctor can poll, and that names its holds as SQS does.
type surveyableBroker struct{ *membroker.Broker }

func (surveyableBroker) HoldPlace(queue string) string { return queue + "-hold" }

func (b surveyableBroker) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.Surveyor = b
	return tools
}

func (surveyableBroker) Survey(_ context.Context, queues []string) (s broker.Survey, _ error) {
	for _, queue := range queues {
		s.Sources = append(s.Sources, broker.SourceSurvey{Queue: queue})
	}
	return s, nil
}

// newFakeWithConfig returns a fake with this file, and its variables.
func newFakeWithConfig(t *testing.T, config string) (*fake, map[string]string) {
	f, dir := newFake(t), t.TempDir()
	env := map[string]string{
		"HOLDFAST_CONFIG": filepath.Join(dir, "serve.yaml"), "HOLDFAST_BROKER": "nats://u:secret@h", "HOLDFAST_STORE": "sqlite:" + filepath.Join(dir, "store.db"),
	}
	if err := errors.Join(os.WriteFile(env["HOLDFAST_CONFIG"], []byte(config), 0o600), os.WriteFile(filepath.Join(dir, "url"), []byte("nats://u:secret@eu\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	f.env.Getenv, f.env.OpenStore = func(name string) string { return env[name] }, app.OpenStore
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) { return surveyableBroker{f.Peer()}, nil }
	return f, env
}

func TestServe_reports_all_mistakes_with_their_lines(t *testing.T) {
	t.Parallel()
	f, _ := newFakeWithConfig(t, `lease: secret
approvals: true
retention: {waiting_days: 0}
store: {url: "mysql://u:secret@127.0.0.1:1"}
brokers:
  default:
    queues: [orders, refunds.parked]
    dead_letters:
      - orders
      - orders.hold
      - holdfast.retry.1000.orders
    inboxes: [{queue: orders}]
  eu: {url: {env: secret}}
  us: {url: {file: secret}}
  asia: {url: amqp://u:a,secret@h}
  africa:
  again: {url: {env: HOLDFAST_BROKER}}
lease: 5s
`)
	f.want(f.run("serve", "--every", "0"), cmdutil.ExitUsage, "--every must be",
		":1: lease must be a duration", ":2: the file has no such setting: use accept_weakening, approval, ", ":3: waiting_days must be", ":4: store cannot be used",
		":7: this is a parked queue", ":9: a service consumes this queue", ":10: this queue is one of Holdfast's own", ":11: this queue is one of",
		":12: an entry of inboxes needs", ":13: env names a variable that is not set", ":14: file cannot be read", ":15: an entry of brokers has no such setting",
		":16: which broker?", ":17: this broker is configured twice", ":18: the file has this setting already")
	for config, says := range map[string]string{
		"lease: *secret":            "not valid YAML",
		"lease: 1s\nstore: @secret": ":2: this is not valid YAML",
		"secret":                    "must be a mapping",
		"---\n---\napproval: true":  "only one document",
		"brokers: {default: {dead_letters: [orders-hold]}}": "one of Holdfast's own",

		"brokers: {default: {queues: [orders]}, b: {url: {env: HOLDFAST_BROKER}, namespace: b, dead_letters: [orders]}}": "a service consumes this queue",
	} {
		f, _ := newFakeWithConfig(t, config)
		f.want(f.run("serve", "--check"), cmdutil.ExitUsage, says)
	}
}

func TestServe_checks_the_inboxes_of_a_broker_that_it_will_create(t *testing.T) {
	t.Parallel()
	f, env := newFakeWithConfig(t, `brokers: {default: {inboxes: [{queue: orders, consumer: billing, store: {url: "sqlite:missing.db"}}]}}`)
	env["HOLDFAST_BROKER"] = "embedded:" + filepath.Join(t.TempDir(), "broker")
	f.want(f.run("serve", "--check"), cmdutil.ExitUnreachable, "missing.db")
}

func TestServe_names_the_queues_of_a_broker_that_it_will_create(t *testing.T) {
	t.Parallel()
	f, env := newFakeWithConfig(t, `brokers: {default: {queues: [ORDERS/billing], dead_letters: [DEAD/all]}}`)
	env["HOLDFAST_BROKER"] = "embedded:" + filepath.Join(t.TempDir(), "broker")
	f.want(f.run("serve", "--check"), cmdutil.ExitOK, "take the parked messages of ORDERS/billing", "empty DEAD/all")
}

func TestServe_guesses_neither_a_database_nor_a_broker(t *testing.T) {
	t.Parallel()
	for variable, says := range map[string]string{"HOLDFAST_STORE": "which database", "HOLDFAST_BROKER": "which broker"} {
		f, env := newFakeWithConfig(t, "{}")
		delete(env, variable)
		f.want(f.run("serve", "--ingest", "orders"), cmdutil.ExitUsage, says)
	}
}

// startServe runs serve until the test ends. It returns a function that waits for a text on a page.
func (f *fake) startServe(args ...string) func(path string, code int, text string) string {
	signals := make(chan os.Signal, 1)
	base, errOut, ended := f.startServing(signals, append([]string{"serve", "--listen", "127.0.0.1:0"}, args...)...)
	f.t.Cleanup(func() {
		if code := <-ended; code != cmdutil.ExitOK || f.t.Failed() || strings.Contains(errOut.String(), "secret") {
			f.t.Errorf("exit code %d\n%s", code, errOut)
		}
	})
	return func(path string, code int, text string) (body string) {
		f.t.Helper()
		testenv.Eventually(f.t, time.Minute, path+" has "+text, func() bool {
			var got int
			got, body = httpGet(f.t, base+path)
			return got == code && strings.Contains(body, text)
		})
		return body
	}
}

func TestServe_takes_only_the_named_queues_of_each_broker(t *testing.T) {
	t.Parallel()
	f, env := newFakeWithConfig(t, "approval: true\nretention: {closed_days: 3}\nbrokers: {eu: {url: {file: url}, dead_letters: [orders.dlq]}}")
	f.parkMany(2)
	f.park("orders.dlq", "dead")
	f.park("holdfast.parked", "not named")
	f.want(f.run("serve", "--ingest", "orders", "--check"), cmdutil.ExitOK, "for 3 days; plans need the approval", `orders.dlq on the broker "eu"`)
	f.wantDepth("orders.parked", 2)
	await := f.startServe("--ingest", "orders")
	testenv.Eventually(t, time.Minute, "the doctor finds both in the store", func() bool {
		out := f.run("doctor", "--output", "json").out
		return strings.Contains(out, "2 failed messages") && strings.Contains(out, "1 failed message") && !strings.Contains(out, "HF108")
	})
	await("/health/ready", http.StatusOK, "")
	for _, series := range []string{
		`messages{state="waiting"} 3`, `messages{state="done"} 0`, `waiting{broker="default",queue="orders.parked"} 2`, `waiting{broker="eu",queue="orders.dlq"} 1`,
		`oldest_seconds{broker="eu",queue="orders.dlq"} `, "unread 0", "plans_stopped 0", "trouble 0",
	} {
		await("/metrics", http.StatusOK, "holdfast_store_"+series)
	}
	f.wantDepth("holdfast.parked", 1)
	blind := *f
	blind.env.Getenv = func(string) string { return "" }
	f.want(blind.run("doctor", "--queue", "orders", "--broker", env["HOLDFAST_BROKER"]), cmdutil.ExitOK, `the failed messages of "orders.parked"`)
}

func TestStore_commands_take_no_other_store_for_the_one_in_a_broken_file(t *testing.T) {
	t.Parallel()
	for config, why := range map[string]string{
		"":                             "cannot be read",
		"store: [":                     "not valid YAML",
		"store: {url: {env: secret}}":  "store.url",
		"store: {url: {file: secret}}": "store.url",
	} {
		f, env := newFakeWithConfig(t, config)
		if config == "" {
			env["HOLDFAST_CONFIG"] += ".missing"
		}
		f.want(f.run("groups"), cmdutil.ExitUsage, "HOLDFAST_CONFIG", why)
	}
}

func TestServe_stays_ready_and_names_a_missing_queue(t *testing.T) {
	t.Parallel()
	f, _ := newFakeWithConfig(t, "{}")
	await := f.startServe("--ingest", "refunds")
	await("/health/ready", http.StatusOK, "taking messages out of refunds.parked")
	await("/metrics", http.StatusOK, `holdfast_store_broker_trouble{broker="default",queue="refunds.parked"} 1`)
	await("/metrics", http.StatusOK, "holdfast_store_trouble 1")
	f.DeclareQueue("refunds.parked")
	f.park("refunds.parked", "a")
	await("/metrics", http.StatusOK, "holdfast_store_trouble 0")
}

func TestServe_is_not_ready_without_its_database(t *testing.T) {
	t.Parallel()
	f, env := newFakeWithConfig(t, "{}")
	f.DeclareQueue("orders.parked")
	await := f.startServe("--ingest", "orders")
	await("/health/ready", http.StatusOK, "")
	if err := os.Remove(strings.TrimPrefix(env["HOLDFAST_STORE"], "sqlite:")); err != nil {
		t.Fatal(err)
	}
	await("/health/ready", http.StatusServiceUnavailable, "trouble")
	await("/metrics", http.StatusOK, "holdfast_store_up 0")
}

func TestServe_that_only_watches_creates_no_tables(t *testing.T) {
	t.Parallel()
	f, env := newFakeWithConfig(t, "{}")
	delete(env, "HOLDFAST_CONFIG")
	f.want(f.run("migrate"), cmdutil.ExitOK)
	await := f.startServe()
	await("/health/ready", http.StatusOK, "")
	if metrics := await("/metrics", http.StatusOK, "holdfast_outbox_up 1"); strings.Contains(metrics, "holdfast_store_") {
		t.Error(metrics)
	}
	db, err := app.OpenStore(t.Context(), app.StoreConfig{URL: env["HOLDFAST_STORE"]})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := failures.New(db).Check(t.Context()); !errors.Is(err, failures.ErrNoStore) {
		t.Error(err)
	}
}

func TestServe_with_a_store_prints_no_password(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"broker", "store", "management"} {
		for _, form := range forms[flag] {
			env := map[string]string{"HOLDFAST_BROKER": "amqp://127.0.0.1:1", "HOLDFAST_STORE": "postgres://127.0.0.1:1/db"}
			for _, password := range passwords[:3] {
				for _, mode := range []string{"--check", "--listen=127.0.0.1:0"} {
					wantNoPassword(t, []string{"serve", mode, "--ingest", "orders", "--" + flag, strings.ReplaceAll(form, "PW", password)}, env)
				}
			}
		}
	}
}

func TestGroups_finds_the_store_in_the_file_of_serve(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "other.db")
	storeFixtureAt(t, path).storeUsualFailures()
	f, _ := newFakeWithConfig(t, "store: {url: 'sqlite:"+path+"'}\nbrokers: {eu: {url: {env: ONLY_SERVE_HAS_IT}}}")
	f.want(f.run("groups"), cmdutil.ExitOK, "4 messages")
	f.want(f.run("plan", "new", "--all", "--why", "REASON"), cmdutil.ExitUsage, "replace REASON")
	f.env.StdinTerminal, f.env.Stdin = true, strings.NewReader("The bank is back\n")
	f.want(f.run("plan", "new", "--all", "--why", "REASON"), cmdutil.ExitOK, "The bank is back")
}

func TestServe_has_the_console(t *testing.T) {
	t.Parallel()
	f, _ := newFakeWithConfig(t, "console: {name: staging}")
	f.park("orders.parked", "a")
	await := f.startServe("--ingest", "orders")
	await("/", http.StatusOK, "1 failed message · Holdfast staging")
	await("/doctor", http.StatusOK, "orders.parked")

	f, _ = newFakeWithConfig(t, "console: {tokens: [{name: a, role: reader, secret: 0123456789abcdef01234567}]}")
	f.startServe()("/", http.StatusUnauthorized, "Sign in with a token")
	f, _ = newFakeWithConfig(t, "{}")
	f.startServe("--console", "off")("/", http.StatusNotFound, "")
}

func TestServe_refuses_a_console_that_anybody_could_use(t *testing.T) {
	t.Parallel()
	f, _ := newFakeWithConfig(t, "{}")
	f.want(f.run("serve", "--check", "--console", ":8080"), cmdutil.ExitUsage, "it has no login")
	f.want(f.run("serve", "--check", "--listen", "0.0.0.0:9464", "--allow-remote"), cmdutil.ExitUsage, "it has no login")
	f.want(f.run("serve", "--check", "--listen", "0.0.0.0:9464", "--allow-remote", "--console", "127.0.0.1:8080"), cmdutil.ExitOK)
	f.want(f.run("serve", "--check", "--store", "sqlite:postgres://u:secret@h/db"), cmdutil.ExitUsage, "followed by another URL")

	f, _ = newFakeWithConfig(t, `hide: {fields: ["card*"], headers: ["x-customer-*"]}
console:
  tokens: [{name: a, role: root, secret: 0123456789abcdef01234567, queues: []}]
  proxy: {from: [proxy.example], user_header: X-User}
`)
	f.want(f.run("serve", "--check"), cmdutil.ExitUsage, ":1: fields must have whole names", ":3: queues must have an entry", ":1: headers must have one whole name", ":4: an entry of from must be an address",
		"token 1 needs a role", "add a grant")
	for _, config := range []string{"console:\n  tokens:\n", "console: {tokens: []}", "hide:\n  fields:\n"} {
		f, _ = newFakeWithConfig(t, config)
		f.want(f.run("serve", "--check"), cmdutil.ExitUsage, "must have an entry")
	}
}

func TestServe_leads_on_from_a_missing_queue(t *testing.T) {
	t.Parallel()
	for setting, says := range map[string]string{
		"queues: [orders.dlq]": `dead_letters: ["orders.dlq"]`, `unchecked_dead_letters: ["*.dlq"]`: "only whole names", "dead_letters: [gone]": `no queue "gone"`,
	} {
		f, _ := newFakeWithConfig(t, "brokers: {default: {"+setting+"}}")
		f.want(f.run("serve", "--check"), cmdutil.ExitUsage, says, "holdfast console finds")
	}
	f, _ := newFakeWithConfig(t, `brokers: {default: {dead_letters: ["*.dlq"]}}`)
	f.want(f.run("serve", "--check"), cmdutil.ExitUsage, "cannot list its queues")
}
