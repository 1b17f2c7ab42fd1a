package cli

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// scriptWorker is a worker that runs a script for each message.
func scriptWorker(script string) string {
	return `say() { echo "{\"id\":\"$id\",\"verdict\":\"$1\"$2}"; }; echo '{"ready":true}'; ` +
		`while read -r line; do for id in $(echo "$line" | grep -o '"id":"[^"]*' | cut -c7-); do ` + script + `; done; done`
}

func queuesFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "queues.yaml")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// startConsume runs consume until the function that it returns is called.
func (f *fake) startConsume(args ...string) (base string, errOut *syncBuffer, stop func()) {
	f.t.Helper()
	signals := make(chan os.Signal, 1)
	base, errOut, ended := f.startServing(signals, append([]string{"consume", "--listen", "127.0.0.1:0"}, args...)...)
	return base, errOut, func() {
		f.t.Helper()
		signals <- syscall.SIGTERM
		if code := <-ended; code != cmdutil.ExitOK {
			f.t.Errorf("exit code %d\n%s", code, errOut)
		}
	}
}

func (f *fake) awaitCounters(base string, want holdfast.Books) {
	f.t.Helper()
	testenv.Eventually(f.t, time.Minute, "the books are as wanted", func() bool {
		var b holdfast.Books
		return get(f.t, base+"/books", &b) == http.StatusOK && b == want
	})
}

// TestConsume_worker_parks_no_neighbour of a message that kills it, even with a single attempt.
func TestConsume_worker_parks_no_neighbour(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.send(7)
	if err := f.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{Type: "killer"}); err != nil {
		t.Fatal(err)
	}
	base, errOut, stop := f.startConsume("--queue", "orders", "--backoff", "none", "--worker", "--batch", "4", "--batch-wait", "1m", "--concurrency", "2",
		"--exec", scriptWorker(`case $line in *killer*) echo ouch >&2; exit 3 ;; esac; say done`))
	f.awaitCounters(base, holdfast.Books{Received: 8, Done: 7, Parked: 1})
	stop()
	if parked := f.Messages("orders.parked"); parked[0].Message.Type != "killer" || !strings.Contains(errOut.String(), "(exit status 3): ouch") {
		t.Errorf("parked %+v\n%s", parked, errOut)
	}
}

func TestConsume_worker_that_cannot_start_spends_no_attempt(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.send(3)
	mended := filepath.Join(t.TempDir(), "mended")
	base, errOut, stop := f.startConsume("--queue", "orders", "--backoff", "none", "--worker", "--exec", "[ -e '"+mended+"' ] || exit 1; "+scriptWorker("say done"))
	defer stop()
	testenv.Eventually(t, time.Minute, "an outage begins", func() bool { return strings.Contains(errOut.String(), "holdfast: outage") })
	if err := os.WriteFile(mended, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, time.Minute, "all are done", func() bool {
		var b holdfast.Books
		return get(t, base+"/books", &b) == http.StatusOK && b.Done == 3
	})
}

// TestConsume_is_not_ready_without_a_worker, even if no message shows it: a broken release must not pass a readiness probe.
func TestConsume_is_not_ready_without_a_worker(t *testing.T) {
	t.Parallel()
	for _, broken := range []string{"exit 1", "{ sleep 0.01; continue; }"} {
		f := newFake(t)
		mended := filepath.Join(t.TempDir(), "mended")
		base, _, stop := f.startConsume("--queue", "orders", "--worker", "--exec", "while :; do [ -e '"+mended+"' ] || "+broken+"; break; done; "+scriptWorker("say done"))
		var h holdfast.Health
		testenv.Eventually(t, time.Minute, "it is attached", func() bool {
			get(t, base+"/health", &h)
			return h.State == holdfast.StateAttached
		})
		if code, answer := httpGet(t, base+"/ready"); code != http.StatusServiceUnavailable || !strings.Contains(answer, `"outage"`) || h.Ready() {
			t.Errorf("%s: /ready says %d, %s", broken, code, answer)
		}
		if err := os.WriteFile(mended, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, time.Minute, "it is ready", func() bool { return get(t, base+"/ready", new(any)) == http.StatusOK })
		stop()
	}
}

func TestConsume_worker_at_a_signal(t *testing.T) {
	t.Parallel()
	for grace, left := range map[string]int{"1h": 0, "0s": 1} {
		f := newFake(t)
		f.send(1)
		finish := filepath.Join(t.TempDir(), "finish")
		_, errOut, stop := f.startConsume("--queue", "orders", "--backoff", "none", "--grace", grace, "--worker",
			"--exec", scriptWorker("echo busy >&2; until [ -e '"+finish+"' ]; do sleep 0.01; done; say done"))
		testenv.Eventually(t, time.Minute, "the worker has it", func() bool { return strings.Contains(errOut.String(), "stderr=busy") })
		stopped := make(chan struct{})
		go func() { stop(); close(stopped) }()
		if left == 0 {
			testenv.Eventually(t, time.Minute, "it stops", func() bool { return strings.Contains(errOut.String(), "holdfast: stopping") })
			if err := os.WriteFile(finish, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		<-stopped
		f.wantDepth("orders", left)
		f.wantDepth("orders.parked", 0)
	}
}

func TestConsume_worker_answers_requests(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.DeclareQueue("caller")
	if err := f.Publish(t.Context(), broker.Target{Queue: "orders"}, &broker.Message{ReplyTo: "caller", CorrelationID: "c-1"}); err != nil {
		t.Fatal(err)
	}
	base, _, stop := f.startConsume("--queue", "orders", "--request", "--reply-to", "caller", "--worker", "--exec", scriptWorker(`say done ',"reply":"NDI="'`))
	defer stop()
	f.awaitCounters(base, holdfast.Books{Received: 1, Done: 1})
	if got := f.Messages("caller"); len(got) != 1 || string(got[0].Message.Body) != "42" || got[0].Message.CorrelationID != "c-1" {
		t.Errorf("the caller got %+v", got)
	}
}

func TestConsume_config_runs_several_queues(t *testing.T) {
	for _, name := range []string{"SHOP_BROKER", "AMQP_URL", "DATABASE_URL"} {
		t.Setenv(name, "amqp://from-"+name)
	}
	f := newFake(t)
	f.env.Getenv = os.Getenv
	f.DeclareQueue("mail")
	f.send(3)
	if err := f.Publish(t.Context(), broker.Target{Queue: "mail"}, &broker.Message{}); err != nil {
		t.Fatal(err)
	}
	base, _, stop := f.startConsume("--config", queuesFile(t, `
broker: {url: {env: SHOP_BROKER}}
queues:
  mail: {exec: ./no-such-command}
  orders:
    worker: true
    ladder: []
    pass_env: [DATABASE_URL]
    exec: |
      `+scriptWorker(`say retry ",\"error\":\"has $SHOP_BROKER$AMQP_URL$DATABASE_URL.\""`)))
	var health []holdfast.Health
	testenv.Eventually(t, time.Minute, "one queue works while the other waits", func() bool {
		return get(t, base+"/health", &health) == http.StatusServiceUnavailable && !health[0].OutageSince.IsZero() && health[1].Books.Parked == 3
	})
	var books []struct{ Queue string }
	if get(t, base+"/books", &books); len(books) != 2 || books[0].Queue != "mail" || books[1].Queue != "orders" {
		t.Errorf("books %+v", books)
	}
	var answer struct{ Queues []struct{ OK bool } }
	if code := get(t, base+"/ready", &answer); code != http.StatusServiceUnavailable || len(answer.Queues) != 2 || !answer.Queues[1].OK {
		t.Errorf("/ready: %d, %+v", code, answer)
	}
	if _, metrics := httpGet(t, base+"/metrics"); !strings.Contains(metrics, `"mail"`) || !strings.Contains(metrics, `"orders"`) {
		t.Errorf("a queue has no metrics:\n%s", metrics)
	}
	stop()
	if said := f.Messages("orders.parked")[0].Message.Headers[broker.HeaderError]; said != "the worker said retry: has amqp://from-DATABASE_URL." {
		t.Errorf("the worker has the wrong variables: %s", said)
	}
}

func TestConsume_config_stops_all_queues_together(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		f.DeclareQueue("mail")
		f.send(2)
		file := queuesFile(t, "queues: {mail: {exec: exit 0}, orders: {exec: exit 0}}")
		f.want(f.run("consume", "--config", file, "--until-idle", "100ms"), cmdutil.ExitOK, "mail: received 0:", "orders: received ")
		f.want(f.run("consume", "--config", file, "--until-idle", "1ms", "--output", "json"), cmdutil.ExitOK, `{"queue":"mail","received":0`)
		f.want(f.run("consume", "--config", queuesFile(t, "queues: {orders: {exec: exit 0}, gone: {exec: exit 0}}")), cmdutil.ExitUsage, `"gone"`)
	})
}

func TestConsume_config_reports_all_mistakes_and_quotes_none(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	r := f.run("consume", "--tries", "2", "--config", queuesFile(t, `secret: 1
broker: {url: {env: secret}}
queues:
  a: {exec: x, secret: 1}
  b: {exec: x, http: "secret://u:secret@h"}
  c: {exec: x, batch: 5, batch_wait: secret, concurrency: secret, worker: secret}
  d: {exec: x, ladder: [1s, secret], exhausted: secret, laps: 101}
  e: {exec: x, worker: true, batch: 50, prefetch: 10, request: true, brake: 0.5}
  f: {http: {file: secret}, worker: true}
  "amqp://u:secret@h": {exec: x}
  a: {}
  g:
`))
	f.want(r, cmdutil.ExitUsage, "--tries cannot be used with --config", ":1: the file has no such setting", ":2: env names a variable that is not set",
		":4: an entry of queues has no such setting: use backoff, batch, batch_wait,", ":5: queues has a mistake in this entry: give either http or exec", "must begin with http",
		":6: batch_wait must be a duration", ":6: concurrency must be a whole number", ":6: worker must be true or false", "batch needs worker",
		"backoff: delay 2 is not", "exhausted must be park or hold", "entry: laps must be 1 to 100", "prefetch must be at least concurrency times batch (50)",
		"request cannot have a brake", ":9: file cannot be read", "worker needs exec", ":10: queues must have the names", ":11: queues has this setting already", ":12: ")
	f.want(f.run("consume", "--check", "--config", queuesFile(t, "queues: {a: {exec: x, ladder: }}")), cmdutil.ExitUsage, "ladder has no value")
	f.want(f.run("consume", "--config", queuesFile(t, "")), cmdutil.ExitUsage, "names no queue")
	f.want(f.run("consume", "--config", queuesFile(t, "queues: [secret")), cmdutil.ExitUsage, "not valid YAML")
	f.want(f.run("consume", "--config", "secret"), cmdutil.ExitUsage, "cannot be read")
}

func TestConsume_check(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.send(2)
	var opened app.Config
	open := f.env.Open
	f.env.Open = func(ctx context.Context, cfg app.Config) (app.Broker, error) {
		opened = cfg
		return open(ctx, cfg)
	}
	file := queuesFile(t, "broker: {url: 'amqp://file', namespace: shop, shared_parked: true}\nqueues: {orders: {exec: exit 0}}")
	f.want(f.run("consume", "--config", file, "--check"), cmdutil.ExitOK, "orders exists; messages there now: 2", "not checked: whether this login may", "the other checks have passed")
	if want := (app.Config{URL: "amqp://file", Namespace: "shop", SharedParked: true}); opened != want {
		t.Errorf("the file does not override the variable: %+v", opened)
	}
	f.want(f.run("consume", "--config", file, "--check", "--broker", "amqp://flag", "--namespace", "n", "--shared=false"), cmdutil.ExitOK)
	if want := (app.Config{URL: "amqp://flag", Namespace: "n"}); opened != want {
		t.Errorf("the flags do not override the file: %+v", opened)
	}
	f.wantDepth("orders", 2)
	f.want(f.run("consume", "--queue", "gone", "--exec", "exit 0", "--check"), cmdutil.ExitUsage, "gone")
	f.Stop()
	f.want(f.run("consume", "--config", file, "--check"), cmdutil.ExitUnreachable)
}

func TestConsume_check_names_what_only_a_start_can_refuse(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for flag, want := range map[string]string{"--strict-order": "can keep a strict order", "--request": "carries replies"} {
		got := f.run("consume", "--queue", "orders", "--exec", "exit 0", "--check", flag)
		f.want(got, cmdutil.ExitOK, "not checked", want)
		if strings.Contains(got.errOut, "the configuration works") {
			t.Errorf("%s gets an all-clear: %s", flag, got.errOut)
		}
	}
}

func TestConsume_accepts_the_documented_config(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../docs/consume/sidecar.md")
	if err != nil {
		t.Fatal(err)
	}
	f := newFake(t)
	f.DeclareQueue("mail")
	f.env.Getenv = func(name string) string { return map[string]string{"SHOP_BROKER": "amqp://h"}[name] }
	example := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindSubmatch(text)[1]
	f.want(f.run("consume", "--config", queuesFile(t, string(example)), "--check"), cmdutil.ExitOK)
}
