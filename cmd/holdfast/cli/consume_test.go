package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func (f *fake) send(n int) {
	f.t.Helper()
	for range n {
		if err := f.Publish(context.Background(), broker.Target{Queue: "orders"}, &broker.Message{Body: []byte("x")}); err != nil {
			f.t.Fatal(err)
		}
	}
}

// startEndpoint serves handler to a consume that runs on fake time, where --until-idle cannot end early on a busy
// machine. Fake time stands still while anything waits for a socket, so the endpoint keeps no connection open, and must
// be started outside synctest.Test.
func startEndpoint(t *testing.T, handler http.Handler) *httptest.Server {
	s := httptest.NewUnstartedServer(handler)
	s.Config.SetKeepAlivesEnabled(false)
	s.Start()
	t.Cleanup(s.Close)
	return s
}

func TestConsume_exec(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		f.send(3)
		r := f.run("consume", "--queue", "orders", "--exec", "echo broken >&2; exit 65", "--until-idle", "100ms")
		f.want(r, cmdutil.ExitOK, "received 3: done 0, delayed 0, held 0, parked 3, discarded 0, given back 0, in flight 0",
			`msg="holdfast: parked"`, "exit code 65: broken")
		f.wantDepth("orders.parked", 3)
		f.send(1)
		r = f.run("consume", "--queue", "orders", "--exec", "exit 0", "--until-idle", "100ms", "--output", "json", "--log", "json")
		f.want(r, cmdutil.ExitOK, `"done":1`, `{"time":"`)
	})
}

// TestConsume_exec_passes_on_no_credentials but those that it is told to.
func TestConsume_exec_passes_on_no_credentials(t *testing.T) {
	for _, name := range []string{"HOLDFAST_BROKER", "HOLDFAST_MANAGEMENT", "HOLDFAST_STORE", "AMQP_URL", "DATABASE_URL", "PGPASSWORD", "PGSSLPASSWORD", "AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY"} {
		t.Setenv(name, "kept-"+name)
	}
	t.Setenv("SHOP", "passed-on")
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		f.send(1)
		r := f.run("consume", "--queue", "orders", "--exec", "env >&2; exit 65", "--pass-env", "DATABASE_URL", "--until-idle", "100ms")
		f.want(r, cmdutil.ExitOK, "parked 1", "SHOP=passed-on", "DATABASE_URL=kept-DATABASE_URL")
		if n := strings.Count(strings.ReplaceAll(r.errOut, "kept-DATABASE_URL", ""), "kept-"); n > 0 {
			t.Errorf("%d more were passed on:\n%s", n, r.errOut)
		}
	})
}

func TestConsume_http(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	calls := 0
	s := startEndpoint(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		calls++
		if calls <= 2 {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		f.send(4)
		r := f.run("consume", "--queue", "orders", "--http", s.URL, "--backoff", "10ms", "--until-idle", "300ms")
		f.want(r, cmdutil.ExitOK, "received 6: done 4, delayed 2, held 0, parked 0")
	})
}

func TestConsume_answers_requests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		f.DeclareQueue("caller")
		err := f.Publish(context.Background(), broker.Target{Queue: "orders"},
			&broker.Message{Body: []byte("6*7"), ReplyTo: "caller", CorrelationID: "c-1"})
		if err != nil {
			t.Fatal(err)
		}
		f.want(f.run("consume", "--queue", "orders", "--request", "--reply-to", "caller", "--exec", "printf 42", "--until-idle", "100ms"), cmdutil.ExitOK, "done 1")
		got := f.Messages("caller")
		if len(got) != 1 || string(got[0].Message.Body) != "42" || got[0].Message.CorrelationID != "c-1" {
			t.Errorf("the caller got %+v", got)
		}
	})
}

func TestConsume_parks_poison_without_the_default_brake(t *testing.T) {
	t.Parallel()
	service := startEndpoint(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnprocessableEntity) }))
	const worker = `echo '{"ready":true}'; while read -r line; do echo "$line" | sed 's/.*"id":"\([^"]*\)".*/{"id":"\1","verdict":"malformed"}/'; done`
	for name, target := range map[string][]string{
		"http": {"--http", service.URL}, "exec": {"--exec", "exit 65"}, "worker": {"--worker", "--exec", worker},
	} {
		test := func(t *testing.T) {
			consume := append([]string{"consume", "--queue", "orders", "--until-idle", "200ms"}, target...)
			f := newFake(t)
			f.send(30)
			f.want(f.run(consume...), cmdutil.ExitOK, "held 0, parked 30,")
			f.send(30)
			f.want(f.run(append(consume, "--brake", "0.5")...), cmdutil.ExitIncomplete, "parked 19,")
		}
		if name == "worker" { // it keeps its pipes open, so fake time would never go on
			t.Run(name, test)
			continue
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
	}
}

// TestConsume_has_a_brake that keeps a queue out of parking without being asked to.
func TestConsume_has_a_brake(t *testing.T) {
	t.Parallel()
	noSuchRoute := startEndpoint(t, http.NotFoundHandler())
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		f.send(100)
		consume := []string{"consume", "--queue", "orders", "--http", noSuchRoute.URL, "--until-idle", "200ms"}
		f.want(f.run(consume...), cmdutil.ExitIncomplete, "parked 19,", `msg="holdfast: braked"`, "fix the cause, then run the same command again")
		f.wantDepth("orders", 81)
		f.want(f.run(append(consume, "--brake-min", "5")...), cmdutil.ExitIncomplete, "parked 4,")
		f.want(f.run(append(consume, "--brake", "0")...), cmdutil.ExitOK, "parked 77,")
		f.want(f.run(append(consume, "--brake", "1")...), cmdutil.ExitUsage, "--brake must be a share of the messages")
		f.want(f.run(append(consume, "--brake", "NaN")...), cmdutil.ExitUsage, "--brake must be a share of the messages")
		f.want(f.run(append(consume, "--brake", "0.9", "--request")...), cmdutil.ExitUsage, "brake")
	})
}

func TestConsume_of_a_queue_that_is_not_there(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.want(f.run("consume", "--queue", "gone", "--exec", "exit 0"), cmdutil.ExitUsage, "no such queue", "received 0")
}

// syncBuffer is a log that several goroutines may write and one may read.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *syncBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *syncBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// start runs a command in the background.
func (f *fake) start(signals chan os.Signal, exit func(int), args ...string) (errOut *syncBuffer, ended chan int) {
	env := f.env
	errOut, ended = &syncBuffer{}, make(chan int, 1)
	env.Args, env.Stdin, env.Stdout, env.Stderr = args, strings.NewReader(""), io.Discard, errOut
	env.Signals, env.Exit = signals, exit
	go func() { ended <- Run(f.t.Context(), env) }()
	return errOut, ended
}

func TestConsume_serves_its_health(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	signals := make(chan os.Signal, 1)
	errOut, ended := f.start(signals, f.env.Exit, "consume", "--queue", "orders", "--exec", "exit 0", "--listen", "127.0.0.1:0")
	address := regexp.MustCompile(`address=(\S+)`)
	var base string
	testenv.Eventually(t, time.Minute, "the address is logged", func() bool {
		m := address.FindStringSubmatch(errOut.String())
		if m != nil {
			base = "http://" + m[1]
		}
		return m != nil
	})
	var h holdfast.Health
	testenv.Eventually(t, time.Minute, "/health answers 200", func() bool { return get(t, base+"/health", &h) == http.StatusOK })
	if h.Queue != "orders" || h.State != holdfast.StateAttached {
		t.Errorf("health %+v", h)
	}
	f.Stop()
	testenv.Eventually(t, time.Minute, "/health answers 503", func() bool { return get(t, base+"/health", &h) == http.StatusServiceUnavailable })
	var b holdfast.Books
	if code := get(t, base+"/books", &b); code != http.StatusOK || !b.Balanced() {
		t.Errorf("books %+v, %d", b, code)
	}
	f.Start()
	signals <- os.Interrupt
	if code := <-ended; code != cmdutil.ExitOK {
		t.Errorf("exit code %d\n%s", code, errOut)
	}
}

func get(t *testing.T, url string, into any) int {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if err := json.NewDecoder(resp.Body).Decode(into); err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode
}

func TestConsume_ends_at_once_at_the_second_signal(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.send(1)
	gate := httptest.NewUnstartedServer(nil)
	running, release := make(chan struct{}), make(chan struct{})
	gate.Config.Handler = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		close(running)
		<-release
	})
	gate.Start()
	defer gate.Close()
	signals, exited := make(chan os.Signal, 1), make(chan int, 1)
	errOut, ended := f.start(signals, func(code int) { exited <- code }, "consume", "--queue", "orders", "--http", gate.URL)
	<-running
	signals <- syscall.SIGTERM
	testenv.Eventually(t, time.Minute, "it says that it stops", func() bool { return strings.Contains(errOut.String(), "holdfast: stopping") })
	code := 0
	testenv.Eventually(t, time.Minute, "the process ends", func() bool {
		select {
		case code = <-exited:
			return true
		case signals <- syscall.SIGTERM:
		default:
		}
		return false
	})
	if code != 143 {
		t.Errorf("exit code %d, want 143", code)
	}
	close(release) // what runs may end: here the process lives on
	<-ended
}
