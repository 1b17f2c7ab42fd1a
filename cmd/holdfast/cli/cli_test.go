package cli

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// fake runs commands on a broker in memory.
type fake struct {
	*membroker.Broker
	t       *testing.T
	env     Env
	waiting []queues.FailureQueue // what a management API tells
}

var now = time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)

func newFake(t *testing.T) *fake {
	t.Helper()
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	for _, q := range []string{"orders", "orders.parked", "orders.hold", "holdfast.parked", "orders.dlq"} {
		b.DeclareQueue(q)
	}
	f := &fake{Broker: b, t: t, waiting: []queues.FailureQueue{
		{Name: "holdfast.parked", Role: queues.RoleParked, Evidence: queues.EvidenceOurs, Counted: true},
		{Name: "orders.dlq", Role: queues.RoleDead, Evidence: queues.EvidenceName, Counted: true},
		{Name: "orders.hold", Role: queues.RoleHold, Evidence: queues.EvidenceOurs, Counted: true},
		{Name: "orders.parked", Role: queues.RoleParked, Evidence: queues.EvidenceOurs, Counted: true},
	}}
	f.env = Env{
		Getenv: func(name string) string { return map[string]string{"HOLDFAST_BROKER": "amqp://u:secret@h/"}[name] },
		Open: func(_ context.Context, cfg app.Config) (app.Broker, error) {
			if cfg.SharedParked {
				return sharedParkedBroker{b.Peer()}, nil
			}
			return b.Peer(), nil
		},
		ListRabbitMQ: func(_ context.Context, _ app.Broker, management, vhost, namespace string) ([]queues.FailureQueue, error) {
			if vhost != "/" || namespace != "holdfast" {
				t.Errorf("asked %s for %q in %q", management, namespace, vhost)
			}
			return f.waiting, nil
		},
		Exit: func(code int) { t.Errorf("Exit(%d)", code) },
		Now:  func() time.Time { return now },

		StateFolder: t.TempDir(),
	}
	return f
}

// sharedParkedBroker is a broker whose consumers all park in one queue.
type sharedParkedBroker struct{ *membroker.Broker }

func (sharedParkedBroker) ParkedPlace(string) (name string, shared bool) {
	return "holdfast.parked", true
}

// result has a command's exit code and output.
type result struct {
	code        int
	out, errOut string
}

func (f *fake) run(args ...string) result { return f.runWith("", args...) }

func (f *fake) runWith(stdin string, args ...string) result {
	f.t.Helper()
	var out, errOut bytes.Buffer
	env := f.env
	env.Args, env.Stdout, env.Stderr = args, &out, &errOut
	if env.Stdin == nil {
		env.Stdin = strings.NewReader(stdin)
	}
	code := Run(f.t.Context(), env)
	r := result{code, out.String(), errOut.String()}
	printed := strings.ReplaceAll(r.out+r.errOut, sensitive.HiddenError, "") // that fixed sentence has the word too
	if strings.Contains(printed, "secret") {
		f.t.Errorf("%v printed the password:\n%s%s", args, r.out, r.errOut)
	}
	return r
}

func (f *fake) want(r result, code int, contains ...string) {
	f.t.Helper()
	if r.code != code {
		f.t.Errorf("exit code %d, want %d\nstdout: %s\nstderr: %s", r.code, code, r.out, r.errOut)
	}
	for _, s := range contains {
		if !strings.Contains(r.out+r.errOut, s) {
			f.t.Errorf("does not say %q\nstdout: %s\nstderr: %s", s, r.out, r.errOut)
		}
	}
}

// park stores a parked message, after the changes.
func (f *fake) park(queue, id string, changes ...func(*broker.Capture, *broker.Message)) {
	f.t.Helper()
	c := &broker.Capture{
		ID: id, Attempt: 5, Reason: broker.ReasonExhausted, Error: "bank down", Host: "web-1",
		Origin:        broker.Origin{Queue: "orders", Exchange: "shop", Key: "orders.created"},
		FirstFailedAt: now.Add(-2 * time.Hour), FailedAt: now.Add(-time.Hour),
	}
	m := &broker.Message{ID: "m-" + id, Body: fmt.Appendf(nil, `{"id":%q}`, id), ContentType: "application/json", Headers: map[string]any{"tenant": "acme"}}
	for _, change := range changes {
		change(c, m)
	}
	c.Each(func(name string, v any) { m.Headers[name] = v })
	f.Bind(membroker.Exchange, queue, queue)
	if err := f.Publish(context.Background(), broker.Target{Exchange: membroker.Exchange, Key: queue}, m); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fake) parkMany(n int) {
	for i := range n {
		f.park("orders.parked", fmt.Sprintf("capture-%02d", i+1))
	}
}

func (f *fake) wantDepth(queue string, want int) {
	f.t.Helper()
	if n := len(f.Messages(queue)); n != want {
		f.t.Errorf("%s holds %d, want %d", queue, n, want)
	}
}

func (f *fake) terminal() *fake {
	f.env.StdinTerminal, f.env.StdoutTerminal, f.env.StderrTerminal, f.env.Width = true, true, true, 80
	return f
}

// TestEmptyValues_are_refused: a shell variable that is not set must not select every message.
func TestEmptyValues_are_refused(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"discard", "--group", ""},
		{"discard", "--from", ""},
		{"discard", "orders", "--error", ""},
		{"discard", "orders", "--reason", ""},
		{"discard", "orders", "--replay-id", ""},
		{"discard", "", "--from", "orders.parked"},
		{"discard", "orders", "--broker", ""},
		{"discard", "orders", "--store", ""},
		{"discard", "orders", "--shared", "--namespace", ""},
		{"export", "orders", "--file", ""},
		{"edit", "orders", "#1", "--body", "", "--set-header", "a=b"},
		{"replay", "--group", ""},
		{"replay", "orders", "--to-queue", ""},
		{"outbox", "prune", "--archive", ""},
		{"outbox", "rearm", "--class", "unknown", "--type", ""},
		{"setaside", "replay", "--since", "1h", "--consumer", ""},
	} {
		t.Run(strings.Join(args, " "), func(t *testing.T) {
			f := newFake(t)
			f.parkMany(2)
			f.want(f.run(append(args, "--yes")...), cmdutil.ExitUsage, "is empty")
			f.wantDepth("orders.parked", 2)
		})
	}
}

// TestAccidentalValues_are_refused: a script has computed a zero, or a variable without quotes has vanished.
func TestAccidentalValues_are_refused(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"discard orders --limit 0":                       "--limit is 0",
		"replay orders --limit 0":                        "--limit is 0",
		"discard orders --since 0m":                      "--since is 0",
		"setaside replay --queue orders --since 0s":      "--since is 0",
		"replay orders --refuse-keys --dry-run":          "--refuse-keys has no value",
		"replay orders --refuse-keys --rate=1000":        "--refuse-keys has no value",
		"edit orders #1 --set-header a=1 --by --dry-run": "--by has no value",
	} {
		t.Run(line, func(t *testing.T) {
			f := newFake(t)
			f.parkMany(2)
			f.want(f.run(append(strings.Fields(line), "--yes")...), cmdutil.ExitUsage, want)
			f.wantDepth("orders.parked", 2)
		})
	}
	f := newFake(t)
	f.parkMany(2)
	f.want(f.run("parked", "orders", "--limit", "0", "--older-than", "0s"), cmdutil.ExitOK, "2  bank down")
	f.want(f.run("discard", "orders", "--error=--dry-run", "--yes"), cmdutil.ExitOK, "discarded 0")
}

func TestUsage(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for line, want := range map[string]string{
		"replay":                                      "or --group, which acts on every queue with that group",
		"discard":                                     "needs the name of a queue, or several",
		"resume a b":                                  "needs the name of one queue",
		"parked --group 5b0":                          "12 hexadecimal digits",
		"parked --header tenant":                      "write it as name=value",
		"parked --field =7":                           "write it as name=value",
		"show orders":                                 "needs a queue and a message's id",
		"nonsense":                                    "no such command",
		"peek orders --wrong":                         "unknown flag",
		"peek orders --output xml":                    "text or json",
		"peek orders --limit -1":                      "number of messages",
		"peek orders --bytes -1":                      "number of bytes",
		"parked orders --reason bored":                "is not one of",
		"parked orders --key a.#":                     "not a wildcard",
		"parked orders --from x --shared":             "none of the others can be",
		"replay orders --to home":                     "queue or origin",
		"replay orders --to origin --to-queue x":      "contradict",
		"replay orders --rate -1":                     "messages a second",
		"replay orders --wait 30s":                    "--wait=30s",
		"edit orders m --wait 30s":                    "--wait=30s",
		"replay orders --from orders":                 "name another queue",
		"export orders --remove":                      "--remove needs --file",
		"consume --queue orders":                      "either --http or --exec",
		"consume --queue orders --http ftp://x":       "must begin with http",
		"consume --queue orders --exec x --backoff 9": "not a duration",
		"consume --queue orders --exec x --hold 1us":  "--hold must be",
		"consume --queue orders --exec x --log xml":   "text or json",
		"consume --exec x":                            "which queue?",
	} {
		t.Run(line, func(t *testing.T) {
			f.t = t
			f.want(f.run(strings.Fields(line)...), cmdutil.ExitUsage, "holdfast: ", want)
		})
	}
}

func TestNoBroker(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.env.Getenv = func(string) string { return "" }
	f.want(f.run("parked", "orders"), cmdutil.ExitUsage, "which broker?")
	f.env.Open = app.Open
	f.want(f.run("parked", "orders", "--broker", "pulsar://u:secret@h"), cmdutil.ExitUsage, `amqp://, amqps://, nats://, tls://, embedded:DIR, sqs:REGION, gcppubsub:PROJECT, rocketmq://, kafka://`)
	f.want(f.run("parked", "orders", "--broker", "u:secret@h"), cmdutil.ExitUsage, "begins with one of")
}

func TestUnreachable(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		class error
		code  int
		want  string
	}{
		"down":        {broker.ErrUnreachable, cmdutil.ExitUnreachable, "check that the broker is up"},
		"credentials": {broker.ErrCredentials, cmdutil.ExitUnreachable, "refuses the login"},
		"permission":  {broker.ErrPermission, cmdutil.ExitUnreachable, "permission"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t)
			f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
				peer := f.Peer()
				peer.RefuseClients(tc.class)
				return peer, nil
			}
			f.want(f.run("parked", "orders"), tc.code, "holdfast: ", tc.want)
		})
	}
}

func TestParked(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(2)
	f.park("orders.parked", "capture-99", func(c *broker.Capture, m *broker.Message) {
		c.Reason, c.Error, c.FailedAt = broker.ReasonVerdict, "line one\nline two \x1b[31mred", now.Add(-26*time.Hour)
	})
	r := f.run("parked", "orders", "--messages")
	f.want(r, cmdutil.ExitOK, "orders: 3 failed", "2  bank down ", "1h ago; parked\n", "26h ago; parked by the handler\n", "capture-01", "line one", "orders.created")
	if strings.Contains(r.out, "\x1b") || strings.Contains(r.out, "line two") {
		t.Errorf("control characters or further lines of an error in a table:\n%q", r.out)
	}
	f.want(f.run("parked", "orders", "--limit", "1"), cmdutil.ExitOK, "2 more were not looked at")
	f.want(f.run("parked", "orders", "--reason", "verdict"), cmdutil.ExitOK, "2 more do not match the filter")
	r = f.run("parked", "orders", "--output", "json")
	f.want(r, cmdutil.ExitOK, `{"type":"message"`, `"failed_at":"2026-11-30T11:00:00Z"`, `"type":"summary"`, `"reasons":{"exhausted":2,"verdict":1}`, `{"type":"group","id":"`)
	if n := strings.Count(r.out, "\n"); n != 7 {
		t.Errorf("%d lines of JSON, want 3 messages, the summaries of both queues, and 2 groups", n)
	}
	f.want(f.run("parked", "gone", "orders"), cmdutil.ExitUsage, "gone.parked", "see --from", "orders: 3 failed")
	f.want(f.run("parked", "orders", "--error", "nothing such"), cmdutil.ExitOK, "nothing matches in orders.parked")
	f.wantDepth("orders.parked", 3)
}

func TestParked_fits_a_terminal(t *testing.T) {
	t.Parallel()
	f := newFake(t).terminal()
	f.park("orders.parked", strings.Repeat("x", 40), func(c *broker.Capture, m *broker.Message) {
		c.Error, c.Origin.Key = strings.Repeat("漢字", 60), strings.Repeat("key.", 40)
	})
	f.env.Getenv = func(name string) string { return map[string]string{"NO_COLOR": "1", "AMQP_URL": "amqp://h"}[name] }
	r := f.run("parked", "orders", "--messages")
	f.want(r, cmdutil.ExitOK)
	_, rows, _ := strings.Cut(r.out, "\n\n")
	for line := range strings.Lines(rows) {
		if w := width(line); w > 80 {
			t.Errorf("%d columns wide: %s", w, line)
		}
	}
	if strings.Contains(r.out, "\x1b") {
		t.Error("colours in spite of NO_COLOR")
	}
}

func TestParked_of_a_shared_queue(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("holdfast.parked", "mine")
	f.park("holdfast.parked", "theirs", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "bills" })
	r := f.run("parked", "orders", "--shared", "--messages")
	f.want(r, cmdutil.ExitOK, "1 belong to other queues", "mine")
	if strings.Contains(r.out, "theirs") {
		t.Error("another queue's message is listed")
	}
}

func TestPeek(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.parked", "capture-01", func(_ *broker.Capture, m *broker.Message) {
		m.Body = []byte("one\ttab\n\x1b]0;owned\x07 \u202etxt")
	})
	f.park("orders.parked", "capture-02", func(_ *broker.Capture, m *broker.Message) { m.Body = []byte{0, 1, 2, 0xff} })
	f.park("orders.parked", "capture-03", func(_ *broker.Capture, m *broker.Message) { m.Body = bytes.Repeat([]byte("a"), 3000) })
	f.park("orders.parked", "capture-04", func(_ *broker.Capture, m *broker.Message) { m.Body = nil })
	r := f.run("peek", "orders", "--limit", "4")
	f.want(r, cmdutil.ExitOK, "one    tab", `\x1b]0;owned\x07 \u202etxt`, "00 01 02 ff", "the first 1024 here", "(empty)", "4 of 4 shown")
	if strings.ContainsAny(r.out, "\x1b\x07\u202e") {
		t.Error("a payload reached the terminal raw")
	}
	f.want(f.run("peek", "orders", "--limit", "1"), cmdutil.ExitOK, "1 of 4 shown")
	f.want(f.run("peek", "orders", "--limit", "1", "--output", "json"), cmdutil.ExitOK, `"body":"b25lCXRhY`, `"body_text":"one\ttab`)
	f.want(f.run("peek", "bills", "--from", "orders.hold"), cmdutil.ExitOK, "no failed messages in orders.hold")
	f.wantDepth("orders.parked", 4)
}

func TestShow(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.parked", "capture-01", func(c *broker.Capture, m *broker.Message) {
		m.Body = []byte("raw\x00body")
		m.Headers["x-death"] = []any{map[string]any{"queue": "old", "reason": "rejected", "count": int64(3), "exchange": "e", "time": now}}
		m.ReplyTo, m.CorrelationID, c.Cause = "caller", "c-9", "EOF"
		m.Headers[broker.HeaderReplays], m.Headers[broker.HeaderReplayID] = int64(2), "r-1"
	})
	f.want(f.run("show", "orders", "capture-01"), cmdutil.ExitOK,
		"after 5 attempts", "EOF", `rejected from queue "old", 3 times`, "tenant: acme", "reply to", "caller", "c-9", "2 times, last as r-1", `key "orders.created" queue "orders"`)
	for _, ref := range []string{"capture-", "m-capture-01", "#1"} {
		f.want(f.run("show", "orders", ref), cmdutil.ExitOK, "capture-01")
	}
	if r := f.run("show", "orders", "#1", "--body"); r.out != "raw\x00body" {
		t.Errorf("body %q", r.out)
	}
	f.want(f.run("show", "orders", "#1", "--output", "json"), cmdutil.ExitOK, `"headers":{`, `{"type":"string","value":"acme"}`, `"deaths":[{"queue":"old"`)
	f.want(f.run("show", "orders", "capture-77"), cmdutil.ExitIncomplete, "holdfast: no such message")
}

func TestVersion(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.want(f.run("version"), cmdutil.ExitOK, "holdfast ", "commit ", "go1.")
	f.want(f.run("version", "--output", "json"), cmdutil.ExitOK, `"version":`, `"go":"go1.`)
}

func TestCompletion(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.want(f.run("help", "--all"), cmdutil.ExitOK, "completion")
	f.want(f.run("completion", "bash"), cmdutil.ExitOK, "complete -o default -F __start_holdfast holdfast")
}

// notifyingWriter rings when a text was written to it.
type notifyingWriter struct {
	bytes.Buffer
	text string
	ring func()
}

func (b *notifyingWriter) Write(p []byte) (int, error) {
	n, err := b.Buffer.Write(p)
	if b.ring != nil && strings.Contains(b.String(), b.text) {
		b.ring()
		b.ring = nil
	}
	return n, err
}

func TestQuestion_ends_with_a_signal(t *testing.T) {
	t.Parallel()
	f := newFake(t).terminal()
	f.parkMany(1)
	signals := make(chan os.Signal, 1)
	stdin, never, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = never.Close() }()
	errOut := &notifyingWriter{text: "[y/N]", ring: func() { signals <- os.Interrupt }}
	env := f.env
	env.Args, env.Stdin, env.Stdout, env.Stderr, env.Signals = []string{"discard", "orders"}, stdin, &bytes.Buffer{}, errOut, signals
	if code := Run(t.Context(), env); code != cmdutil.ExitIncomplete {
		t.Errorf("exit code %d", code)
	}
	f.wantDepth("orders.parked", 1)
}

// fullDiskWriter is a disk without room.
type fullDiskWriter struct{}

func (fullDiskWriter) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestAFailedWriteToStdoutFailsTheCommand(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.parked", "0123456789abcdef")
	for _, args := range [][]string{{"show", "orders", "#1"}, {"peek", "orders"}, {"parked", "orders"}, {"version"}} {
		var errOut bytes.Buffer
		env := f.env
		env.Args, env.Stdout, env.Stderr, env.Stdin = args, fullDiskWriter{}, &errOut, strings.NewReader("")
		if code := Run(t.Context(), env); code != cmdutil.ExitIncomplete || !strings.Contains(errOut.String(), syscall.ENOSPC.Error()) {
			t.Errorf("%v: exit code %d: %s", args, code, &errOut)
		}
	}
}
